//! Keeps the image at a requested offset until it is hashed. Nodes publish their images at different offsets, so the state
//! machine offers the image after each batch.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::image::Image;

/// The requested offset while there is no request.
const NO_REQUEST: Offset = Offset::MAX;

/// Holds one image at most. Clones share one state.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImageCapture(Arc<ImageCaptureInner>);

#[derive(Debug)]
struct ImageCaptureInner {
    requested_offset: AtomicI64,
    /// The end offset of the newest image that was offered.
    applied_offset: AtomicI64,
    image: Mutex<Option<Image>>,
}

impl Default for ImageCaptureInner {
    fn default() -> Self {
        Self {
            requested_offset: NO_REQUEST.into(),
            applied_offset: 0.into(),
            image: Mutex::default(),
        }
    }
}

impl ImageCapture {
    /// Asks for the first image that ends at or after this offset. Does nothing if this node is beyond it.
    pub(crate) fn request(&self, offset: Offset) {
        if self.0.applied_offset.load(Ordering::Relaxed) <= offset {
            self.0.requested_offset.store(offset, Ordering::Relaxed);
        }
    }

    /// Keeps this committed image if it is the requested one. An image inside a transaction is never kept, because no snapshot
    /// can hold it.
    pub(crate) fn offer(&self, image: &Image) {
        self.0.applied_offset.fetch_max(image.end_offset(), Ordering::Relaxed);
        let is_requested = image.end_offset() >= self.0.requested_offset.load(Ordering::Relaxed);
        if is_requested && image.open_transaction().is_none() {
            self.0.requested_offset.store(NO_REQUEST, Ordering::Relaxed);
            *lock(&self.0.image) = Some(image.clone());
        }
    }

    /// The kept image, once.
    pub(crate) fn take(&self) -> Option<Image> {
        lock(&self.0.image).take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::{BeginTransactionRecord, EndTransactionRecord, NoOpRecord, Record};

    #[test]
    fn first_image_at_the_offset_outside_a_transaction_is_kept() {
        let (capture, mut image) = (ImageCapture::default(), Image::default());
        let mut apply = |batches: &[Record]| {
            for record in batches.chunks(1) {
                image.apply_records(image.end_offset(), 1, 0, record, &[]).unwrap();
                capture.offer(&image);
            }
            capture.take().map(|image| image.end_offset())
        };
        let no_op = || Record::from(NoOpRecord {});
        capture.request(2);
        assert_eq!(apply(&[no_op()]), None);
        assert_eq!(apply(&[no_op(), no_op()]), Some(2));
        capture.request(2);
        assert_eq!(apply(&[no_op()]), None);
        capture.request(5);
        let (begin, end) = (BeginTransactionRecord::default(), EndTransactionRecord::default());
        assert_eq!(apply(&[begin.into(), no_op(), end.into(), no_op()]), Some(7));
    }
}
