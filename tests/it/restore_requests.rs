//! Tests how `yakt restore` chooses requests, authors and objects, and how the history leads to it.

use std::collections::BTreeMap;
use std::path::Path;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use testkit::node::Node;
use testkit::ports;

use crate::backup::{AUTHORIZER_CONFIG, create_topic, delete_topic, node_with_broker};
use crate::binary::{successful_stdout, temp_directory};
use crate::requests::{self, ALLOW, READ, TOPIC};
use crate::restore_moment::{
    Author, BROKER, confirm_plan, end_offset, failed_output, printed_command, read_objects,
    retention, run_yakt, set_acl, set_config, set_password, set_quota,
};

const TOPICS: [&str; 3] = ["shop.a", "shop.b", "web.a"];
const USERS: [&str; 2] = ["u1", "u2"];
const AUTHORS: [&str; 3] = ["ann", "bob", "eve"];

/// Its file has its address, so that commands find it there.
fn node_with_own_file(root: &Path) -> Node {
    let address = ports::free_address();
    let lines =
        format!("listeners=CONTROLLER://{address}\ncontroller.quorum.voters=3000@{address}");
    node_with_broker(root, &format!("{lines}\n{AUTHORIZER_CONFIG}"))
}

/// The kind, the owner and the key, as in `read_objects`.
type Object = (&'static str, String, String);

/// A change in the model of the history.
struct Change {
    offset: i64,
    author: String,
    object: Object,
    value_before: Option<String>,
}

/// The values of all objects, and the changes that have led to them.
struct Model {
    objects: BTreeMap<Object, String>,
    changes: Vec<Change>,
}

impl Model {
    /// Notes what has changed since the last call, as the work of one author.
    fn observe(&mut self, node: &Node, root: &Path, author: &str) {
        let objects = read_objects(node, root);
        let offset =
            node.get_json("/v1/audit?by=people&limit=1")["entries"][0]["offset"].as_i64().unwrap();
        let mut changed: Vec<_> = objects.keys().chain(self.objects.keys()).cloned().collect();
        changed.sort();
        changed.dedup();
        for object in changed.into_iter().filter(|it| objects.get(it) != self.objects.get(it)) {
            let value_before = self.objects.get(&object).cloned();
            self.changes.push(Change { offset, author: author.to_owned(), object, value_before });
        }
        self.objects = objects;
    }

    /// The objects after an undo, and whether a conflict leaves one.
    fn undo(&self, is_chosen: impl Fn(&Change) -> bool) -> (BTreeMap<Object, String>, bool) {
        let (mut objects, mut has_conflict) = (self.objects.clone(), false);
        let mut first_changes = BTreeMap::new();
        for (index, change) in self.changes.iter().enumerate().filter(|(_, it)| is_chosen(it)) {
            first_changes.entry(&change.object).or_insert(index);
        }
        for (object, index) in first_changes {
            let value = &self.changes[index].value_before;
            let mut later = self.changes[index..].iter().filter(|it| it.object == *object);
            if later.any(|change| !is_chosen(change)) {
                has_conflict |= objects.get(object) != value.as_ref();
                continue;
            }
            objects.remove(object);
            objects.extend(value.clone().map(|value| (object.clone(), value)));
        }
        (objects, has_conflict)
    }
}

fn change_at_random(author: Author<'_>, random: &mut SmallRng) {
    let (topic, user) = (TOPICS.choose(random).unwrap(), USERS.choose(random).unwrap());
    let number = random.random_bool(0.7).then(|| random.random_range(1..1_000) * 1_000);
    let text = number.map(|number| number.to_string());
    match random.random_range(0..5) {
        0 | 1 => set_config(author, TOPIC, topic, "max.message.bytes", text.as_deref()),
        2 => set_quota(author, Some(user), "producer_byte_rate", number.map(f64::from)),
        3 => set_password(author, user, text.as_deref()),
        _ => set_acl(author, topic, user, number.is_some()),
    }
}

#[test]
#[ignore = "it starts about 150 commands"]
fn random_choices_are_undone_as_in_a_model() {
    let root = temp_directory();
    let node = node_with_own_file(root.path());
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = SmallRng::seed_from_u64(seed);
    TOPICS.iter().for_each(|topic| create_topic(&node, topic));
    let mut model = Model { objects: read_objects(&node, root.path()), changes: Vec::new() };
    let mut outcomes = Vec::new();
    for round in 0..12 {
        let first_index = model.changes.len();
        while model.changes.len() < first_index + 7 {
            let author = AUTHORS.choose(&mut random).unwrap();
            change_at_random(Author(&node, author), &mut random);
            model.observe(&node, root.path(), author);
        }
        // An earlier restore has several requests, so no choice begins at one.
        let starts: Vec<_> = model.changes.iter().filter(|it| it.author != "restore").collect();
        let start = starts[random.random_range(starts.len().saturating_sub(12)..starts.len())];
        let (offset, is_one_request) = (start.offset, random.random_bool(0.25));
        let author = random.random_bool(0.7).then_some(&*start.author);
        let prefix = random.random_bool(0.3).then_some("shop.");
        let user = random.random_bool(0.2).then_some("u1");
        let mut options =
            vec![format!("--{}={offset}", if is_one_request { "request" } else { "since" })];
        options.extend(author.map(|author| format!("--client={author}")));
        options.extend(prefix.map(|prefix| format!("--topic={prefix}*")));
        options.extend(user.map(|user| format!("--user={user}")));
        let (expected, has_conflict) = model.undo(|change| {
            let (kind, owner, key) = &change.object;
            (change.offset == offset || (change.offset > offset && !is_one_request))
                && author.is_none_or(|author| change.author == author)
                && prefix.is_none_or(|prefix| owner.starts_with(prefix))
                && user.is_none_or(
                    |user| if *kind == "acl" { key.ends_with(user) } else { owner == user },
                )
        });

        let mut args = vec!["restore", "-c", "node.properties", "--json"];
        args.extend(options.iter().map(String::as_str));
        let mut output = run_yakt(root.path(), &args);
        let plan: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        if let Some(code) = plan["code"].as_str() {
            output = run_yakt(root.path(), &[&args[..], &["--confirm", code]].concat());
        }
        outcomes.push((expected != model.objects, has_conflict));
        model.observe(&node, root.path(), "restore");
        assert_eq!(model.objects, expected, "seed {seed}, round {round}: {options:?}: {plan}");
        assert_eq!(output.status.success(), !has_conflict, "{options:?}: {output:?}");
    }
    let has_all_outcomes = outcomes.iter().any(|it| it.0) && outcomes.iter().any(|it| it.1);
    assert!(has_all_outcomes || seed != 1, "{outcomes:?}");
    node.stop();
}

/// The line of `yakt tail` that has this text.
fn tail_line(root: &Path, text: &str) -> String {
    let lines =
        successful_stdout(run_yakt(root, &["tail", "-c", "node.properties", "--until", "now"]));
    lines.lines().rfind(|line| line.contains(text)).expect(&lines).to_owned()
}

fn request_of(line: &str) -> &str {
    line.split_once("  [--request ").expect(line).1.trim_end_matches(']')
}

#[test]
fn tail_names_the_requests_that_can_be_undone() {
    let root = temp_directory();
    let node = node_with_own_file(root.path());
    let (ann, bob) = (Author(&node, "ann"), Author(&node, "bob"));
    let restore = ["restore", "-c", "node.properties", "--request"];
    let undo = |text: &str| {
        let line = tail_line(root.path(), text);
        confirm_plan(root.path(), &[&restore[..], &[request_of(&line)]].concat())
    };
    ["orders", "gone"].iter().for_each(|topic| create_topic(&node, topic));
    let before = read_objects(&node, root.path());
    set_config(ann, TOPIC, "orders", "retention.ms", Some("7"));
    set_acl(ann, "orders", "app", true);
    set_password(ann, "app", Some("secret"));
    delete_topic(&node, "gone");
    set_config(bob, BROKER, "1", "listener.name.ssl.ssl.keystore.password", Some("/new"));
    for text in ["created orders", "keystore"] {
        assert!(!tail_line(root.path(), text).contains("--request"), "{text}");
    }
    let of_user = ["tail", "-c", "node.properties", "--until", "now", "--user", "app"];
    assert_eq!(successful_stdout(run_yakt(root.path(), &of_user)).lines().count(), 2);

    for text in ["retention.ms = 7", "Allow User:app", "app has a new", "deleted gone"] {
        assert!(undo(text).ends_with("Done.\n"), "{text}");
    }
    let mut after = read_objects(&node, root.path());
    after.retain(|(_, _, key), _| !key.contains("keystore"));
    assert_eq!(after, before);

    let creation = node.get_json("/v1/audit?action=topic.create&order=asc")["entries"][0]["offset"]
        .to_string();
    let (_, error) = failed_output(run_yakt(root.path(), &[&restore[..], &[&creation]].concat()));
    assert!(error.contains("no restore undoes that request"), "{error}");
    let of_bob = ["restore", "-c", "node.properties", "--since", "1h", "--client", "bob"];
    let (plan, _) = failed_output(run_yakt(root.path(), &of_bob));
    assert!(
        plan.contains("log directories are never restored") && !plan.contains("/new"),
        "{plan}"
    );
    node.stop();
}

#[test]
fn plan_for_a_topic_says_how_to_choose_what_else_affects_it() {
    let root = temp_directory();
    let node = node_with_own_file(root.path());
    let author = Author(&node, "tool");
    create_topic(&node, "shop.orders");
    set_config(author, TOPIC, "shop.orders", "retention.ms", None);
    let (moment, earlier) = (end_offset(&node), read_objects(&node, root.path()));
    for (name, pattern_type) in [("shop.", 4), ("*", 3), ("web.", 4)] {
        let mut request = requests::create_acl_request((TOPIC, name), "User:app", READ, ALLOW);
        request.creations[0].resource_pattern_type = pattern_type;
        assert_eq!(author.send(&request, 3).results[0].error_code, 0);
    }
    set_config(author, BROKER, "", "log.retention.ms", Some("60000"));
    let restore = ["restore", node.kafka_address()];
    let options = ["--at", &moment, "--topic", "shop.orders"];
    let plan = successful_stdout(run_yakt(root.path(), &[&restore[..], &options].concat()));
    assert!(plan.ends_with("Nothing has changed.\n") && !plan.contains("web."), "{plan}");
    let choices: Vec<_> =
        plan.lines().filter_map(|line| line.strip_suffix(')')?.rsplit_once(" (")).collect();
    assert_eq!(choices.len(), 3, "{plan}");
    for (_, options) in choices {
        confirm_plan(root.path(), &[&restore[..], &Vec::from_iter(options.split(' '))].concat());
    }
    let mut objects = read_objects(&node, root.path());
    assert!(objects.remove(&("acl", "web.".to_owned(), "User:app".to_owned())).is_some());
    assert_eq!(objects, earlier);
    node.stop();
}

#[test]
fn without_a_broker_only_the_defaults_of_topics_are_written() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), "");
    let author = Author(&node, "tool");
    create_topic(&node, "orders");
    let moment = end_offset(&node);
    set_config(author, BROKER, "", "log.retention.ms", Some("1"));
    set_config(author, BROKER, "", "num.io.threads", Some("16"));
    set_config(author, TOPIC, "orders", "retention.ms", Some("9"));
    let plan = successful_stdout(run_yakt(
        root.path(),
        &["restore", node.kafka_address(), "--at", &moment],
    ));
    let (output, _) = failed_output(run_yakt(root.path(), &printed_command(&plan)));
    for expected in [
        "num.io.threads now 16, was not set: only a broker can judge this key, and none answers\n",
        "Written, but not verified:\n  log.retention.ms of all brokers: no broker can be asked\n",
    ] {
        assert!(output.contains(expected), "{output}");
    }
    let defaults =
        read_objects(&node, root.path()).into_keys().filter(|(_, owner, _)| owner.is_empty());
    let keys: Vec<_> =
        defaults.map(|(_, _, key)| key).filter(|key| key != "min.insync.replicas").collect();
    assert_eq!(
        (keys, retention(&node, "orders")),
        (vec!["num.io.threads".to_owned()], Some("5".to_owned()))
    );
    node.stop();
}

#[test]
fn code_is_void_when_the_same_step_would_lose_other_records() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), "");
    let author = Author(&node, "tool");
    let inherit_retention = |topic| {
        create_topic(&node, topic);
        set_config(author, TOPIC, topic, "retention.ms", None);
    };
    let set_default = |value| set_config(author, BROKER, "", "log.retention.ms", Some(value));
    let plan_for = |moment: &str, key| {
        let args = ["restore", node.kafka_address(), "--at", moment, "--key", key];
        successful_stdout(run_yakt(root.path(), &args))
    };
    let is_valid = |plan: &str| run_yakt(root.path(), &printed_command(plan)).status.success();
    inherit_retention("orders");
    set_default("8000");
    let moment = end_offset(&node);
    set_config(author, TOPIC, "orders", "retention.ms", Some("9000"));
    let plan = plan_for(&moment, "topic:orders");
    set_default("1000");
    assert!(!is_valid(&plan), "the default is shorter than the plan has said");
    set_default("8000");
    assert!(is_valid(&plan));

    set_default("9000");
    let plan = plan_for(&moment, "broker:");
    inherit_retention("fresh");
    assert!(!is_valid(&plan), "the plan has not counted this topic");
    set_config(author, TOPIC, "fresh", "retention.ms", Some("-1"));
    assert!(is_valid(&plan));
    node.stop();
}

#[test]
fn code_does_not_undo_a_change_that_was_made_again() {
    let root = temp_directory();
    let node = node_with_broker(root.path(), "");
    let author = Author(&node, "tool");
    create_topic(&node, "orders");
    let changes: [&dyn Fn(); 3] = [
        &|| set_config(author, TOPIC, "orders", "retention.ms", Some("-1")),
        &|| set_quota(author, Some("app"), "producer_byte_rate", Some(1000.0)),
        &|| set_config(author, BROKER, "", "log.retention.ms", Some("-1")),
    ];
    for change in changes {
        let moment = end_offset(&node);
        change();
        let args = ["restore", node.kafka_address(), "--at", &moment];
        let plan = successful_stdout(run_yakt(root.path(), &args));
        successful_stdout(run_yakt(root.path(), &printed_command(&plan)));
        change();
        let objects = read_objects(&node, root.path());
        let (_, error) = failed_output(run_yakt(root.path(), &printed_command(&plan)));
        assert!(error.contains("the code is not that of the current plan"), "{error}");
        assert_eq!(read_objects(&node, root.path()), objects);
    }
    node.stop();
}
