//! Each case is a history: what exists in the earlier state, and what happens since.

use super::*;
use crate::admin::backup::restore::tests::{comparison, plan_between};
use crate::admin::backup::restore::{RestoreOutcome, RestoreSelection};
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::records::{
    AccessControlEntryRecord, BrokerEndpoint, RegisterBrokerRecord, RemoveAccessControlEntryRecord,
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use yakt_core::rules::test_cluster::TestCluster;

/// `+allow:USER:OPERATION[:HOST]`, the same with `-` or `deny`, `+password:USER:SALT`, `-password:USER`, or `start`.
fn apply(cluster: &mut TestCluster, event: &str) {
    let words: Vec<_> = event.trim_start_matches(['+', '-']).split(':').collect();
    let (id, is_added) = (
        Uuid::from_u128(xxhash_rust::xxh3::xxh3_128(&event.as_bytes()[1..])),
        event.starts_with('+'),
    );
    let record: Record = match words[..] {
        ["start"] => RegisterBrokerRecord {
            broker_id: BrokerId(1),
            broker_epoch: cluster.image.end_offset(),
            incarnation_id: Uuid::from_u128(cluster.image.end_offset() as u128),
            end_points: vec![BrokerEndpoint {
                name: "A".to_owned(),
                host: "b".to_owned(),
                port: 1,
                security_protocol: 3,
            }],
            fenced: false,
            ..RegisterBrokerRecord::default()
        }
        .into(),
        ["password", user] => {
            RemoveUserScramCredentialRecord { name: user.to_owned(), mechanism: 1 }.into()
        }
        ["password", user, salt] => UserScramCredentialRecord {
            name: user.to_owned(),
            mechanism: 1,
            salt: salt.as_bytes().to_vec().into(),
            ..UserScramCredentialRecord::default()
        }
        .into(),
        _ if !is_added => RemoveAccessControlEntryRecord { id }.into(),
        [permission, user, operation, ref host @ ..] => {
            let (resource_type, name, operation) = match operation {
                "all" => (CLUSTER, "kafka-cluster", ALL),
                "act" => (CLUSTER, "kafka-cluster", ClusterAction as i8),
                "alter" => (CLUSTER, "kafka-cluster", Alter as i8),
                "group" => (GROUP, coordinator_requests::KEY, AclOperation::Describe as i8),
                _ => (yakt_core::rules::access::acls::TOPIC, "orders", AclOperation::Read as i8),
            };
            AccessControlEntryRecord {
                id,
                resource_type,
                resource_name: name.to_owned(),
                pattern_type: 3,
                principal: format!("User:{user}"),
                host: host.first().unwrap_or(&"*").to_string(),
                operation,
                permission_type: if permission == "allow" { ALLOW } else { DENY },
            }
            .into()
        }
        _ => panic!("{event}"),
    };
    cluster.write_records([record]);
}

/// `node` or `caller` for each step that is left, and `step` for the others.
fn outcomes(earlier_events: &str, later_events: &str, logins: &ClusterLogins) -> String {
    let mut cluster = TestCluster::new();
    earlier_events.split_whitespace().chain(["start"]).for_each(|event| apply(&mut cluster, event));
    let earlier = cluster.image.clone();
    later_events.split_whitespace().for_each(|event| apply(&mut cluster, event));
    let selection =
        RestoreSelection { users: vec!["*".to_owned().into()], ..RestoreSelection::default() };
    let mut plan = plan_between(&earlier, &cluster.image, &selection);
    plan.leave_lockouts(&comparison(&earlier, &cluster.image), logins);
    let words = plan.entries.iter().map(|entry| match &entry.outcome {
        RestoreOutcome::Left(reason) if reason == NODE_REASON => "node",
        RestoreOutcome::Left(_) => "caller",
        _ => "step",
    });
    Vec::from_iter(words).join(" ")
}

fn logins_of(caller: &str) -> ClusterLogins {
    ClusterLogins {
        caller: CallerLogin::Principal(format!("User:{caller}")),
        super_users: Some(["User:root".to_owned()].into()),
        denies_by_default: true,
    }
}

#[test]
fn acls_that_a_node_or_the_caller_needs_stay() {
    for (caller, earlier, later, expected) in [
        ("root", "+allow:broker:act", "+allow:app:all", "step"),
        ("root", "+allow:broker:act", "+allow:*:all", "step"),
        ("root", "+allow:broker:act", "+allow:new:act start", "node"),
        ("root", "+allow:broker:act", "+allow:broker:read +allow:broker:all start", "step step"),
        ("root", "+allow:broker:act", "+allow:broker:act:10.0.0.1 start", "step"),
        ("root", "+allow:broker:act:10.0.0.1", "+allow:broker:act:10.0.0.2", "node"),
        ("root", "+allow:broker:act", "+allow:broker:all -allow:broker:act", "step step"),
        ("root", "+allow:broker:act +deny:broker:all", "-deny:broker:all", "node"),
        ("root", "+allow:broker:act +deny:*:all", "-deny:*:all", "node"),
        ("root", "+allow:*:act +deny:broker:act", "-deny:broker:act", "node"),
        ("root", "+allow:broker:act +deny:app:all", "-deny:app:all", "step"),
        ("root", "+allow:broker:act", "+deny:broker:all", "step"),
        ("root", "+allow:controller:group", "+allow:controller:read", "node"),
        ("admin", "", "+allow:admin:all", "caller"),
        ("admin", "+allow:admin:all +deny:admin:alter", "-deny:admin:alter", "caller"),
        ("admin", "+allow:admin:all", "+allow:admin:read +allow:app:all", "step step"),
    ] {
        assert_eq!(
            outcomes(earlier, later, &logins_of(caller)),
            expected,
            "{earlier}, then {later}"
        );
    }
    let unknown = ClusterLogins::default();
    assert_eq!(outcomes("+allow:broker:act", "+allow:app:all", &unknown), "caller");
    // The first ACL closes a cluster that everyone may use.
    assert_eq!(outcomes("+allow:app:alter", "-allow:app:alter", &unknown), "node");
    assert_eq!(outcomes("+allow:app:alter", "-allow:app:alter", &logins_of("root")), "step");
}

#[test]
fn passwords_that_a_node_or_the_caller_may_use_stay() {
    let earlier =
        "+allow:broker:act +password:broker:1 +password:root:1 +password:admin:1 +password:app:1";
    let unknown = ClusterLogins::default();
    for (logins, later, expected) in [
        (&logins_of("admin"), "+password:broker:2", "node"),
        (&logins_of("admin"), "+password:root:2", "node"),
        (&logins_of("admin"), "+password:admin:2", "caller"),
        (&logins_of("admin"), "+password:app:2 +password:new:1 start", "step step"),
        (&logins_of("admin"), "-password:broker", "step"),
        (&logins_of("admin"), "+password:new:1 +allow:new:act start", "node node"),
        (&unknown, "+password:app:2", "step"),
        (&unknown, "+password:app:2 start", "node"),
    ] {
        assert_eq!(outcomes(earlier, later, logins), expected, "{later}");
    }
}
