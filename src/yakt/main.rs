//! `yakt`: see README.md.

use std::process::ExitCode;

/// The C library's allocator would cost a busy leader a fifth of its time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    yakt::internals::cli::main()
}
