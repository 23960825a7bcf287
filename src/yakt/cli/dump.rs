//! `yakt dump`: records as lines of JSON, as `kafka-dump-log --cluster-metadata-decoder` names them.

use std::path::Path;

use clap::Args;
use heck::{ToLowerCamelCase, ToShoutySnakeCase};
use serde_json::{Map, Value, json};

use super::block_on_multi_thread;
use super::cluster_args::ClusterArgs;
use super::location::Location;
use super::log_start::LogStartCheck;
use super::stdout_lines::Lines;
use crate::admin::inspect::MetadataSource;
use yakt_core::base::features::METADATA_VERSION_MIN;
use yakt_core::base::ids::{ConfigKind, Offset, base64};
use yakt_core::records::FieldValue;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;
use yakt_core::rules::configs::config_keys::is_secret;

#[derive(Debug, Args)]
#[command(mut_arg("at", |arg| arg.value_name("FILE|DIR|HOST:PORT,...").help(LOCATION_HELP)))]
pub(super) struct DumpArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print the records of the log instead of the current state. Running controllers send those since their last snapshot.
    #[arg(long)]
    log: bool,
}

const LOCATION_HELP: &str = "A .log or .checkpoint file of Kafka's, a controller's directory, a node's properties file, or \
    addresses of running controllers; by default the node that the environment variables configure, or a node with default \
    settings on this machine";

/// Prints each record on a line of its own. It stops at damaged data, with an error that names the position.
pub(super) fn run_dump(args: &DumpArgs) -> anyhow::Result<()> {
    let mut lines = Lines::new();
    let print = if args.log { print_log } else { print_state };
    let result = print(&args.cluster.location(), args.cluster.command_config(), &mut lines);
    // All readable records are printed before the error.
    lines.flush()?;
    result
}

fn print_log(
    location: &Location,
    command_config: Option<&Path>,
    lines: &mut Lines,
) -> anyhow::Result<()> {
    let mut log_start = LogStartCheck::new(None);
    if let Some(settings) = location.stopped_node()? {
        let snapshot_end = MetadataSource::read_stopped_log(&settings, &mut |batch| {
            log_start.note_batch(&batch);
            print_batch(&batch, lines)
        })?;
        log_start.check_once(snapshot_end);
        return Ok(());
    }
    let source = block_on_multi_thread(location.open(command_config, true))??;
    let result = source.batches(0, &mut |logged| {
        log_start.note_batch(&logged.batch);
        print_batch(&logged.batch, lines)
    });
    let result = result.and_then(|()| log_start.finish(&source));
    source.close();
    result
}

fn print_state(
    location: &Location,
    command_config: Option<&Path>,
    lines: &mut Lines,
) -> anyhow::Result<()> {
    let source = block_on_multi_thread(location.open(command_config, false))??;
    let result = if source.is_file() {
        source.batches(0, &mut |logged| print_batch(&logged.batch, lines))
    } else {
        source.image().and_then(|image| {
            let level = image.features().metadata_version().unwrap_or(METADATA_VERSION_MIN);
            image.snapshot_records().try_for_each(|record| {
                let version = record.version_at(level).unwrap_or_else(|_| record.version_max());
                lines.write_line(Value::Object(record_json(&record, version)))
            })
        })
    };
    source.close();
    result
}

fn print_batch(batch: &Batch, lines: &mut Lines) -> anyhow::Result<()> {
    batch_json(batch)?.into_iter().try_for_each(|line| lines.write_line(line))
}

fn batch_json(batch: &Batch) -> anyhow::Result<Vec<Value>> {
    let json_line = |offset: Offset, fields: Map<String, Value>| {
        let mut line = Map::new();
        line.insert("offset".to_owned(), offset.into());
        line.insert("time".to_owned(), batch.time().into());
        line.insert("epoch".to_owned(), batch.epoch().into());
        line.extend(fields);
        Value::Object(line)
    };
    if batch.is_control() {
        let records = (batch.base_offset()..).zip(batch.decode_control()?);
        return Ok(records
            .map(|(offset, record)| json_line(offset, control_record_json(&record)))
            .collect());
    }
    let lines = batch.raw_records().map(|raw_record| {
        let raw_record = raw_record?;
        let record =
            record_json(&Record::decode(raw_record.value)?, Record::version_of(raw_record.value)?);
        Ok(json_line(raw_record.offset, record))
    });
    lines.collect()
}

fn record_json(record: &Record, version: i16) -> Map<String, Value> {
    let mut data = fields_json(record.show(version));
    if let Record::Config(config) = record
        && ConfigKind::from_code(config.resource_type)
            .is_some_and(|kind| is_secret(kind, &config.name))
    {
        data.insert("value".to_owned(), Value::Null);
    }
    typed_record_json(record.name().to_shouty_snake_case(), version, data.into())
}

fn typed_record_json(name: String, version: i16, data: Value) -> Map<String, Value> {
    let pairs = [("type", name.into()), ("version", version.into()), ("data", data)];
    pairs.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn control_record_json(record: &ControlRecord) -> Map<String, Value> {
    let (name, data) = match record {
        ControlRecord::LeaderChange { leader, voters, .. } => {
            let voters: Vec<i32> = voters.iter().map(|voter| voter.0).collect();
            ("LEADER_CHANGE", json!({"leaderId": leader.0, "voters": voters}))
        }
        ControlRecord::SnapshotHeader { last_contained_log_time } => {
            ("SNAPSHOT_HEADER", json!({"lastContainedLogTimestamp": last_contained_log_time}))
        }
        ControlRecord::SnapshotFooter => ("SNAPSHOT_FOOTER", json!({})),
        ControlRecord::KRaftVersion(level) => ("KRAFT_VERSION", json!({"kRaftVersion": level})),
        ControlRecord::KRaftVoters(voters) => {
            let voters = voters.iter().map(|voter| {
                let endpoints = voter.endpoints.iter();
                let endpoints = endpoints
                    .map(|endpoint| json!({"name": endpoint.name, "host": endpoint.host, "port": endpoint.port}))
                    .collect::<Vec<_>>();
                let directory = base64(voter.directory_id).to_string();
                json!({"voterId": voter.id.0, "voterDirectoryId": directory, "endpoints": endpoints})
            });
            ("KRAFT_VOTERS", json!({"voters": voters.collect::<Vec<_>>()}))
        }
    };
    typed_record_json(name.to_owned(), 0, data)
}

fn fields_json(values: Vec<(&'static str, FieldValue)>) -> Map<String, Value> {
    values
        .into_iter()
        .map(|(name, value)| (name.to_lower_camel_case(), value_json(value)))
        .collect()
}

fn value_json(value: FieldValue) -> Value {
    match value {
        FieldValue::Nothing => Value::Null,
        FieldValue::Bool(value) => value.into(),
        FieldValue::Number(value) => value.into(),
        FieldValue::Float(value) => value.into(),
        FieldValue::Text(value) => value.into(),
        FieldValue::List(values) => values.into_iter().map(value_json).collect(),
        FieldValue::Fields(values) => Value::Object(fields_json(values)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::Secret;
    use yakt_core::records::{ConfigRecord, UserScramCredentialRecord};

    #[test]
    fn secrets_are_redacted() {
        let secret = || Secret(b"hunter2".to_vec());
        let credential = UserScramCredentialRecord {
            name: "a".to_owned(),
            mechanism: 1,
            salt: secret(),
            stored_key: secret(),
            server_key: secret(),
            iterations: 4096,
        };
        let line = Value::from(record_json(&credential.into(), 0));
        let data = json!({"name": "a", "mechanism": 1, "salt": null, "storedKey": null, "serverKey": null,
            "iterations": 4096});
        assert_eq!(
            line,
            json!({"type": "USER_SCRAM_CREDENTIAL_RECORD", "version": 0, "data": data})
        );
        for (name, value) in
            [("ssl.key.password", json!(null)), ("log.retention.ms", json!("hunter2"))]
        {
            let config = ConfigRecord {
                resource_type: ConfigKind::Broker as i8,
                resource_name: "1".to_owned(),
                name: name.to_owned(),
                value: Some("hunter2".to_owned()),
            };
            assert_eq!(record_json(&config.into(), 0)["data"]["value"], value, "{name}");
        }
    }
}
