//! Nodes that need a snapshot of their leader, also if its files are damaged.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::steps::files_below;
use super::*;
use crate::controller::forwarded_request_codec::CALL_KEY;
use yakt_core::base::ids::Offset;

fn setup() -> Setup {
    Setup::voters(3).with(MANY_SNAPSHOTS).with(NO_IDLE_RECORDS)
}

/// Returns the leader, a voter that is down and needs a snapshot, and the end of that snapshot. Five writes follow it.
async fn leave_voter_behind(cluster: &Cluster) -> (Host, Host, Offset) {
    let (leader, _) = cluster.form_quorum().await;
    let lagging = cluster.others(leader)[0];
    cluster.kill_nodes(&[lagging]).await;
    let mut snapshot_end = 0;
    for _ in 0..3 {
        cluster.write(leader, 30).await;
        snapshot_end = cluster.take_snapshot(leader).await.end_offset;
    }
    cluster.write(leader, 5).await;
    (leader, lagging, snapshot_end)
}

#[test]
#[ignore = "it is a long simulation"]
fn lagging_node_catches_up_by_snapshot() {
    simulate(setup(), async |cluster| {
        let (_, lagging, snapshot_end) = leave_voter_behind(cluster).await;
        cluster.start_nodes(&[lagging]).await;
        within_ms(200, check_final_states(cluster)).await;
        cluster.read(lagging, |state| {
            assert_eq!((state.snapshots_loaded, state.log_start()), (1, snapshot_end));
            assert!(state.log.slice(snapshot_end - 10, 1).is_err(), "it never had that");
            assert_eq!(state.log.slice(snapshot_end, 1).unwrap()[0].base_offset(), snapshot_end);
            let history = state.log.history().unwrap();
            assert!(history.state(-1, snapshot_end - 1).unwrap().is_none());
            assert_eq!(history.oldest_state(), snapshot_end);
        });
        cluster.take_snapshot(lagging).await;

        // The snapshot that it was sent is its own now.
        cluster.kill_nodes(&[lagging]).await;
        cluster.start_nodes(&[lagging]).await;
        check_final_states(cluster).await;
        cluster.read(lagging, |state| {
            assert_eq!(state.log_start(), snapshot_end);
            assert!(state.log.slice(snapshot_end - 10, 1).is_err(), "it is still no history");
        });
    });
}

#[test]
#[ignore = "it is a long simulation"]
fn node_fails_if_snapshot_cannot_be_written() {
    simulate(setup(), async |cluster| {
        let (_, lagging, _) = leave_voter_behind(cluster).await;
        let blocked_path = cluster.disk(lagging).join("received-0.yakt.tmp");
        fs::create_dir(&blocked_path).unwrap();
        let error = within_ms(200, cluster.start_until_error(lagging)).await;
        assert!(error.contains(blocked_path.to_str().unwrap()), "{error}");
    });
}

fn damage_the_middle(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(b"rot", file.metadata().unwrap().len() / 2).unwrap();
}

#[test]
#[ignore = "it is a long simulation"]
fn lagging_node_gets_a_new_snapshot_instead_of_a_damaged_one() {
    for extension in ["checkpoint", "yakt"] {
        simulate(setup(), async |cluster| {
            let proxy_of = cluster.add_proxies();
            let (leader, lagging, _) = leave_voter_behind(cluster).await;
            let snapshot_id = cluster.take_snapshot(leader).await;
            let is_wanted = |path: &PathBuf| {
                let name = path.file_name().unwrap().to_str().unwrap();
                name.starts_with('0') && name.ends_with(extension)
            };
            let files = fs::read_dir(cluster.disk(leader)).unwrap().map(|it| it.unwrap().path());
            let path = files.filter(is_wanted).max().unwrap();
            let intact_bytes = fs::read(&path).unwrap();
            damage_the_middle(&path);
            // The node cannot register. So nothing is written, and the new snapshot has the id of the damaged one.
            proxy_of(leader).close_at(|_, key| key == CALL_KEY);
            cluster.start_nodes(&[lagging]).await;
            within_ms(1_500, check_final_states(cluster)).await;
            assert_eq!(cluster.read(lagging, |state| state.latest_snapshot()), Some(snapshot_id));
            assert!(fs::read(&path).unwrap() == intact_bytes, "{extension}");
        });
    }
}

/// The first large table of a store, as soon as there is a second one. The first is in use by then.
#[expect(clippy::disallowed_methods, reason = "the threads of fjall run in real time")]
fn wait_for_first_table(directory: &Path) -> PathBuf {
    for _ in 0..12_000 {
        let mut tables = files_below(&directory.join("raft/keyspaces"));
        tables.retain(|path| path.metadata().is_ok_and(|it| it.len() > 1 << 20));
        tables.sort_by_key(|path| (path.as_os_str().len(), path.clone()));
        if tables.len() >= 2 {
            return tables.swap_remove(0);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the store does not write two tables");
}

#[test]
#[ignore = "it is a long simulation"]
fn lagging_node_gets_a_snapshot_instead_of_an_unreadable_entry() {
    let setup = setup().with("metadata.log.max.record.bytes.between.snapshots=1073741824");
    simulate(setup, async |cluster| {
        let (leader, epoch) = cluster.form_quorum().await;
        let lagging = cluster.others(leader)[0];
        cluster.kill_nodes(&[lagging]).await;
        // The store writes two tables, and the first entries leave the cache.
        for _ in 0..20 {
            assert_eq!(cluster.clients.write_megabyte(leader).await.unwrap(), Some(0));
        }
        damage_the_middle(&wait_for_first_table(&cluster.disk(leader)));

        cluster.start_nodes(&[lagging]).await;
        within_ms(1_500, check_final_states(cluster)).await;
        assert_eq!(cluster.read(lagging, |state| state.snapshots_loaded), 1);
        cluster.assert_leads(leader, epoch);
        let error = cluster.read(leader, |state| {
            assert_eq!(state.log_start(), state.image.end_offset());
            let history = state.log.history().unwrap();
            let mut offsets = (0..state.image.end_offset()).step_by(16);
            offsets.find_map(|offset| history.read(offset, 1).err()).unwrap().to_string()
        });
        let store = cluster.disk(leader).join("raft");
        assert!(error.contains(&format!("store {} cannot", store.display())), "{error}");
    });
}
