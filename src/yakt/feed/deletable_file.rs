//! An open file that may be deleted while it is read.
//!
//! The last `close` of a deleted file frees its blocks, which takes some 100 ms for the snapshot of a million
//! partitions. The last reference can be dropped on a thread that serves requests, so another thread closes the file.

use std::fs::File;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::thread::{self, JoinHandle};

/// A smaller file is closed on the thread that drops it.
const BACKGROUND_CLOSE_BYTES_MIN: u64 = 1024 * 1024;

/// A file whose drop does not block. It is `None` only during the drop.
#[derive(Debug)]
pub(crate) struct DeletableFile(Option<File>);

impl DeletableFile {
    /// Closes the file, and returns the thread that does so, if any.
    fn close(&mut self) -> Option<JoinHandle<()>> {
        let file = self.0.take()?;
        let metadata = file.metadata().ok()?;
        if metadata.nlink() > 0 || metadata.len() < BACKGROUND_CLOSE_BYTES_MIN {
            // Only the last close of a large deleted file takes long, because it frees the blocks.
            return None;
        }
        // If no thread can be started, the file is closed here.
        thread::Builder::new().name("close-file".to_owned()).spawn(|| drop(file)).ok()
    }
}

impl From<File> for DeletableFile {
    fn from(file: File) -> Self {
        Self(Some(file))
    }
}

impl Deref for DeletableFile {
    type Target = File;

    fn deref(&self) -> &File {
        self.0.as_ref().expect("only the drop takes the file")
    }
}

impl Drop for DeletableFile {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_deleted_file_is_closed_on_another_thread() {
        let large = BACKGROUND_CLOSE_BYTES_MIN;
        for (bytes, is_deleted, is_closed_elsewhere) in
            [(large, true, true), (large, false, false), (large - 1, true, false)]
        {
            let (file, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
            file.set_len(bytes).unwrap();
            let _path = (!is_deleted).then_some(path);
            let joined = DeletableFile::from(file).close().map(|thread| thread.join().unwrap());
            assert_eq!(joined.is_some(), is_closed_elsewhere, "{bytes} bytes, {is_deleted}");
        }
    }
}
