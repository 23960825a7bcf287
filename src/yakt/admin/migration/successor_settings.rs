//! Asks Apache's new controllers for the keys of their files that `yakt hand-back` depends on. The transfer is final, and
//! nothing that a controller registers shows these keys.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeConfigsRequest};

use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::kafka_client::KafkaClient;
use yakt_core::api::yakt_only::NewController;
use yakt_core::base::ids::ConfigKind;
use yakt_core::rules::configs::ConfigSource;
use yakt_core::settings::listener_security::controllers_log_in_by_scram;

const AUTHORIZER: &str = "authorizer.class.name";
const KEYS: [&str; 4] = [
    AUTHORIZER,
    "controller.listener.names",
    "listener.security.protocol.map",
    "sasl.mechanism.controller.protocol",
];
/// Kafka 3.9 and all later releases have these versions.
const DESCRIBE_CONFIGS_VERSION: i16 = 4;
const DESCRIBE_ACLS_VERSION: i16 = 3;

/// What in the files of these controllers prevents the transfer. A file that cannot be read does, if it matters.
pub(crate) async fn successor_obstacles(
    controllers: &BootstrapControllers,
    successors: &[NewController],
) -> Result<Vec<String>> {
    let (has_authorizer, is_quorum) = (has_authorizer(controllers).await?, successors.len() > 1);
    let mut obstacles = Vec::new();
    if !has_authorizer && !is_quorum {
        return Ok(obstacles);
    }
    // The leader names the obstacle of a controller without an address.
    for successor in successors.iter().filter(|it| !it.host.is_empty()) {
        let reasons = match read_file_keys(controllers, successor).await {
            Ok(file) => obstacles_in_file(&file, has_authorizer, is_quorum),
            Err(error) => vec![format!("does not show its configuration: {error:#}")],
        };
        obstacles.extend(reasons.iter().map(|it| format!("controller {} {it}", successor.id)));
    }
    Ok(obstacles)
}

/// Each obstacle is the rest of a sentence that begins with the controller's name.
fn obstacles_in_file(
    file: &BTreeMap<String, String>,
    has_authorizer: bool,
    is_quorum: bool,
) -> Vec<String> {
    let opens_cluster = (has_authorizer && !file.contains_key(AUTHORIZER)).then(|| {
        format!(
            "lacks {AUTHORIZER}, so every user could do everything: give it the authorizer and the super.users of \
             this cluster, or an empty value if that is intended, and restart it"
        )
    });
    let cannot_elect = (is_quorum && controllers_log_in_by_scram(file)).then(|| {
        "logs in to other controllers with SCRAM, so they could not elect a leader after all have stopped \
         (KAFKA-15513): see \"Migrate back with SCRAM\" in docs/migrate.md"
            .to_owned()
    });
    opens_cluster.into_iter().chain(cannot_elect).collect()
}

/// Whether the present controllers have one. It closes a cluster also without any ACL.
async fn has_authorizer(controllers: &BootstrapControllers) -> Result<bool> {
    let (any, no_principal) = (1, "None:none");
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(any)
        .with_pattern_type_filter(any)
        .with_operation(any)
        .with_permission_type(any)
        .with_principal_filter(Some(no_principal.into()));
    let response = controllers
        .send_to_any_controller(async |client| client.send(DESCRIBE_ACLS_VERSION, &request).await);
    Ok(response.await?.error_code != ResponseError::SecurityDisabled.code())
}

/// Those of [`KEYS`] that the file of this controller has.
async fn read_file_keys(
    controllers: &BootstrapControllers,
    successor: &NewController,
) -> Result<BTreeMap<String, String>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(ConfigKind::Broker as i8)
        .with_resource_name(successor.id.to_string().into())
        .with_configuration_keys(Some(KEYS.map(Into::into).into()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let address = (successor.host.clone(), successor.port);
    let mut client = KafkaClient::connect(&controllers.security, &address).await?;
    let response = client.send(DESCRIBE_CONFIGS_VERSION, &request).await?;
    let result = response.results.into_iter().next().context("its response is empty")?;
    match ResponseError::try_from_code(result.error_code) {
        None => {}
        Some(ResponseError::ClusterAuthorizationFailed) => bail!(
            "the user of this command needs DescribeConfigs on the cluster there. Check the super.users of that controller"
        ),
        Some(error) => bail!("it returned {error:?}"),
    }
    let configs = result.configs.into_iter();
    let given = configs.filter(|it| it.config_source != ConfigSource::Default as i8);
    Ok(given.map(|it| (it.name.to_string(), it.value.unwrap_or_default().to_string())).collect())
}
