//! All integration tests are in this one binary, so that they are linked only once.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]

mod audit_trail;
mod auto_creation;
mod backup;
mod bad_brokers;
mod binary;
mod broker_listeners;
mod cli;
mod clones;
mod command_habits;
mod command_permissions;
mod controller_listeners;
mod damaged_storage;
mod decisions;
mod embedded;
mod escaped_output;
mod existing_scripts;
mod fetches;
mod golden;
mod health;
mod health_evidence;
mod history_gap;
mod hostile;
mod http;
mod ineffective_settings;
mod licenses;
mod logins;
mod logins_at_brokers;
mod tail_dump_diff;
mod migrate_in_place;
mod elect;
mod maintenance;
mod manual;
mod model;
mod observe;
mod omitted_authorizer;
mod operator_access;
mod old_releases;
mod outage;
mod own_login_at_brokers;
mod policy;
mod quorum;
mod reaching_a_cluster;
mod recover;
mod released;
mod remedies;
mod repeated_values;
mod replay;
mod requests;
mod restore_moment;
mod restore_requests;
mod schemas;
mod secrets;
mod secured_quorum;
mod service_manager;
mod split;
mod storage;
mod story;
mod strays;
mod takeover;
mod takeover_from_kafka_3;
mod test_script;
mod tidy;
mod unknown_broker_values;
mod partition_transitions;
mod handwritten_input;
mod version;
mod wire;
mod without_kafka;

use testkit::ports;
use yakt::internals::format::initial_feature_levels::InitialFeatureLevels;
use yakt_core::records::Record;

/// What formatting chooses for a new cluster at metadata.version 30.
fn bootstrap_records() -> Vec<Record> {
    InitialFeatureLevels::choose(None, &["metadata.version=30".to_owned()], 1).unwrap().records()
}
