//! Tests `yakt restore --at`, and the confirmation of a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Output;

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::protocol::Request;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use testkit::node::{Node, decode_response_body, encode_request_of};
use yakt::internals::feed::snapshot_file;

use crate::backup::{AUTHORIZER_CONFIG, create_topic, delete_topic, node_with_broker};
use crate::binary::{successful_stdout, temp_directory, yakt_command};
use crate::requests::{self, ALLOW, READ, TOPIC, str_bytes};

pub(super) const BROKER: i8 = 4;
const ALL_KINDS: [&str; 4] = ["--topics", "--remove-acls", "--configs", "--users"];

pub(super) fn run_yakt(root: &Path, args: &[&str]) -> Output {
    yakt_command(root, args).output().unwrap()
}

/// The arguments of the command in the last line.
pub(super) fn printed_command(output: &str) -> Vec<&str> {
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
pub(super) fn failed_output(output: Output) -> (String, String) {
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert_eq!(output.status.code(), Some(1), "{stdout}{stderr}");
    (stdout, stderr)
}

pub(super) fn end_offset(node: &Node) -> String {
    node.get_json("/v1/diff?from=now")["to"]["offset"].to_string()
}

/// A node, and the client id of the requests to it.
#[derive(Clone, Copy)]
pub(super) struct Author<'a>(pub &'a Node, pub &'a str);

impl Author<'_> {
    pub(super) fn send<R: Request>(self, request: &R, version: i16) -> R::Response {
        decode_response_body(
            self.0.send_frame(encode_request_of(self.1, request, version)),
            version,
        )
    }
}

pub(super) fn set_config(author: Author<'_>, kind: i8, name: &str, key: &str, value: Option<&str>) {
    let mut request = requests::set_config_request(kind, name, key, value.unwrap_or_default());
    request.resources[0].configs[0].config_operation = value.is_none().into();
    assert_eq!(author.send(&request, 1).responses[0].error_code, 0);
}

pub(super) fn set_quota(author: Author<'_>, user: Option<&str>, key: &str, value: Option<f64>) {
    let mut request = requests::set_quota_request(user, key, value.unwrap_or_default());
    request.entries[0].ops[0].remove = value.is_none();
    assert_eq!(author.send(&request, 1).entries[0].error_code, 0);
}

/// `None` deletes the password, if there is one.
pub(super) fn set_password(author: Author<'_>, user: &str, password: Option<&str>) {
    let deletion = ScramCredentialDeletion::default().with_name(str_bytes(user)).with_mechanism(1);
    let request = match password {
        Some(password) => {
            requests::set_password_request(user, password.as_bytes(), password.as_bytes())
        }
        None => AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]),
    };
    assert!(author.send(&request, 0).results[0].error_code == 0 || password.is_none());
}

pub(super) fn set_acl(author: Author<'_>, topic: &str, user: &str, is_present: bool) {
    let principal = format!("User:{user}");
    if is_present {
        let request = requests::create_acl_request((TOPIC, topic), &principal, READ, ALLOW);
        assert_eq!(author.send(&request, 3).results[0].error_code, 0);
    } else {
        let mut request = requests::delete_all_acls_request();
        request.filters[0].resource_name_filter = Some(str_bytes(topic));
        request.filters[0].principal_filter = Some(str_bytes(&principal));
        assert_eq!(author.send(&request, 3).filter_results[0].error_code, 0);
    }
}

pub(super) fn retention(node: &Node, topic: &str) -> Option<String> {
    node.get_json(&format!("/v1/topics/{topic}"))["config"]["retention.ms"]
        .as_str()
        .map(str::to_owned)
}

/// The objects of a snapshot of the node, each under its kind, its owner and its key. It has the keys of passwords too.
pub(super) fn read_objects(
    node: &Node,
    root: &Path,
) -> BTreeMap<(&'static str, String, String), String> {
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
            format!("{:?}", credential.stored_key.0),
        );
    }
    objects
}

fn change_at_random(node: &Node, random: &mut SmallRng, topics: &mut BTreeSet<&str>) {
    let author = Author(node, "tool");
    let topic = *["t1", "t2", "t3", "t4", "t5"].choose(random).unwrap();
    let user = *["u1", "u2", "u3", "u4"].choose(random).unwrap();
    let number = random.random_bool(0.7).then(|| random.random_range(1..1_000) * 1_000);
    let text = number.map(|number| number.to_string());
    match random.random_range(0..12) {
        0 if topics.remove(topic) => delete_topic(node, topic),
        0..=4 if topics.insert(topic) => create_topic(node, topic),
        0..=4 => set_config(
            author,
            TOPIC,
            topic,
            ["retention.ms", "retention.bytes", "max.message.bytes"].choose(random).unwrap(),
            text.as_deref(),
        ),
        5 => set_config(
            author,
            BROKER,
            ["", "1"].choose(random).unwrap(),
            "log.retention.ms",
            text.as_deref(),
        ),
        6 | 7 => {
            let key = ["producer_byte_rate", "consumer_byte_rate"].choose(random).unwrap();
            set_quota(author, random.random_bool(0.8).then_some(user), key, number.map(f64::from));
        }
        8 | 9 => set_password(author, user, text.as_deref()),
        _ => set_acl(author, topic, ["app", "tool"].choose(random).unwrap(), number.is_some()),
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
            let output = run_yakt(root.path(), &printed_command(&plan));
            assert_eq!(
                output.status.success(),
                !plan.contains("another topic has the name"),
                "{output:?}"
            );
        }
        let restored = read_objects(&node, root.path());
        assert_eq!(restored, expected, "round {round}: {plan}");
        topics = ["t1", "t2", "t3", "t4", "t5"].into();
        topics.retain(|name| restored.contains_key(&("topic", (*name).to_owned(), String::new())));
    }
    node.stop();
}

#[test]
fn only_the_code_of_a_plan_takes_its_steps() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), AUTHORIZER_CONFIG);
    let author = Author(&node, "tool");
    let restore = |options: &[&str]| {
        run_yakt(root.path(), &[&["restore", node.kafka_address()], options].concat())
    };
    for topic in ["grown", "shrunk"] {
        create_topic(&node, topic);
    }
    set_config(author, TOPIC, "shrunk", "retention.ms", None);
    for user in ["billing", "shop", "bystander"] {
        set_password(author, user, Some("leaked"));
    }
    let (moment, earlier) = (end_offset(&node), read_objects(&node, root.path()));
    set_config(author, TOPIC, "grown", "retention.ms", Some("86400000"));
    set_config(author, TOPIC, "shrunk", "retention.ms", Some("60000"));
    set_password(author, "billing", None);
    set_password(author, "shop", Some("new"));
    set_acl(author, "grown", "app", true);

    let diff = run_yakt(root.path(), &["diff", "node.properties", "--since", &moment]);
    let hint = format!("yakt restore node.properties --at {moment}");
    assert!(String::from_utf8_lossy(&diff.stderr).contains(&hint), "{hint}: {diff:?}");
    let acls_only = successful_stdout(restore(&["--at", &moment, "--acls"]));
    assert!(
        acls_only.contains("without --remove-acls:\n  Allow User:app READ on topic grown\n")
            && acls_only.ends_with("Nothing has changed.\n"),
        "{acls_only}"
    );

    let plan = successful_stdout(restore(&["--at", &moment]));
    let (_, sections) = plan.split_once('\n').unwrap();
    let (sections, _) = sections.split_once("Nothing has changed yet").unwrap();
    expect_test::expect![[r#"
        Steps that can lose records:
          grown: retention.ms now 86400000, becomes 5: grown can lose records, because retention.ms changes from 86400000 (1d) to 5
        Steps that give or take access:
          Allow User:app READ on topic grown is removed: this takes access
          billing gets its old SCRAM-SHA-256 password back: it may have been deleted because it has leaked
          shop gets its old SCRAM-SHA-256 password back: it may have leaked, and the present one stops working
        To be restored:
          shrunk: retention.ms now 60000, is removed
    "#]]
    .assert_eq(sections);

    let before = read_objects(&node, root.path());
    for options in
        [&["--at", &moment, "--yes"][..], &["--at", &moment, "--topic", "shrunk", "--yes"]]
    {
        let (output, error) = failed_output(restore(options));
        assert!(output.contains(" --confirm ") && error.contains("--yes restores only"), "{error}");
    }
    // The code is void once the object of a step has changed, and while another step is added.
    let assert_void = |plan: &str| {
        let (_, error) = failed_output(run_yakt(root.path(), &printed_command(plan)));
        assert!(error.contains("the code is not that of the current plan"), "{error}");
    };
    set_config(author, TOPIC, "grown", "retention.ms", Some("90000000"));
    assert_void(&plan);
    set_config(author, TOPIC, "grown", "retention.ms", Some("86400000"));
    assert_void(&plan);
    let plan = successful_stdout(restore(&["--at", &moment]));
    set_password(author, "bystander", None);
    assert_void(&plan);
    set_password(author, "bystander", Some("leaked"));
    assert_eq!(read_objects(&node, root.path()), before);

    // It outlasts a new topic, and a part of its own steps.
    create_topic(&node, "unrelated");
    set_acl(author, "grown", "app", false);
    let output = successful_stdout(run_yakt(root.path(), &printed_command(&plan)));
    assert!(output.ends_with("Done.\n"), "{output}");
    delete_topic(&node, "unrelated");
    assert_eq!(read_objects(&node, root.path()), earlier);
    assert!(successful_stdout(restore(&["--at", &moment])).ends_with("Nothing to restore.\n"));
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
