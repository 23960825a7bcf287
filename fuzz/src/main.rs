//! libFuzzer over one of the targets of `tests/it/hostile/`: `YAKT_FUZZ_TARGET` names it, and
//! `YAKT_FUZZ_CORPUS` the folder that its seeds are written to first. `scripts/suites/fuzz` sets both.

#![no_main]

#[path = "../../tests/it/hostile"]
mod hostile {
    pub(crate) mod corpus;
    pub(crate) mod targets;
}

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use libfuzzer_sys::fuzz_target;

use hostile::corpus;
use hostile::targets::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("YAKT_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target.unwrap_or_else(|| panic!("YAKT_FUZZ_TARGET: no target is called {name:?}"))
});

fuzz_target!(init: write_seeds(), |bytes: &[u8]| TARGET.run_input(bytes));

fn write_seeds() {
    let Ok(folder) = env::var("YAKT_FUZZ_CORPUS") else {
        return;
    };
    for (number, seed) in corpus::target_seeds(TARGET.name).iter().enumerate() {
        let file = Path::new(&folder).join(format!("seed-{number}"));
        fs::write(&file, seed).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}
