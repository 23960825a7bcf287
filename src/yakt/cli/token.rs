//! `yakt token`: prints the operator's token, also where there is no shell to read its file.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;

use super::{load_offline_settings, print_line};
use crate::security::operator_token::OperatorToken;

#[derive(Debug, Args)]
pub(super) struct TokenArgs {
    /// The properties file of the node, or the metadata directory of a node or an observer; by default the working
    /// directory if a node runs in it, as in the container image, or else the node that the environment variables configure.
    #[arg(value_name = "FILE|DIR")]
    at: Option<PathBuf>,
    /// The properties file.
    #[arg(short, long, value_name = "FILE", conflicts_with = "at")]
    config: Option<PathBuf>,
}

pub(super) fn run_token(args: &TokenArgs) -> Result<()> {
    let directory = match args.at.as_deref().or(args.config.as_deref()) {
        Some(path) if path.is_dir() => path.to_owned(),
        None if OperatorToken::read(Path::new(".")).is_ok() => PathBuf::from("."),
        file => load_offline_settings(file)?.metadata_log_dir,
    };
    let token = OperatorToken::read(&directory).context(
        "only the user of a running node with an HTTP listener can read its token. Name its properties file or its \
         metadata directory",
    )?;
    print_line(token.secret_text())
}
