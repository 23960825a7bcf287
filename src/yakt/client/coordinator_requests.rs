//! Makes a broker create an internal topic, as the first client that looks for a coordinator there does.
//!
//! The request has a key of its own, so the controller's principal needs a permission for that one name, and for no
//! client's group.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    DescribeGroupsRequest, DescribeTransactionsRequest, FindCoordinatorRequest, GroupId,
    TransactionalId,
};
use tokio::time::timeout;

use super::broker_client::BrokerConnector;
use super::broker_requests::send_checked;
use super::kafka_client::KafkaClient;
use yakt_core::api::internal_topics::InternalTopic;
use yakt_core::api::message_schemas::{
    COORDINATOR_RESPONSE, GROUPS_RESPONSE, TRANSACTIONS_RESPONSE,
};
use yakt_core::image::BrokerRegistration;

/// The group and the transactional id that a controller asks for. Neither is created.
pub(crate) const KEY: &str = "yakt";
/// A share partition has a group, a topic id and an index.
const SHARE_KEY: &str = "yakt:AAAAAAAAAAAAAAAAAAAAAA:0";
/// The time for the connection to a broker, the login and its response: up to ten round trips.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends FindCoordinator to this broker, which creates the topic after its response.
pub(crate) async fn request_internal_topic(
    connector: &BrokerConnector,
    broker: &BrokerRegistration,
    topic: InternalTopic,
) -> Result<()> {
    let (version, key) =
        if topic == InternalTopic::ShareGroups { (6, SHARE_KEY) } else { (4, KEY) };
    let request = FindCoordinatorRequest::default()
        .with_key_type(topic as i8)
        .with_coordinator_keys(vec![key.into()]);
    let exchange = async {
        let mut client = connect(connector, broker).await?;
        let response = send_checked(&mut client, &COORDINATOR_RESPONSE, version, &request).await?;
        let code = response.coordinators.first().context("its response is empty")?.error_code;
        check_permission(code)?;
        match ResponseError::try_from_code(code) {
            None | Some(ResponseError::CoordinatorNotAvailable) => Ok(()),
            Some(error) => bail!("FindCoordinator failed: {error}"),
        }
    };
    timeout(RESPONSE_TIMEOUT, exchange).await.context("it did not respond in time")?
}

/// Checks that [`request_internal_topic`] would work for groups or for transactions. The requests need the same permission, and
/// create nothing.
pub(crate) async fn check_request_is_allowed(
    connector: &BrokerConnector,
    broker: &BrokerRegistration,
    topic: InternalTopic,
) -> Result<()> {
    let exchange = async {
        let client = &mut connect(connector, broker).await?;
        let code = if topic == InternalTopic::Groups {
            let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(KEY.into())]);
            let response = send_checked(client, &GROUPS_RESPONSE, 5, &request).await?;
            response.groups.first().map(|group| group.error_code)
        } else {
            let request = DescribeTransactionsRequest::default()
                .with_transactional_ids(vec![TransactionalId(KEY.into())]);
            let response = send_checked(client, &TRANSACTIONS_RESPONSE, 0, &request).await?;
            response.transaction_states.first().map(|state| state.error_code)
        };
        check_permission(code.context("its response is empty")?)
    };
    timeout(RESPONSE_TIMEOUT, exchange).await.context("it did not respond in time")?
}

async fn connect(connector: &BrokerConnector, broker: &BrokerRegistration) -> Result<KafkaClient> {
    connector.connect(broker, &connector.security_with_public_error().await?).await
}

fn check_permission(error_code: i16) -> Result<()> {
    let permission = match ResponseError::try_from_code(error_code) {
        Some(ResponseError::GroupAuthorizationFailed) => format!("Describe on the group {KEY}"),
        Some(ResponseError::TransactionalIdAuthorizationFailed) => {
            format!("Describe on the transactional id {KEY}")
        }
        Some(ResponseError::ClusterAuthorizationFailed) => {
            "ClusterAction on the cluster".to_owned()
        }
        _ => return Ok(()),
    };
    bail!(
        "the user of the controller's login, or User:ANONYMOUS without a login, needs {permission}"
    )
}
