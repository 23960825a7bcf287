//! Publishes the state for the other modules. The state machine sets the committed image, `leader_barrier.rs`
//! the leader and the voters, the snapshot store the snapshots, and `leadership/driver.rs` the quorum contact.

use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

/// Clones share one value.
#[derive(Clone, Debug)]
pub(super) struct Publisher(Arc<PublisherInner>);

#[derive(Debug)]
struct PublisherInner {
    sender: watch::Sender<Arc<PublishedState>>,
    /// The committed image during an open metadata transaction. Readers must not see it, but a new leader
    /// needs it to abort the transaction.
    transaction_image: Mutex<Option<Image>>,
}

impl Publisher {
    pub(super) fn new(initial_state: PublishedState) -> Self {
        Self(Arc::new(PublisherInner {
            sender: watch::Sender::new(Arc::new(initial_state)),
            transaction_image: Mutex::default(),
        }))
    }

    /// Applies an edit. Readers see all of it or nothing.
    pub(super) fn edit_state(&self, edit: impl FnOnce(&mut PublishedState)) {
        self.0.sender.send_modify(|published_state| {
            let mut next_state = PublishedState::clone(published_state);
            edit(&mut next_state);
            next_state.show_transferred_leader();
            *published_state = Arc::new(next_state);
        });
    }

    /// Publishes the committed state. Brokers get every batch, but readers of the image see a transaction
    /// only after its end (`MetadataBatchLoader`, 4.3.1).
    pub(super) fn publish_commit(&self, image: &Image, log: &MetadataLog) {
        let transaction_image = image.open_transaction().map(|_| image.clone());
        *lock(&self.0.transaction_image) = transaction_image;
        self.edit_state(|published_state| {
            published_state.image.clone_from(image.visible());
            published_state.log.clone_from(log);
        });
    }

    /// The committed image for decisions.
    pub(super) fn committed_image(&self) -> Image {
        let transaction_image = lock(&self.0.transaction_image).clone();
        transaction_image.unwrap_or_else(|| self.current_state().image.clone())
    }

    pub(super) fn current_state(&self) -> Arc<PublishedState> {
        Arc::clone(&self.0.sender.borrow())
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<PublishedState>> {
        self.0.sender.subscribe()
    }
}
