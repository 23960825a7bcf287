use super::*;
use yakt_core::base::ids::{STRING_BYTES_MAX, parse_base64};
use yakt_core::settings::suggestions::KafkaKeys;

const NOW: Millis = 1_795_396_874_654;

/// Settings of node 1 with two directories `a` (for the metadata) and `b` below `root`.
fn test_settings(root: &Path, extra_lines: &str) -> Settings {
    let text = format!("node.id=1\nlog.dirs={0}/a,{0}/b\n{extra_lines}", root.display());
    let properties = yakt_core::settings::parse_properties(text.as_bytes()).expect("properties");
    Settings::from_given(properties).expect("settings")
}

fn standalone_options(cluster_id: &str) -> FormatOptions {
    FormatOptions {
        cluster_id: cluster_id.to_owned(),
        controllers: InitialControllers::Standalone,
        ..FormatOptions::default()
    }
}

fn temp_root() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Formats, and returns the lines without the path of the root.
fn run_format(
    root: &Path,
    extra_lines: &str,
    options: &FormatOptions,
) -> Result<Vec<String>, String> {
    let shorten = |text: String| text.replace(&format!("{}/", root.display()), "");
    let lines = format(&test_settings(root, extra_lines), options, NOW, &RandomSource::seeded(1));
    lines
        .map(|lines| lines.into_iter().map(shorten).collect())
        .map_err(|error| shorten(format!("{error:#}")))
}

#[test]
fn standalone_node_is_the_only_voter() {
    let root = temp_root();
    let lines = run_format(root.path(), "", &standalone_options("abc")).expect("formatted");
    assert_eq!(
        lines,
        [
            "Formatting dynamic metadata voter directory a with metadata.version 4.3-IV0.",
            "Formatting data directory b with metadata.version 4.3-IV0.",
        ]
    );
    let meta = MetaProperties::read(&root.path().join("a")).expect("readable").expect("there");
    assert_eq!((meta.cluster_id.as_str(), meta.node_id), ("abc", BrokerId(1)));
    let read_voters = |directory: &str| {
        bootstrap_checkpoint::read_beginning(&root.path().join(directory)).expect("readable").voters
    };
    let voters = read_voters("a");
    assert_eq!(voters.len(), 1);
    assert_eq!((voters[0].id, voters[0].directory_id), (BrokerId(1), meta.directory_id));
    assert_eq!(read_voters("b"), []);
    let other_meta =
        MetaProperties::read(&root.path().join("b")).expect("readable").expect("there");
    assert_ne!(other_meta.directory_id, meta.directory_id);
}

#[test]
fn formatted_directories_are_not_changed() {
    let root = temp_root();
    run_format(root.path(), "", &standalone_options("abc")).expect("formatted");
    let error = run_format(root.path(), "", &standalone_options("abc")).expect_err("formatted");
    assert_eq!(
        error,
        "Log directory a is already formatted. Use --ignore-formatted to ignore this directory and \
         format the others."
    );
    let ignore_formatted = |id| FormatOptions { ignore_formatted: true, ..standalone_options(id) };
    let lines = run_format(root.path(), "", &ignore_formatted("abc")).expect("nothing to do");
    assert_eq!(lines, ["All of the log directories are already formatted."]);
    let mismatch_error =
        run_format(root.path(), "", &ignore_formatted("abd")).expect_err("another cluster");
    assert_eq!(mismatch_error, "a belongs to cluster abc, but the cluster id given is abd");
    let mismatch_error =
        run_format(root.path(), "node.id=2", &ignore_formatted("abc")).expect_err("another node");
    assert_eq!(mismatch_error, "a belongs to node 1, but node.id is 2");

    std::fs::remove_dir_all(root.path().join("b")).expect("removed");
    let lines = run_format(root.path(), "", &ignore_formatted("abc")).expect("formatted");
    assert_eq!(lines, ["Formatting data directory b with metadata.version 4.3-IV0."]);
}

#[test]
fn invalid_cluster_id_is_rejected() {
    for invalid_id in ["", "😀", &"x".repeat(STRING_BYTES_MAX + 1)] {
        let error = run_format(temp_root().path(), "", &standalone_options(invalid_id))
            .expect_err(invalid_id);
        assert!(error.starts_with("--cluster-id "), "{error}");
    }
}

#[test]
fn exactly_one_voter_source_is_required() {
    let voters = "controller.quorum.voters=1@localhost:9093";
    let configured_options =
        FormatOptions { cluster_id: "abc".to_owned(), ..FormatOptions::default() };
    let lines = run_format(temp_root().path(), voters, &configured_options).expect("formatted");
    assert_eq!(lines[0], "Formatting metadata directory a with metadata.version 4.3-IV0.");
    let error =
        run_format(temp_root().path(), voters, &standalone_options("abc")).expect_err("both");
    assert!(error.starts_with("controller.quorum.voters is set, so neither"), "{error}");
    let error = run_format(temp_root().path(), "", &configured_options).expect_err("neither");
    assert!(error.starts_with("controller.quorum.voters is not set, so one of"), "{error}");
}

#[test]
fn initial_controller_uses_its_listed_directory_id() {
    let id = "JEXY6aqzQY-32P5TStzaFg";
    let text = format!("1@localhost:9093:{id},2@localhost:9094:MvDxzVmcRsaTz33bUuRU6A");
    let options = FormatOptions {
        controllers: InitialControllers::Initial(text),
        ..standalone_options("abc")
    };
    let root = temp_root();
    run_format(root.path(), "", &options).expect("formatted");
    let meta = MetaProperties::read(&root.path().join("a")).expect("readable").expect("there");
    assert_eq!(Some(meta.directory_id), parse_base64(id));
    let opened_directory =
        open(&mut test_settings(root.path(), ""), None, None, NOW, &RandomSource::seeded(2))
            .expect("open");
    assert_eq!(opened_directory.voters.len(), 2);
}

#[test]
fn scram_records_follow_feature_records() {
    let user = "SCRAM-SHA-256=[name=alice,password=secret]".to_owned();
    let options = FormatOptions { scram: vec![user.clone()], ..standalone_options("abc") };
    let root = temp_root();
    run_format(root.path(), "", &options).expect("formatted");
    let bootstrap = bootstrap_checkpoint::read_beginning(&root.path().join("a")).expect("readable");
    let records = bootstrap.records.expect("there");
    assert!(
        matches!(records.last(), Some(Record::UserScramCredential(user)) if user.name == "alice")
    );
    let old_release_options = FormatOptions {
        release_version: Some("3.4".to_owned()),
        scram: vec![user],
        ..standalone_options("abc")
    };
    let error = run_format(root.path(), "", &old_release_options).expect_err("too old");
    assert!(error.contains("SCRAM needs metadata.version 3.5-IV2"), "{error}");
}

#[test]
fn first_start_formats_directories() {
    let root = temp_root();
    let mut first_settings = test_settings(root.path(), "");
    let opened_directory =
        open(&mut first_settings, None, None, NOW, &RandomSource::seeded(1)).expect("open");
    assert_eq!(
        (
            opened_directory.records.len(),
            opened_directory.voters.len(),
            opened_directory.lines.len()
        ),
        (6, 1, 2)
    );
    assert_eq!(opened_directory.voters[0].directory_id, first_settings.identity.directory_id);
    assert!(first_settings.identity.cluster_is_new);

    let error =
        open(&mut test_settings(root.path(), ""), None, None, NOW, &RandomSource::seeded(2))
            .expect_err("locked");
    assert!(error.to_string().contains("is in use"), "{error}");
    drop(opened_directory);

    let mut second_settings = test_settings(root.path(), "");
    let opened_directory = open(
        &mut second_settings,
        Some(&first_settings.identity.cluster_id),
        None,
        NOW,
        &RandomSource::seeded(3),
    )
    .expect("open");
    assert_eq!(opened_directory.lines, Vec::<String>::new());
    assert!(!second_settings.identity.cluster_is_new);
    assert_eq!(
        (second_settings.identity.cluster_id, second_settings.identity.directory_id),
        (first_settings.identity.cluster_id, first_settings.identity.directory_id)
    );
    drop(opened_directory);

    let error = open(
        &mut test_settings(root.path(), ""),
        Some("other"),
        None,
        NOW,
        &RandomSource::seeded(4),
    )
    .expect_err("other");
    assert!(error.to_string().ends_with("but the cluster id given is other"), "{error}");
}

#[test]
fn previous_host_names_are_persisted() {
    let root = temp_root();
    let start = |extra_lines: &str| {
        let mut settings = test_settings(root.path(), extra_lines);
        open(&mut settings, None, None, NOW, &RandomSource::seeded(1)).expect("open");
        settings.identity.host_names
    };
    assert_eq!(start("listeners=CONTROLLER://127.0.0.1:9093"), Vec::<String>::new());
    let wildcard = "listeners=CONTROLLER://:9093";
    assert_eq!(start(wildcard), [host_name()]);

    let directory = root.path().join("a");
    let mut meta = MetaProperties::read(&directory).expect("readable").expect("there");
    meta.host_names = (0..100).map(|number| format!("container-{number}")).collect();
    meta.write(&directory, NOW).expect("written");
    let names = start(wildcard);
    assert_eq!(names, start(wildcard));
    assert!(names.len() < 100, "{names:?}");
    assert_eq!(names[names.len() - 2..], ["container-99", host_name()]);
}

#[test]
fn several_voters_need_one_cluster_id() {
    let root = temp_root();
    let voters = "controller.quorum.voters=1@localhost:9093,2@localhost:9094";
    let error =
        open(&mut test_settings(root.path(), voters), None, None, NOW, &RandomSource::seeded(1))
            .expect_err("no id");
    let generated_id = base64(RandomSource::seeded(1).uuid()).to_string();
    assert!(error.to_string().ends_with(&format!("--cluster-id {generated_id}")), "{error}");
    let mut with_id = test_settings(root.path(), voters);
    open(&mut with_id, Some("abc"), None, NOW, &RandomSource::seeded(1)).expect("open");
    assert_eq!(
        (with_id.identity.cluster_id.as_str(), with_id.identity.cluster_is_new),
        ("abc", false)
    );
}

#[test]
fn other_bootstrap_servers_require_auto_join() {
    let other_servers = "controller.quorum.bootstrap.servers=a:9093,b:9093";
    let error = open(
        &mut test_settings(temp_root().path(), other_servers),
        Some("abc"),
        None,
        NOW,
        &RandomSource::seeded(1),
    )
    .expect_err("unclear");
    assert!(error.to_string().contains("names other controllers"), "{error}");
    // One name for all nodes, such as that of a Kubernetes service. No node can know whether it is the first.
    let service = "controller.quorum.bootstrap.servers=yakt.example:9093";
    let error = open(
        &mut test_settings(temp_root().path(), service),
        Some("abc"),
        None,
        NOW,
        &RandomSource::seeded(1),
    )
    .expect_err("unclear");
    assert!(error.to_string().contains("names other controllers"), "{error}");
    // But one that is told to join by itself, and which cluster, does.
    let auto_join = format!("{other_servers}\ncontroller.quorum.auto.join.enable=true");
    let root = temp_root();
    let opened_directory = open(
        &mut test_settings(root.path(), &auto_join),
        Some("abc"),
        None,
        NOW,
        &RandomSource::seeded(1),
    );
    assert_eq!(opened_directory.expect("it joins").voters, []);
    let self_only = "controller.quorum.bootstrap.servers=localhost:9093";
    let other_root = tempfile::tempdir().expect("a directory");
    open(
        &mut test_settings(other_root.path(), self_only),
        None,
        None,
        NOW,
        &RandomSource::seeded(1),
    )
    .expect("alone");
}

#[test]
fn kafka_controller_log_is_rejected() {
    let root = temp_root();
    run_format(root.path(), "", &standalone_options("abc")).expect("formatted");
    std::fs::write(root.path().join("a/__cluster_metadata-0/00000000000000000000.log"), b"x")
        .expect("written");
    let error =
        open(&mut test_settings(root.path(), ""), None, None, NOW, &RandomSource::seeded(1))
            .expect_err("Apache's");
    assert!(error.to_string().contains("holds the log of an Apache Kafka controller"), "{error}");
}

#[test]
fn info_matches_kafka_storage() {
    let root = temp_root();
    let shorten = |(text, is_ok): (String, bool)| {
        (text.replace(&format!("{}/", root.path().display()), ""), is_ok)
    };
    let unformatted_info = shorten(info(&test_settings(root.path(), "")));
    assert_eq!(
        unformatted_info,
        ("Found problems:\n  a does not exist\n  b does not exist\n\n".to_owned(), false)
    );
    run_format(root.path(), "", &standalone_options("abc")).expect("formatted");
    let meta = MetaProperties::read(&root.path().join("a")).expect("readable").expect("there");
    let formatted_info = shorten(info(&test_settings(root.path(), "")));
    let id = base64(meta.directory_id);
    let text = format!(
        "Found log directories:\n  a\n  b\n\nFound metadata: {{cluster.id=abc, directory.id={id}, node.id=1, version=1}}\n\n"
    );
    assert_eq!(formatted_info, (text, true));
}

/// Earlier versions created clusters with each of these files, and those must continue to work.
#[test]
fn strict_config_checks_reject_only_new_clusters() {
    for lines in [
        "process.roles=controller\nnode.id=1\ncontroller.quorum.voter=1@a:1,2@b:1,3@c:1\nlisteners=CONTROLLER://a:1",
        "process.roles=controller\nnode.id=7\ncontroller.quorum.voters=7@a:1,\\ \n 8@b:1\nlisteners=CONTROLLER://a:1",
        "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@a:1\nlistener=CONTROLLER://a:1",
        "process.roles=controller\ncontroller.quorum.bootstrap.servers=localhost:9093\nNode.Id=1",
        "node.id=5",
        "node.id=5\nlisteners=CONTROLLER://:9093",
        "controller.listener.names=CONTROLLER",
        "broker.id=0\nlisteners=CONTROLLER://127.0.0.1:9093",
        "log.dirs=$HOME/data",
        "",
    ] {
        let root = temp_root();
        let file = root.path().join("node.properties");
        std::fs::write(&file, lines).expect("written");
        let data = root.path().join("data");
        let directory = format!("metadata.log.dir={}", data.display());
        let load = || {
            let overrides = std::slice::from_ref(&directory);
            let objects = |_: &_| Err(String::new());
            Settings::load(Some(&file), [], overrides, KafkaKeys::default(), &objects).expect(lines)
        };
        let start = |mut settings: Settings, cluster_id| {
            open(&mut settings, cluster_id, None, NOW, &RandomSource::seeded(1))
                .map(|_| settings.node_id)
        };
        let error = start(load(), Some("abc")).expect_err(lines);
        assert_eq!(error.to_string(), load().formation_errors.join(". And "));
        assert!(!data.exists(), "nothing is made: {lines}");
        let existing_settings =
            Settings { formation_errors: Vec::new(), log_dirs: vec![data.clone()], ..load() };
        let node = start(existing_settings, Some("abc")).expect(lines);
        assert_eq!(start(load(), Some(" abc\n")).expect(lines), node);
    }
}
