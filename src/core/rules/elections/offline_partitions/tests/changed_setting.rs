//! Unclean elections that are switched on during an outage.

use super::*;
use crate::records::{ConfigRecord, RegisterControllerRecord};

/// It has newer records than [`FULL`], and retention has deleted its oldest ones.
const AGED: Replica = Log(40, &[(0, 200)]);

fn set_config(outage: &mut Outage, resource: ConfigResource, key: &str, value: Option<&str>) {
    outage.cluster.write_records([ConfigRecord {
        resource_type: resource.kind as i8,
        resource_name: resource.name,
        name: key.into(),
        value: value.map(Into::into),
    }]);
}

fn set_unclean(outage: &mut Outage, resource: ConfigResource, value: Option<&str>) {
    set_config(outage, resource, UNCLEAN_LEADER_ELECTION_ENABLE, value);
}

/// Runs the test with each way to switch unclean elections on. The last leader, broker 3, is down.
fn with_each_switch(test: impl Fn(Outage, fn(&mut Outage))) {
    let switches: [fn(&mut Outage); 4] = [
        |outage| set_unclean(outage, ConfigResource::topic("a"), Some("true")),
        |outage| set_unclean(outage, ConfigResource::cluster(), Some("true")),
        |outage| {
            set_unclean(outage, ConfigResource::topic("a"), Some("false"));
            set_unclean(outage, ConfigResource::cluster(), Some("true"));
            assert_eq!(outage.leader_after_periodic_check(), None);
            set_unclean(outage, ConfigResource::topic("a"), None);
            assert_eq!(outage.leader(), None);
        },
        |outage| {
            let settings = &mut outage.cluster.settings;
            settings.given.insert(UNCLEAN_LEADER_ELECTION_ENABLE.into(), "true".into());
            let controller_id = settings.node_id;
            outage
                .cluster
                .write_records([RegisterControllerRecord { controller_id, ..Default::default() }]);
        },
    ];
    for switch_on in switches {
        with_outage(|outage| test(outage, switch_on));
    }
}

#[test]
fn kafkas_choice_is_the_first_replica_at_the_check_and_not_the_first_to_start() {
    let cases = [
        ([AGED, FULL], 1),
        ([FULL, FULL], 1),
        ([Refuses, Refuses], 1),
        ([FULL, Log(0, &[(0, 50), (1, 200)])], 1),
        // Retention does not keep a longer log from replacing that choice.
        ([FULL, AGED], 2),
        ([FULL, CommittedLog(150, &[(1, 200)])], 2),
        ([FULL, Log(40, &[(0, 100)])], 1),
    ];
    for (replicas, leader) in cases {
        with_each_switch(|mut outage, switch_on| {
            outage.start(2, replicas[1]);
            outage.start(1, replicas[0]);
            assert_eq!(outage.leader_after(MINUTE_MS), None);
            switch_on(&mut outage);
            assert_eq!(outage.leader_after_periodic_check(), Some(leader), "{replicas:?}");
        });
    }
}

#[test]
fn broker_that_returns_before_the_check_keeps_its_records() {
    for (running, returning) in [(2, 1), (1, 2), (1, 3)] {
        with_each_switch(|mut outage, switch_on| {
            // Without ELR the last leader is in the ISR, so Kafka reads the setting when it registers.
            if outage.view().is_in_sync(BrokerId(returning)) {
                return;
            }
            outage.start(running, SHORT);
            switch_on(&mut outage);
            outage.register(returning, directory_id(returning), true);
            assert_eq!(outage.leader_after(MINUTE_MS), None);
            outage.unfence(returning);
            outage.set_replica(returning, FULL);
            assert_eq!(outage.leader(), Some(returning));
        });
    }
}

#[test]
fn failover_does_not_change_when_the_setting_acts() {
    let fail_over = |outage: &mut Outage| {
        let cluster = &mut outage.cluster;
        cluster.soft_state = LeaderSoftState::begin(&cluster.image, cluster.ticks);
        cluster.soft_state.replica_logs = Some(Default::default());
    };
    with_each_switch(|mut outage, switch_on| {
        outage.start(2, FULL);
        switch_on(&mut outage);
        fail_over(&mut outage);
        assert_eq!(outage.leader_after(MINUTE_MS), None);
        outage.start(1, Hangs);
        fail_over(&mut outage);
        assert_eq!(outage.leader_after(10_000), Some(1));
    });
}

#[test]
fn other_key_or_repeated_value_does_not_delay_an_election() {
    with_outage(|mut outage| {
        outage.start(2, FULL);
        set_unclean(&mut outage, ConfigResource::cluster(), Some("true"));
        outage.start(1, Hangs);
        assert_eq!(outage.leader(), None);
        set_unclean(&mut outage, ConfigResource::cluster(), Some("true"));
        set_config(&mut outage, ConfigResource::topic("a"), "retention.ms", Some("1000"));
        assert_eq!(outage.leader_after(10_000), Some(1));
    });
}
