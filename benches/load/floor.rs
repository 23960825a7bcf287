//! Measures the machine's baseline latency: append and `fdatasync`, both directly and for a request over TCP.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, anyhow};

use crate::stats::Samples;

/// About what one entry of the log has.
const WRITE_BYTES: usize = 200;

/// Appends and syncs so many times, in the directory where the subjects keep their data.
pub(crate) fn measure_disk_sync(directory: &Path, count: usize) -> Result<Samples> {
    let mut log = Log::create(directory, 0)?;
    let mut samples = Samples::default();
    for _ in 0..count {
        let start = Instant::now();
        log.append(&[7; WRITE_BYTES])?;
        samples.push(start.elapsed());
    }
    Ok(samples)
}

/// The least that a write takes whose log is synced beside the sockets: so many requests over TCP, one
/// after the other, to a thread that has another one append and sync, and answers
/// then. With `followers` it also waits for one of so many, who get the entry over TCP, append and sync.
/// Nothing is decided, and nothing encoded.
pub(crate) fn measure_round_trip(
    directory: &Path,
    count: usize,
    followers: usize,
) -> Result<Samples> {
    let (mut client, mut server) = socket_pair()?;
    let mut threads = Vec::new();
    let mut links = Vec::new();
    for follower in 1..=followers {
        let (link, mut follower_stream) = socket_pair()?;
        links.push(link);
        let mut log = Log::create(directory, follower)?;
        threads.push(thread::spawn(move || -> Result<()> {
            let mut entry = [0; WRITE_BYTES];
            for _ in 0..count {
                follower_stream.read_exact(&mut entry)?;
                log.append(&entry)?;
                follower_stream.write_all(&[1])?;
            }
            Ok(())
        }));
    }
    let mut log = Log::create(directory, 0)?;
    let (log_sender, entries) = mpsc::channel::<[u8; WRITE_BYTES]>();
    let (sync_sender, sync_receiver) = mpsc::channel();
    threads.push(thread::spawn(move || -> Result<()> {
        for entry in entries {
            log.append(&entry)?;
            sync_sender.send(())?;
        }
        Ok(())
    }));
    threads.push(thread::spawn(move || -> Result<()> {
        let mut entry = [0; WRITE_BYTES];
        for _ in 0..count {
            server.read_exact(&mut entry)?;
            log_sender.send(entry)?;
            links.iter_mut().try_for_each(|link| link.write_all(&entry))?;
            sync_receiver.recv()?;
            // With one of two followers it is on a majority.
            if let Some(link) = links.first_mut() {
                link.read_exact(&mut [0])?;
            }
            server.write_all(&entry)?;
        }
        // What the other one said meanwhile.
        for link in links.iter_mut().skip(1) {
            link.read_exact(&mut vec![0; count])?;
        }
        Ok(())
    }));
    let mut entry = [7; WRITE_BYTES];
    let mut samples = Samples::default();
    for _ in 0..count {
        let start = Instant::now();
        client.write_all(&entry)?;
        client.read_exact(&mut entry)?;
        samples.push(start.elapsed());
    }
    for thread in threads {
        thread.join().map_err(|_| anyhow!("a thread of the floor panicked"))??;
    }
    Ok(samples)
}

/// Both ends of a connection.
fn socket_pair() -> Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let client = TcpStream::connect(listener.local_addr()?)?;
    let (server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    Ok((client, server))
}

/// A file that is deleted on drop.
struct Log(File, PathBuf);

impl Log {
    fn create(directory: &Path, number: usize) -> Result<Self> {
        let path = directory.join(format!("floor-{number}"));
        let file = File::create(&path).with_context(|| path.display().to_string())?;
        Ok(Self(file, path))
    }

    fn append(&mut self, entry: &[u8]) -> Result<()> {
        self.0.write_all(entry)?;
        self.0.sync_data().context("fdatasync")
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        std::fs::remove_file(&self.1).ok();
    }
}
