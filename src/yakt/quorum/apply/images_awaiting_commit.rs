//! The images of proposals whose entries are not applied yet.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use yakt_core::base::ids::{Epoch, Offset};
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

/// The place of a proposed batch in the log; it rises with each proposal of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProposalPosition {
    pub(crate) epoch: Epoch,
    pub(crate) run_number: u32,
    pub(crate) base_offset: Offset,
}

/// Images that wait for their entries, in the order of the proposals. Clones share one queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProposedImages(Arc<Mutex<VecDeque<ProposedImage>>>);

#[derive(Debug)]
struct ProposedImage {
    proposal_id: u64,
    position: ProposalPosition,
    image: Image,
}

impl ProposedImages {
    /// Stores the image of a proposal.
    pub(crate) fn push(&self, proposal_id: u64, position: ProposalPosition, image: Image) {
        self.with_queue(|queue| queue.push_back(ProposedImage { proposal_id, position, image }));
    }

    /// The image of the batch that was decided at this position, if this node proposed it. Images of earlier
    /// positions are dropped, since their entries cannot follow any more.
    pub(crate) fn take(&self, position: ProposalPosition) -> Option<Image> {
        self.with_queue(|queue| {
            while queue.front().is_some_and(|proposed_image| proposed_image.position < position) {
                queue.pop_front();
            }
            let is_match =
                queue.front().is_some_and(|proposed_image| proposed_image.position == position);
            if is_match {
                queue.pop_front().map(|proposed_image| proposed_image.image)
            } else {
                None
            }
        })
    }

    /// Drops the image of a proposal that failed, or that is not applied through this node.
    pub(crate) fn discard_image(&self, ticket: u64) {
        self.with_queue(|queue| {
            if let Ok(index) =
                queue.binary_search_by_key(&ticket, |proposed_image| proposed_image.proposal_id)
            {
                queue.remove(index);
            }
        });
    }

    fn with_queue<T>(&self, work: impl FnOnce(&mut VecDeque<ProposedImage>) -> T) -> T {
        work(&mut lock(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_is_found_by_proposal_position() {
        let pending_images = ProposedImages::default();
        let position =
            |run_number, base_offset| ProposalPosition { epoch: 4, run_number, base_offset };
        for (ticket, position) in
            [(1, position(1, 0)), (2, position(1, 5)), (3, position(1, 6)), (4, position(2, 5))]
        {
            pending_images.push(ticket, position, Image::default());
        }
        assert!(pending_images.take(position(1, 1)).is_none(), "nobody proposed it");
        pending_images.discard_image(2);
        assert!(pending_images.take(position(1, 5)).is_none(), "it was given up");
        assert!(pending_images.take(position(1, 6)).is_some());
        assert!(pending_images.take(position(2, 5)).is_some());
        assert!(pending_images.take(position(2, 5)).is_none(), "only once");
    }
}
