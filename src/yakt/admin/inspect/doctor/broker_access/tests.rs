//! The findings for stand-ins of brokers.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{
    ApiKey, DescribeClusterResponse, DescribeConfigsResponse, FetchResponse, ListOffsetsResponse,
    ResponseHeader, TopicName,
};
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::admin::inspect::Severity;
use crate::security::ConnectionSecurity;
use yakt_core::records::{BrokerEndpoint, ClientQuotaRecord, EntityData, RegisterBrokerRecord};
use yakt_core::rules::test_cluster::{CLUSTER_ID, TestCluster, topic_id};

const DENIED: i16 = 29;

/// The answers of a broker that has the topic `a`.
#[derive(Clone, Copy)]
struct StandIn {
    cluster_id: &'static str,
    configs_code: i16,
    offsets_code: i16,
    fetch_code: i16,
}

const HEALTHY: StandIn =
    StandIn { cluster_id: CLUSTER_ID, configs_code: 0, offsets_code: 0, fetch_code: 1 };

impl StandIn {
    async fn serve(self, listener: &TcpListener) -> std::io::Result<()> {
        let (mut stream, _) = listener.accept().await?;
        loop {
            let mut request = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut request).await?;
            let [key, version] =
                [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
            let response =
                self.response(ApiKey::try_from(key).unwrap(), version, (&request[4..]).get_i32());
            let mut frame = BytesMut::new();
            frame.put_u32(response.len() as u32);
            frame.put(response);
            stream.write_all(&frame).await?;
        }
    }

    fn response(self, key: ApiKey, version: i16, correlation_id: i32) -> Bytes {
        let mut bytes = BytesMut::new();
        ResponseHeader::default()
            .with_correlation_id(correlation_id)
            .encode(&mut bytes, 1)
            .unwrap();
        match key {
            ApiKey::DescribeCluster => DescribeClusterResponse::default()
                .with_cluster_id(self.cluster_id.into())
                .encode(&mut bytes, version),
            ApiKey::DescribeConfigs => {
                let roles =
                    DescribeConfigsResourceResult::default().with_value(Some("broker".into()));
                let result = DescribeConfigsResult::default()
                    .with_error_code(self.configs_code)
                    .with_configs(vec![roles]);
                DescribeConfigsResponse::default()
                    .with_results(vec![result])
                    .encode(&mut bytes, version)
            }
            ApiKey::ListOffsets => {
                let partition =
                    ListOffsetsPartitionResponse::default().with_error_code(self.offsets_code);
                let topic = ListOffsetsTopicResponse::default()
                    .with_name(TopicName("a".into()))
                    .with_partitions(vec![partition]);
                ListOffsetsResponse::default().with_topics(vec![topic]).encode(&mut bytes, version)
            }
            ApiKey::Fetch => {
                let partition = PartitionData::default().with_error_code(self.fetch_code);
                let topic = FetchableTopicResponse::default()
                    .with_topic_id(topic_id("a"))
                    .with_partitions(vec![partition]);
                FetchResponse::default().with_responses(vec![topic]).encode(&mut bytes, version)
            }
            _ => panic!("{key:?} is not expected"),
        }
        .unwrap();
        bytes.freeze()
    }
}

/// Brokers 1 to `count`, all with the address of this listener.
fn cluster_at(listener: &TcpListener, count: i32, security_protocol: i16) -> TestCluster {
    let mut cluster = TestCluster::new();
    let port = listener.local_addr().unwrap().port();
    cluster.write_records((1..=count).map(|id| RegisterBrokerRecord {
        broker_id: BrokerId(id),
        end_points: vec![BrokerEndpoint {
            name: "A".into(),
            host: "127.0.0.1".into(),
            port,
            security_protocol,
        }],
        fenced: false,
        ..RegisterBrokerRecord::default()
    }));
    cluster
}

fn lines(findings: Findings) -> Vec<(Severity, String)> {
    findings.0.into_iter().map(|finding| (finding.severity, finding.text)).collect()
}

async fn probe_cluster(cluster: &TestCluster, time_limit: Duration) -> Vec<(Severity, String)> {
    let connector = BrokerConnector::from_settings(&Arc::default()).unwrap();
    let security = ConnectionSecurity::none();
    let probe = BrokerProbe {
        connector: &connector,
        security: &security,
        cluster_id: CLUSTER_ID,
        image: &cluster.image,
    };
    let mut findings = Findings::default();
    probe_brokers(&mut findings, &probe, time_limit).await;
    lines(findings)
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

#[tokio::test]
async fn low_consumer_quota_is_named_until_the_remedy_is_applied() {
    let mut cluster = TestCluster::new().with_brokers(1).with_topic("a", &[&[1][..]; 400]);
    let steps = [
        (&[("user", Some("tenant"))][..], 1.0, false),
        (&[("user", None)], 1024.0, true),
        (&[("user", Some("ANONYMOUS")), ("client-id", Some("yakt"))], 20_000.0, false),
    ];
    for (parts, value, is_named) in steps {
        let entity = parts.iter().map(|(kind, name)| EntityData {
            entity_type: (*kind).to_owned(),
            entity_name: name.map(str::to_owned),
        });
        let key = "consumer_byte_rate".to_owned();
        cluster.write_records([ClientQuotaRecord {
            entity: entity.collect(),
            key,
            value,
            remove: false,
        }]);
        let connector = BrokerConnector::from_settings(&Arc::default()).unwrap();
        let (security, image) = (&ConnectionSecurity::none(), &cluster.image);
        let mut findings = Findings::default();
        check_quota(
            &mut findings,
            &BrokerProbe { connector: &connector, security, cluster_id: CLUSTER_ID, image },
        );
        let text =
            "consumer_byte_rate=1024 is too low to ask a broker for 400 logs. Set at least 20000";
        let matches: Vec<_> = lines(findings).iter().map(|it| it.1.contains(text)).collect();
        assert_eq!(matches, vec![true; usize::from(is_named)], "{parts:?}");
    }
}

#[tokio::test]
async fn each_answer_of_a_broker_has_its_finding() {
    let cluster_denial = ResponseError::ClusterAuthorizationFailed.code();
    let cases = [
        (
            HEALTHY,
            Severity::Passed,
            "this node can ask 1 running broker; Read is checked for 1 of 1 topic",
        ),
        (
            StandIn { cluster_id: "other", ..HEALTHY },
            Severity::Warning,
            "a node of cluster other answers at ADDRESS. Correct its advertised",
        ),
        (
            StandIn { configs_code: ResponseError::InvalidRequest.code(), ..HEALTHY },
            Severity::Warning,
            "another broker answers at ADDRESS. Correct its advertised",
        ),
        (
            StandIn { configs_code: cluster_denial, ..HEALTHY },
            Severity::Warning,
            "broker 1 cannot be asked for its logs: it denies DescribeConfigs. Grant",
        ),
        (
            StandIn { fetch_code: DENIED, ..HEALTHY },
            Severity::Warning,
            "it denies Read on the topic a. Grant",
        ),
        (
            StandIn { offsets_code: DENIED, ..HEALTHY },
            Severity::Warning,
            "it denies Describe on the topic a. Grant",
        ),
        (
            StandIn { fetch_code: ResponseError::UnknownTopicId.code(), ..HEALTHY },
            Severity::Warning,
            "it responds with UnknownTopicId for its replicas",
        ),
    ];
    for (stand_in, severity, text) in cases {
        let listener = listen().await;
        let cluster = cluster_at(&listener, 1, 0).with_topic("a", &[&[1], &[1]]);
        let (found, _) =
            tokio::join!(probe_cluster(&cluster, ALL_PROBES_TIMEOUT), stand_in.serve(&listener));
        let text = text.replace("ADDRESS", &listener.local_addr().unwrap().to_string());
        assert!(
            matches!(&found[..], [line] if line.0 == severity && line.1.contains(&text)),
            "{found:?}"
        );
    }
}

#[tokio::test]
async fn many_brokers_with_one_failure_get_few_findings() {
    let found = probe_cluster(&cluster_at(&listen().await, 5, 1), ALL_PROBES_TIMEOUT).await;
    assert_eq!(found.len(), DETAILED_BROKERS_MAX + 1);
    assert!(
        found[2]
            .1
            .starts_with("broker 3 cannot be asked for its logs: it has no PLAINTEXT listener"),
        "{found:?}"
    );
    assert_eq!(found[3], (Severity::Warning, "the same applies to brokers 4, 5".to_owned()));
}

#[tokio::test]
async fn brokers_without_an_answer_do_not_pass() {
    let silent_listener = listen().await;
    let cluster = cluster_at(&silent_listener, 2, 0);
    let text = "the check of brokers 1, 2 did not end within 1 seconds";
    assert_eq!(
        probe_cluster(&cluster, Duration::from_secs(1)).await,
        [(Severity::Warning, text.to_owned())]
    );
    let text = "the access to the brokers is not checked, because no broker runs. Repeat this when they do";
    let cluster = cluster.with_fenced_brokers(&[1, 2]);
    assert_eq!(
        probe_cluster(&cluster, ALL_PROBES_TIMEOUT).await,
        [(Severity::Warning, text.to_owned())]
    );
}

#[tokio::test]
async fn settings_are_checked_without_a_running_cluster() {
    let without_queries = Settings { yakt_moves_sizes: false, ..Settings::default() };
    let missing_file =
        Settings { yakt_moves_client_config: Some("missing".into()), ..Settings::default() };
    let cases = [
        (
            Settings { compares_logs: false, ..without_queries.clone() },
            Severity::Passed,
            "yakt.log.comparison.enable=false turns it off",
        ),
        (without_queries, Severity::Warning, "because yakt.moves.sizes is false"),
        (missing_file, Severity::Warning, "yakt.moves.client.config: cannot read missing"),
        (Settings::default(), Severity::Warning, "not checked, because no controller answers"),
    ];
    for (settings, severity, text) in cases {
        let mut findings = Findings::default();
        let cluster = super::super::read_metadata(&ConnectionSecurity::none(), &[]).await;
        check_brokers(&mut findings, &settings, Some(&cluster)).await;
        let found = lines(findings);
        assert!(
            matches!(&found[..], [line] if line.0 == severity && line.1.contains(text)),
            "{found:?}"
        );
    }
}
