//! Asks the brokers and the active controller what their files set for topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::broker_files::{BrokerFile, BrokerFileCache};
use crate::client::leader_search::ELECTION_WAIT;
use crate::client::log_fetcher::LeaderConnection;
use yakt_core::image::Image;
use yakt_core::rules::policy::record_loss::NodeFiles;
use yakt_core::settings::Settings;

/// `settings` has the login at the brokers. A node that does not answer gets the reason in place of its values.
pub(crate) async fn read_node_files(
    controllers: &BootstrapControllers,
    settings: Settings,
    image: &Image,
) -> NodeFiles {
    let mut files = NodeFiles::default();
    let controller_file = async {
        let mut leader = LeaderConnection::find(controllers, ELECTION_WAIT).await?;
        files.controller = leader.id;
        BrokerFile::fetch_from_leader(&mut leader).await
    };
    let cache = BrokerFileCache::new(&Arc::new(settings));
    let (controller_file, broker_files) =
        tokio::join!(controller_file, cache.wait_for_files(image));
    let controller_values =
        controller_file.map(|file| file.topic_defaults()).map_err(|error| format!("{error:#}"));
    files.values = BTreeMap::from_iter(
        broker_files.into_iter().map(|(id, file)| (id, file.map(|file| file.topic_defaults()))),
    );
    // A broker that was registered over HTTP has no file, so the controller's applies, as for protection.
    let brokers_without_file =
        image.brokers().map(|broker| broker.id).filter(|id| image.is_sessionless(*id));
    for node in brokers_without_file.chain([files.controller]) {
        files.values.insert(node, controller_values.clone());
    }
    files
}
