//! Kafka's APIs by name and number: those that kafka-protocol knows, and newer ones.

use kafka_protocol::messages::ApiKey as Known;

/// Header of requests whose versions are all flexible.
const REQUEST_HEADER: i16 = 2;
/// Header of their responses.
const RESPONSE_HEADER: i16 = 1;

macro_rules! api_keys {
    (known: $($known:ident)*; newer: $($newer:ident = $number:literal)*) => {
        /// One of Kafka's APIs.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the names are Kafka's own")]
        #[repr(i16)]
        pub enum ApiKey {
            $($known = Known::$known as i16,)*
            $($newer = $number,)*
        }

        impl TryFrom<i16> for ApiKey {
            type Error = ();

            fn try_from(key: i16) -> Result<Self, ()> {
                match key {
                    $(key if key == Self::$known as i16 => Ok(Self::$known),)*
                    $($number => Ok(Self::$newer),)*
                    _ => Err(()),
                }
            }
        }
    };
}

api_keys! {
    known:
    Produce Fetch ListOffsets Metadata OffsetCommit OffsetFetch FindCoordinator JoinGroup Heartbeat
    LeaveGroup SyncGroup DescribeGroups ListGroups SaslHandshake ApiVersions CreateTopics DeleteTopics
    DeleteRecords InitProducerId OffsetForLeaderEpoch AddPartitionsToTxn AddOffsetsToTxn EndTxn
    WriteTxnMarkers TxnOffsetCommit DescribeAcls CreateAcls DeleteAcls DescribeConfigs AlterConfigs
    AlterReplicaLogDirs DescribeLogDirs SaslAuthenticate CreatePartitions CreateDelegationToken
    RenewDelegationToken ExpireDelegationToken DescribeDelegationToken DeleteGroups ElectLeaders
    IncrementalAlterConfigs AlterPartitionReassignments ListPartitionReassignments OffsetDelete
    DescribeClientQuotas AlterClientQuotas DescribeUserScramCredentials AlterUserScramCredentials Vote
    BeginQuorumEpoch EndQuorumEpoch DescribeQuorum AlterPartition UpdateFeatures Envelope FetchSnapshot
    DescribeCluster DescribeProducers BrokerRegistration BrokerHeartbeat UnregisterBroker
    DescribeTransactions ListTransactions AllocateProducerIds ConsumerGroupHeartbeat
    ConsumerGroupDescribe ControllerRegistration GetTelemetrySubscriptions PushTelemetry
    AssignReplicasToDirs ListConfigResources DescribeTopicPartitions ShareGroupHeartbeat
    ShareGroupDescribe ShareFetch ShareAcknowledge AddRaftVoter RemoveRaftVoter UpdateRaftVoter
    InitializeShareGroupState ReadShareGroupState WriteShareGroupState DeleteShareGroupState
    ReadShareGroupStateSummary DescribeShareGroupOffsets AlterShareGroupOffsets DeleteShareGroupOffsets;
    newer:
    UnregisterController = 94
}

impl ApiKey {
    /// Version of the request header for this version of the API.
    pub fn request_header_version(self, version: i16) -> i16 {
        self.to_protocol_key()
            .map_or(REQUEST_HEADER, |protocol_key| protocol_key.request_header_version(version))
    }

    /// Version of the response header for this version of the API.
    pub fn response_header_version(self, version: i16) -> i16 {
        self.to_protocol_key()
            .map_or(RESPONSE_HEADER, |protocol_key| protocol_key.response_header_version(version))
    }

    fn to_protocol_key(self) -> Option<Known> {
        Known::try_from(self as i16).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_keys_match_kafka_protocol_crate() {
        for key in -1..200 {
            match (ApiKey::try_from(key), Known::try_from(key)) {
                (Ok(api_key), Ok(protocol_key)) => {
                    assert_eq!(format!("{api_key:?}"), format!("{protocol_key:?}"))
                }
                (Err(()), Err(())) => {}
                (api_key, protocol_key) => {
                    assert_eq!(
                        (key, api_key, protocol_key),
                        (94, Ok(ApiKey::UnregisterController), Err(()))
                    )
                }
            }
        }
        assert_eq!(ApiKey::UnregisterController.request_header_version(0), 2);
        assert_eq!(ApiKey::UnregisterController.response_header_version(0), 1);
        assert_eq!(ApiKey::ApiVersions.response_header_version(5), 0);
    }
}
