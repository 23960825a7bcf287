//! Tests `yakt restore --at`, and the confirmation of harmful steps.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Output;

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use testkit::node::Node;
use yakt::internals::feed::snapshot_file;

use crate::backup::{AUTHORIZER_CONFIG, create_topic, delete_topic, node_with_broker};
use crate::binary::{successful_stdout, temp_directory, yakt_command};
use crate::requests::{self, ALLOW, READ, TOPIC, str_bytes};

const BROKER: i8 = 4;
const ALL_KINDS: [&str; 4] = ["--topics", "--remove-acls", "--configs", "--users"];

fn run_yakt(root: &Path, args: &[&str]) -> Output {
    yakt_command(root, args).output().unwrap()
}

/// The arguments of the command in the last line.
fn printed_command(output: &str) -> Vec<&str> {
    output
        .lines()
        .next_back()
        .unwrap()
        .trim()
        .strip_prefix("yakt ")
        .expect(output)
        .split(' ')
        .collect()
}

/// Shows a plan, and runs the command that it prints.
pub(super) fn confirm_plan(root: &Path, args: &[&str]) -> String {
    let plan = successful_stdout(run_yakt(root, args));
    successful_stdout(run_yakt(root, &printed_command(&plan)))
}

/// Standard output and standard error of a command that fails.
#[track_caller]
fn failed_output(output: Output) -> (String, String) {
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(output.status.code(), Some(1), "{stdout}{stderr}");
    (stdout, stderr)
}

fn end_offset(node: &Node) -> String {
    node.get_json("/v1/diff?from=now")["to"]["offset"].to_string()
}

fn set_config(node: &Node, kind: i8, name: &str, key: &str, value: Option<&str>) {
    let mut request = requests::set_config_request(kind, name, key, value.unwrap_or_default());
    request.resources[0].configs[0].config_operation = value.is_none().into();
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
}

fn set_quota(node: &Node, user: Option<&str>, key: &str, value: Option<f64>) {
    let mut request = requests::set_quota_request(user, key, value.unwrap_or_default());
    request.entries[0].ops[0].remove = value.is_none();
    assert_eq!(node.send_request(&request, 1).entries[0].error_code, 0);
}

/// `None` deletes the password, if there is one.
fn set_password(node: &Node, user: &str, password: Option<&str>) {
    let deletion = ScramCredentialDeletion::default().with_name(str_bytes(user)).with_mechanism(1);
    let request = match password {
        Some(password) => {
            requests::set_password_request(user, password.as_bytes(), password.as_bytes())
        }
        None => AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]),
    };
    assert!(node.send_request(&request, 0).results[0].error_code == 0 || password.is_none());
}

fn set_acl(node: &Node, topic: &str, user: &str, is_present: bool) {
    let principal = format!("User:{user}");
    if is_present {
        let request = requests::create_acl_request((TOPIC, topic), &principal, READ, ALLOW);
        assert_eq!(node.send_request(&request, 3).results[0].error_code, 0);
    } else {
        let mut request = requests::delete_all_acls_request();
        request.filters[0].resource_name_filter = Some(str_bytes(topic));
        request.filters[0].principal_filter = Some(str_bytes(&principal));
        assert_eq!(node.send_request(&request, 3).filter_results[0].error_code, 0);
    }
}

fn retention(node: &Node, topic: &str) -> Option<String> {
    node.get_json(&format!("/v1/topics/{topic}"))["config"]["retention.ms"]
        .as_str()
        .map(str::to_owned)
}

/// The objects of a snapshot of the node, each under its kind, its owner and its key. It has the keys of passwords too.
fn read_objects(node: &Node, root: &Path) -> BTreeMap<(&'static str, String, String), String> {
    let directory = tempfile::tempdir_in(root).unwrap();
    successful_stdout(run_yakt(
        root,
        &["backup", node.kafka_address(), "-o", directory.path().to_str().unwrap()],
    ));
    let entries = |path: &Path| std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let backup = entries(directory.path()).find(|path| path.is_dir()).unwrap();
    let id = snapshot_file::list(&backup).unwrap()[0];
    let image = snapshot_file::load(&backup.join(id.file_name()), id, None).unwrap();
    let mut objects = BTreeMap::new();
    for topic in image.topics() {
        objects.insert(("topic", topic.name().to_owned(), String::new()), topic.id().to_string());
    }
    for (resource, config) in image.configs() {
        objects.extend(config.iter().map(|(key, value)| {
            (("config", resource.name.clone(), key.to_owned()), value.to_owned())
        }));
    }
    for (entity, quotas) in image.quotas() {
        let user = entity.0[0].1.clone().unwrap_or_default();
        objects.extend(
            quotas
                .iter()
                .map(|(key, value)| (("quota", user.clone(), key.clone()), value.to_string())),
        );
    }
    for entry in image.acls() {
        objects
            .insert(("acl", entry.resource_name.clone(), entry.principal.clone()), String::new());
    }
    for credential in image.scram_credentials() {
        objects.insert(
            ("password", credential.name.clone(), String::new()),
            format!("{:?}", credential.stored_key),
        );
    }
    objects
}

fn change_at_random(node: &Node, random: &mut SmallRng, topics: &mut BTreeSet<&str>) {
    let topic = *["t1", "t2", "t3", "t4", "t5"].choose(random).unwrap();
    let user = *["u1", "u2", "u3", "u4"].choose(random).unwrap();
    let number = random.random_bool(0.7).then(|| random.random_range(1..1_000) * 1_000);
    let text = number.map(|number| number.to_string());
    match random.random_range(0..12) {
        0 if topics.remove(topic) => delete_topic(node, topic),
        0..=4 if topics.insert(topic) => create_topic(node, topic),
        0..=4 => set_config(
            node,
            TOPIC,
            topic,
            ["retention.ms", "retention.bytes", "max.message.bytes"].choose(random).unwrap(),
            text.as_deref(),
        ),
        5 => set_config(
            node,
            BROKER,
            ["", "1"].choose(random).unwrap(),
            "log.retention.ms",
            text.as_deref(),
        ),
        6 | 7 => {
            let key = ["producer_byte_rate", "consumer_byte_rate"].choose(random).unwrap();
            set_quota(node, random.random_bool(0.8).then_some(user), key, number.map(f64::from));
        }
        8 | 9 => set_password(node, user, text.as_deref()),
        _ => set_acl(node, topic, ["app", "tool"].choose(random).unwrap(), number.is_some()),
    }
}

#[test]
fn random_moment_is_restored_and_newer_objects_stay() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    let mut random =
        SmallRng::seed_from_u64(std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()));
    let mut moments = Vec::new();
    let mut topics = BTreeSet::new();
    for round in 0..4 {
        for _ in 0..2 {
            moments.push((end_offset(&node), read_objects(&node, root.path())));
            (0..15).for_each(|_| change_at_random(&node, &mut random, &mut topics));
        }
        if round % 2 == 1 {
            assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 20"));
        }
        let (offset, earlier) = moments.choose(&mut random).unwrap();
        let present = read_objects(&node, root.path());
        let is_new = |(kind, owner, _): &(&str, String, String)| {
            let key = |kind| (kind, owner.clone(), String::new());
            let was_known = || {
                earlier
                    .keys()
                    .any(|(kind, name, _)| ["password", "quota"].contains(kind) && name == owner)
            };
            match *kind {
                "topic" | "config" => present
                    .get(&key("topic"))
                    .is_some_and(|id| earlier.get(&key("topic")) != Some(id)),
                "quota" => present.contains_key(&key("password")) && !was_known(),
                "password" => !earlier.contains_key(&key("password")),
                _ => false,
            }
        };
        let expected = earlier
            .iter()
            .filter(|(key, _)| !is_new(key))
            .chain(present.iter().filter(|(key, _)| is_new(key)));
        let expected: BTreeMap<_, _> =
            expected.map(|(key, value)| (key.clone(), value.clone())).collect();

        let args = [&["restore", node.kafka_address(), "--at", offset][..], &ALL_KINDS].concat();
        let plan = String::from_utf8(run_yakt(root.path(), &args).stdout).unwrap();
        if expected != present {
            successful_stdout(run_yakt(root.path(), &printed_command(&plan)));
        }
        let restored = read_objects(&node, root.path());
        assert_eq!(restored, expected, "round {round}: {plan}");
        topics = ["t1", "t2", "t3", "t4", "t5"].into();
        topics.retain(|name| restored.contains_key(&("topic", (*name).to_owned(), String::new())));
    }
    node.stop();
}

#[test]
fn yes_alone_takes_only_harmless_steps() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    let restore = |options: &[&str]| {
        run_yakt(root.path(), &[&["restore", node.kafka_address()], options].concat())
    };
    for topic in ["grown", "shrunk"] {
        create_topic(&node, topic);
    }
    set_config(&node, TOPIC, "shrunk", "retention.ms", None);
    for user in ["billing", "shop", "gone"] {
        set_password(&node, user, Some("leaked"));
    }
    let (moment, earlier) = (end_offset(&node), read_objects(&node, root.path()));
    set_config(&node, TOPIC, "grown", "retention.ms", Some("86400000"));
    set_config(&node, TOPIC, "shrunk", "retention.ms", Some("60000"));
    for (user, password) in
        [("billing", None), ("shop", Some("new")), ("gone", Some("new")), ("gone", None)]
    {
        set_password(&node, user, password);
    }
    set_acl(&node, "grown", "app", true);

    let diff = run_yakt(root.path(), &["diff", "node.properties", "--since", &moment]);
    let hint = format!("yakt restore node.properties --at {moment}");
    assert!(String::from_utf8_lossy(&diff.stderr).contains(&hint), "{hint}: {diff:?}");
    let acls_only = successful_stdout(restore(&["--at", &moment, "--acls", "--yes"]));
    assert!(
        acls_only.contains("without --remove-acls:\n  Allow User:app READ on topic grown\n")
            && acls_only.ends_with("Nothing has changed.\n"),
        "{acls_only}"
    );

    let options = [&["--at", &moment][..], &ALL_KINDS].concat();
    let plan = successful_stdout(restore(&options));
    let (_, sections) = plan.split_once('\n').unwrap();
    let (sections, _) = sections.split_once("Nothing has changed yet").unwrap();
    expect_test::expect![[r#"
        To be restored:
          shrunk: retention.ms now 60000, is removed
          billing gets its old SCRAM-SHA-256 password back
        To be restored only with the confirmation code:
          grown: retention.ms now 86400000, becomes 5: grown can lose records, because retention.ms changes from 86400000 (1d) to 5
          Allow User:app READ on topic grown: the ACL is removed
          gone gets its old SCRAM-SHA-256 password back: that password was replaced, and may have leaked
          shop gets its old SCRAM-SHA-256 password back: that password was replaced, and may have leaked
    "#]]
    .assert_eq(sections);

    let before = read_objects(&node, root.path());
    let (_, error) = failed_output(restore(&[&options[..], &["--yes"]].concat()));
    assert!(error.contains("4 of the steps can do harm"), "{error}");
    let after = read_objects(&node, root.path());
    let changed: BTreeSet<_> =
        before.keys().chain(after.keys()).filter(|key| before.get(key) != after.get(key)).collect();
    assert_eq!(Vec::from_iter(changed.iter().map(|(_, owner, _)| owner)), ["shrunk", "billing"]);

    // The code outlasts the steps of its own plan, but no other change of their objects.
    for (value, is_valid) in [("90000000", false), ("86400000", true)] {
        set_config(&node, TOPIC, "grown", "retention.ms", Some(value));
        let output = run_yakt(root.path(), &printed_command(&plan));
        assert_eq!(output.status.success(), is_valid, "{output:?}");
        assert_eq!(retention(&node, "grown").unwrap(), if is_valid { "5" } else { value });
    }
    assert_eq!(read_objects(&node, root.path()), earlier);
    assert!(successful_stdout(restore(&options)).ends_with("Nothing to restore.\n"));
    node.stop();
}

#[test]
fn moment_outside_the_history_is_refused() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), "");
    let restore = |moment: &str| {
        let mut command =
            yakt_command(root.path(), &["restore", node.kafka_address(), "--at", moment]);
        command.env("TZ", "EST5").output().unwrap()
    };
    let (_, error) = failed_output(restore("2020-01-01 08:00"));
    assert!(error.contains("is read as local time, which is 2020-01-01T13:00:00Z"), "{error}");
    let (_, oldest) = error.split_once("Use --at ").expect(&error);
    assert!(restore(oldest.split(',').next().unwrap()).status.success());
    assert!(failed_output(restore("99999999")).1.contains("has no offset 99999999"));
    assert!(failed_output(restore("2099-01-01")).1.contains("is in the future"));
    assert!(successful_stdout(restore("now")).ends_with("Nothing to restore.\n"));
    node.stop();
}
