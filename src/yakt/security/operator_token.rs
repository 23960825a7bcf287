//! The operator's token, which gives full access to the HTTP listeners of one node for one run.
//!
//! The node writes it to a private file in its metadata directory. A second file has the address of its first socket.
//! Commands send the token only there, and never to an address from a configuration, where another program could listen.
//! That program could still get the port after the node has stopped, but then the token is no longer valid.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::system::entropy::secure_random_bytes;
use yakt_core::base::files::{read_small_text, temp_path};
use yakt_core::settings::listeners::{HttpListener, parse_http};

const TOKEN_FILE: &str = "http-token";
const ADDRESS_FILE: &str = "http-address";
/// Distinguishes the token from passwords and signed tokens.
const PREFIX: &str = "yakt_token_";
/// A shorter text after the prefix is no token, and no dangerous part of one.
const RANDOM_LENGTH_MIN: usize = 20;

/// A token. It has neither `Debug` nor `Display`, so that it reaches no log.
#[derive(Clone)]
pub(crate) struct OperatorToken(String);

impl OperatorToken {
    pub(crate) fn generate() -> Self {
        Self(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(secure_random_bytes())))
    }

    /// The token of the node or the observer that uses this directory.
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let path = directory.join(TOKEN_FILE);
        let text =
            read_small_text(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let text = text.trim_end();
        ensure!(text.starts_with(PREFIX), "{} has no token", path.display());
        Ok(Self(text.to_owned()))
    }

    /// The token, and the listener that may get it. The address is read last, so it is never older than the token.
    pub(crate) fn read_with_listener(directory: &Path) -> Result<(Self, HttpListener)> {
        let token = Self::read(directory)?;
        let path = directory.join(ADDRESS_FILE);
        let text =
            read_small_text(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let listener = parse_http(text.trim_end()).ok().and_then(|mut listeners| listeners.pop());
        Ok((token, listener.with_context(|| format!("{} has no address", path.display()))?))
    }

    /// Whether a client means this text as the token of some node, also if it has copied it badly.
    pub(crate) fn is_meant_by(text: &str) -> bool {
        text.split_once(PREFIX).is_some_and(|(_, random)| random.len() >= RANDOM_LENGTH_MIN)
    }

    /// Compares in constant time.
    pub(crate) fn matches(&self, text: &str) -> bool {
        verify_slices_are_equal(self.0.as_bytes(), text.trim().as_bytes()).is_ok()
    }

    pub(crate) fn secret_text(&self) -> &str {
        &self.0
    }

    /// Writes the files. `listener` must accept connections already.
    pub(crate) fn publish(&self, directory: &Path, listener: &HttpListener) -> Result<TokenFiles> {
        let files = TokenFiles(directory.to_owned());
        for (name, text) in [(ADDRESS_FILE, &listener.to_string()), (TOKEN_FILE, &self.0)] {
            let path = directory.join(name);
            write_private_line(&path, text)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(files)
    }
}

/// Removes the files of a token from this directory when it is dropped.
pub(crate) struct TokenFiles(PathBuf);

impl Drop for TokenFiles {
    fn drop(&mut self) {
        // A token that stays behind is not valid.
        for name in [TOKEN_FILE, ADDRESS_FILE] {
            fs::remove_file(self.0.join(name)).ok();
        }
    }
}

/// Replaces a file in one step. It is always a new one, so no earlier mode, owner or link applies to it.
fn write_private_line(path: &Path, text: &str) -> io::Result<()> {
    let temp = temp_path(path);
    fs::remove_file(&temp).ok();
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temp)?;
    writeln!(file, "{text}")?;
    fs::rename(&temp, path)
}
