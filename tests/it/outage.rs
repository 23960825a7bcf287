//! Elections after a power loss, with a real node and stand-ins that answer the requests for their logs.

mod migrations;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use kafka_protocol::messages::{
    AlterPartitionRequest, AssignReplicasToDirsRequest, ElectLeadersRequest, MetadataRequest,
    alter_partition_request,
};
use testkit::cluster::Environment;
use testkit::http::http_get;
use testkit::outage::{Outage, PARTITIONS_PER_TOPIC};
use yakt_core::base::ids::{BrokerId, Uuid};

/// An election that is wrongly allowed follows its last condition within this time.
const ELECTION_TIME: Duration = Duration::from_millis(700);

fn environment() -> Environment {
    Environment::new(Path::new(crate::binary::YAKT), Path::new("")).unwrap()
}

/// Starts broker 3 with a new disk. Like a stock broker, it reports the directory of the replicas that it creates.
async fn start_last_leader_with_new_disk(outage: &mut Outage<'_>) {
    outage.brokers[2].directory = Uuid::from_u128(7_777);
    outage.start_broker(3).await.unwrap();
    report_directory(outage, 3).await;
}

async fn report_directory(outage: &mut Outage<'_>, id: i32) {
    let mut client = outage.cluster.connect().await.unwrap();
    let metadata = client.call_api(&MetadataRequest::default().with_topics(None)).await.unwrap();
    let partitions =
        (0..PARTITIONS_PER_TOPIC).map(|index| PartitionData::default().with_partition_index(index));
    let topic = TopicData::default()
        .with_topic_id(metadata.topics[0].topic_id)
        .with_partitions(partitions.collect());
    let broker = &outage.brokers[id as usize - 1];
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(id))
        .with_broker_epoch(broker.epoch)
        .with_directories(vec![
            DirectoryData::default().with_id(broker.directory).with_topics(vec![topic]),
        ]);
    assert_eq!(client.call_api(&request).await.unwrap().error_code, 0);
}

async fn assert_stays_offline(outage: &Outage<'_>) {
    tokio::time::sleep(ELECTION_TIME).await;
    assert_eq!(outage.first_leader().await.unwrap(), None);
}

async fn request_unclean_elections(outage: &mut Outage<'_>) {
    let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
    let mut client = outage.cluster.connect().await.unwrap();
    assert_eq!(client.call_api(&request).await.unwrap().error_code, 0);
}

/// `YAKT_OUTAGE_TOPICS` sets the number of topics. More than 50 need several requests to each broker. A debug build needs a whole
/// core to compare so many within the time limit of an election, so `scripts/test` runs that size alone.
#[tokio::test]
async fn best_log_is_elected_after_a_power_loss() {
    let topics = std::env::var("YAKT_OUTAGE_TOPICS").map_or(2, |text| text.parse().unwrap());
    let env = environment();
    let mut outage = Outage::begin(&env, topics, "").await.unwrap();
    let time = outage.recover().await.unwrap();
    assert_eq!(outage.best_log_share().await.unwrap(), 1.0);
    println!("{} partitions in {time:?}", topics * PARTITIONS_PER_TOPIC);
}

#[tokio::test]
async fn logs_are_compared_in_smaller_requests_under_a_quota() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, "").await.unwrap();
    outage.brokers[1].fetched_partitions_max.store(60, Ordering::Relaxed);
    outage.recover().await.unwrap();
    assert_eq!(outage.best_log_share().await.unwrap(), 1.0);
}

#[tokio::test]
async fn new_disk_is_not_elected_after_a_restart_of_the_controller() {
    for (properties, leader) in [("", Some(2)), ("yakt.moves.sizes=false\n", None)] {
        let env = environment();
        let mut outage = Outage::begin(&env, 1, properties).await.unwrap();
        start_last_leader_with_new_disk(&mut outage).await;
        outage.restart_controller().await.unwrap();
        for (id, offset) in [(1, 90), (2, 100)] {
            outage.brokers[id as usize - 1].set_log(0, offset);
            outage.start_broker(id).await.unwrap();
        }
        match leader {
            Some(leader) => assert_eq!(outage.wait_for_leaders().await.unwrap(), leader),
            None => assert_stays_offline(&outage).await,
        }
    }
}

#[tokio::test]
async fn one_key_restores_the_election_of_kafka() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, "yakt.log.comparison.enable=false\n").await.unwrap();
    start_last_leader_with_new_disk(&mut outage).await;
    outage.brokers[0].set_log(0, 100);
    outage.start_broker(1).await.unwrap();
    assert_eq!(outage.wait_for_leaders().await.unwrap(), 3);
}

#[tokio::test]
async fn answer_of_another_broker_decides_nothing() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, "").await.unwrap();
    // Broker 3 would win with the log of broker 2, since it is the last leader.
    outage.brokers[1].set_log(1, 100);
    outage.brokers[2].port = outage.brokers[1].port;
    for id in 1..=3 {
        outage.start_broker(id).await.unwrap();
    }
    assert_stays_offline(&outage).await;
}

#[tokio::test]
async fn requested_unclean_election_takes_the_best_running_replica() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, "").await.unwrap();
    for (id, epoch, offset) in [(1, 0, 100), (2, 1, 130)] {
        outage.brokers[id as usize - 1].set_log(epoch, offset);
        outage.start_broker(id).await.unwrap();
    }
    request_unclean_elections(&mut outage).await;
    assert_eq!(outage.first_leader().await.unwrap(), Some(2));
}

#[tokio::test]
async fn lists_show_an_unclean_election_after_the_leader_has_recovered() {
    let env = environment();
    let mut outage = Outage::begin(&env, 1, "").await.unwrap();
    outage.brokers[1].set_log(1, 130);
    outage.start_broker(2).await.unwrap();
    request_unclean_elections(&mut outage).await;
    let address = outage.cluster.nodes[0].http_address().await.unwrap();
    let get = async |path: &str| http_get(&address, path).await.unwrap().json();
    let state = get("/v1/topics/t0").await["partitions"][0].clone();
    let epoch = |name: &str| state[name].as_i64().unwrap() as i32;
    let mut client = outage.cluster.connect().await.unwrap();
    let metadata = client.call_api(&MetadataRequest::default().with_topics(None)).await.unwrap();
    let member = alter_partition_request::BrokerState::default()
        .with_broker_id(BrokerId(2))
        .with_broker_epoch(outage.brokers[1].epoch);
    let partition = alter_partition_request::PartitionData::default()
        .with_leader_epoch(epoch("leader_epoch"))
        .with_partition_epoch(epoch("partition_epoch"))
        .with_new_isr_with_epochs(vec![member]);
    let topic = alter_partition_request::TopicData::default()
        .with_topic_id(metadata.topics[0].topic_id)
        .with_partitions(vec![partition]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(2))
        .with_broker_epoch(outage.brokers[1].epoch)
        .with_topics(vec![topic]);
    assert_eq!(client.call_api(&request).await.unwrap().topics[0].partitions[0].error_code, 0);
    assert_eq!(get("/v1/topics/t0").await["partitions"][0]["recovering"], false);
    let is_reported = async {
        while !get("/v1/health").await.to_string().contains("unclean_elections") {
            tokio::time::sleep(ELECTION_TIME).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), is_reported).await.unwrap();
    let list = get("/v1/partitions?state=unclean_election").await;
    assert_eq!(list["total"], PARTITIONS_PER_TOPIC);
    let list = get("/v1/topics?state=unclean_election").await;
    assert_eq!(list["topics"][0]["states"]["unclean_election"], PARTITIONS_PER_TOPIC);
}
