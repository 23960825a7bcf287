//! Shell completions and manual pages, which packages install.

use std::io;
use std::path::Path;

use anyhow::Context;
use clap_complete::Shell;

use super::parse_arguments::command_line_parser;

/// The completion script for this shell.
pub(super) fn completion_script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command_line_parser(), "yakt", &mut script);
    String::from_utf8_lossy(&script).trim_end().to_owned()
}

/// Writes the manual pages, `yakt.1` and one for each command, into this folder.
pub(super) fn write_man_pages(folder: &Path) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        std::fs::create_dir_all(folder)?;
        clap_mangen::generate_to(command_line_parser(), folder)
    };
    write().with_context(|| format!("cannot write into {}", folder.display()))
}
