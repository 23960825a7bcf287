//! Tells the Kafka listeners and `yakt doctor` what the files of the brokers set for the automatic creation of topics.

use crate::api::auto_topic_creation::BrokerCreationSettings;
use crate::controller::BoxedFuture;
use crate::http::broker_configs::{BrokerFileCache, BrokerFiles};
use crate::image::Image;
use crate::wire::BrokerSettingsSource;

impl BrokerSettingsSource for BrokerFileCache {
    fn known_settings(&self, image: &Image) -> Option<BrokerCreationSettings> {
        creation_settings(&self.files_so_far(image, |broker| !broker.fenced))
    }

    fn first_answers(&self, image: &Image) -> BoxedFuture<()> {
        Box::pin(self.wait_for_first_attempts(image))
    }
}

/// The settings in those of these files that are known; `None` if none is.
pub(crate) fn creation_settings(files: &BrokerFiles) -> Option<BrokerCreationSettings> {
    let known_files = files.values().filter_map(|file| file.as_deref().ok());
    BrokerCreationSettings::from_files(known_files.map(|file| &file.entries))
}
