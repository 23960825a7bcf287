//! A file system that forgets what was not synced, for `scripts/suites/crash`: `lossy DIRECTORY` mounts an
//! empty one and reads one command per line. It responds with `done` or with an error.
//!
//! * `cut SEED`: a power loss; the seed determines which unsynced changes are lost.
//! * `restart`: mounts the remaining data at the same path.
//!
//! It exits when its input ends. [`disk`] is the model of what is kept, [`mount`] serves it by FUSE.

mod disk;
mod mount;

use std::io::stdin;
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use rand::SeedableRng;
use rand::rngs::SmallRng;

use disk::Disk;
use mount::{Mounted, lock};

fn main() -> ExitCode {
    let Some(directory) = std::env::args_os().nth(1) else {
        eprintln!("usage: lossy DIRECTORY");
        return ExitCode::FAILURE;
    };
    let directory = Path::new(&directory);
    let disk = Arc::<Mutex<Disk>>::default();
    let mut mounted = match Mounted::new(&disk, directory) {
        Ok(mounted) => Some(mounted),
        Err(error) => {
            println!("cannot mount on {}: {error}", directory.display());
            return ExitCode::FAILURE;
        }
    };
    println!("done");
    for command in stdin().lines().map_while(Result::ok) {
        match command.split_once(' ') {
            Some(("cut", seed)) => {
                let seed = seed.parse().unwrap_or_default();
                lock(&disk).cut_power(&mut SmallRng::seed_from_u64(seed));
            }
            None if command == "restart" => {
                // What the kernel still remembers goes with the mount.
                drop(mounted.take());
                lock(&disk).power_on();
                match Mounted::new(&disk, directory) {
                    Ok(again) => mounted = Some(again),
                    Err(error) => {
                        println!("cannot mount on {}: {error}", directory.display());
                        continue;
                    }
                }
            }
            _ => {
                println!("no such order: {command}");
                continue;
            }
        }
        println!("done");
    }
    ExitCode::SUCCESS
}
