//! A disk that forgets, in memory: files and directories, and of each what would still be there after
//! a power loss.
//!
//! It promises no more than POSIX does. Data is safe after a sync of its file, a name after a sync of
//! its directory. Of what is not synced, a power loss keeps any sectors of a file, in any combination,
//! its old length or its new one, and any first part of what was done to a directory. So a new file
//! may lose its name, its content, or both; a rename may be undone; a page may be torn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::Rng;
use rand::rngs::SmallRng;

/// What a disk writes whole or not at all.
pub(crate) const SECTOR: usize = 512;

/// Number of a file or directory.
pub(crate) type Ino = u64;
/// The directory that holds all others.
pub(crate) const ROOT: Ino = 1;

type Sector = Arc<[u8; SECTOR]>;

/// A file's bytes; sectors that were never written are zeros.
#[derive(Clone, Debug, Default, PartialEq)]
struct Content {
    length: u64,
    sectors: BTreeMap<u64, Sector>,
}

impl Content {
    fn resize(&mut self, length: u64) {
        if length < self.length {
            self.sectors.split_off(&length.div_ceil(SECTOR as u64));
            let (last, kept) = (length / SECTOR as u64, (length % SECTOR as u64) as usize);
            if let Some(sector) = self.sectors.get_mut(&last) {
                Arc::make_mut(sector)[kept..].fill(0);
            }
        }
        self.length = length;
    }
}

#[derive(Clone, Debug, Default)]
struct File {
    now: Content,
    safe: Content,
    /// Sectors written since the last sync.
    dirty: BTreeSet<u64>,
}

/// Names that change together; `None`: the name goes.
type Step = Vec<(String, Option<Ino>)>;

#[derive(Clone, Debug, Default)]
struct Directory {
    now: BTreeMap<String, Ino>,
    safe: BTreeMap<String, Ino>,
    /// What leads from `safe` to `now`.
    steps: Vec<Step>,
}

impl Directory {
    fn take(&mut self, step: Step) {
        apply(&mut self.now, &step);
        self.steps.push(step);
    }
}

fn apply(names: &mut BTreeMap<String, Ino>, step: &Step) {
    for (name, ino) in step {
        match ino {
            Some(ino) => names.insert(name.clone(), *ino),
            None => names.remove(name),
        };
    }
}

#[derive(Clone, Debug)]
enum Inode {
    File(File),
    Directory(Directory),
}

/// What can go wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    Missing,
    Exists,
    NotADirectory,
    IsADirectory,
    NotEmpty,
    /// There is no power.
    Dead,
}

type Result<T> = std::result::Result<T, Trouble>;

/// The disk.
#[derive(Debug)]
pub(crate) struct Disk {
    inodes: BTreeMap<Ino, Inode>,
    next: Ino,
    powered: bool,
}

impl Default for Disk {
    fn default() -> Self {
        let root = Inode::Directory(Directory::default());
        Self { inodes: BTreeMap::from([(ROOT, root)]), next: ROOT + 1, powered: true }
    }
}

/// Power.
impl Disk {
    /// The power goes: only what is safe stays, and by chance some of the rest. Until
    /// [`Self::power_on`] everything fails.
    pub(crate) fn cut(&mut self, random: &mut SmallRng) {
        // Everything, nothing, or something of what is not synced: each is a power loss of its own.
        let chance = [0.0, 0.5, 0.9, 1.0][random.random_range(0..4)];
        for inode in self.inodes.values_mut() {
            match inode {
                Inode::File(file) => lose_data(file, chance, random),
                Inode::Directory(directory) => lose_names(directory, chance, random),
            }
        }
        self.forget_unnamed();
        self.powered = false;
    }

    /// The power is back.
    pub(crate) fn power_on(&mut self) {
        self.powered = true;
    }

    fn forget_unnamed(&mut self) {
        let mut named = BTreeSet::new();
        let mut open = vec![ROOT];
        while let Some(ino) = open.pop() {
            named.insert(ino);
            if let Some(Inode::Directory(directory)) = self.inodes.get(&ino) {
                open.extend(directory.now.values());
            }
        }
        self.inodes.retain(|ino, _| named.contains(ino));
    }
}

fn lose_data(file: &mut File, chance: f64, random: &mut SmallRng) {
    let length = if random.random_bool(chance) { file.now.length } else { file.safe.length };
    for at in std::mem::take(&mut file.dirty) {
        if !random.random_bool(chance) {
            continue;
        }
        match file.now.sectors.get(&at) {
            Some(sector) => file.safe.sectors.insert(at, Arc::clone(sector)),
            None => file.safe.sectors.remove(&at),
        };
    }
    // What lies behind the end is not there, whatever was written.
    let written = file.safe.sectors.keys().next_back();
    let behind = written.map_or(0, |last| (last + 1) * SECTOR as u64);
    file.safe.length = file.safe.length.max(behind);
    file.safe.resize(length);
    file.now = file.safe.clone();
}

fn lose_names(directory: &mut Directory, chance: f64, random: &mut SmallRng) {
    for step in std::mem::take(&mut directory.steps) {
        if !random.random_bool(chance) {
            break;
        }
        apply(&mut directory.safe, &step);
    }
    directory.now = directory.safe.clone();
}

/// Files.
impl Disk {
    /// The length of a file; `None` for a directory.
    pub(crate) fn length(&self, ino: Ino) -> Result<Option<u64>> {
        match self.inode(ino)? {
            Inode::File(file) => Ok(Some(file.now.length)),
            Inode::Directory(_) => Ok(None),
        }
    }

    pub(crate) fn read(&self, ino: Ino, from: u64, size: usize) -> Result<Vec<u8>> {
        let Inode::File(file) = self.inode(ino)? else {
            return Err(Trouble::IsADirectory);
        };
        let end = file.now.length.min(from + size as u64);
        let mut bytes = Vec::new();
        let mut at = from;
        while at < end {
            let (number, within) = (at / SECTOR as u64, (at % SECTOR as u64) as usize);
            let count = (SECTOR - within).min((end - at) as usize);
            match file.now.sectors.get(&number) {
                Some(sector) => bytes.extend_from_slice(&sector[within..within + count]),
                None => bytes.resize(bytes.len() + count, 0),
            }
            at += count as u64;
        }
        Ok(bytes)
    }

    pub(crate) fn write(&mut self, ino: Ino, from: u64, bytes: &[u8]) -> Result<()> {
        let file = self.file(ino)?;
        let end = from + bytes.len() as u64;
        let mut left = bytes;
        let mut at = from;
        while !left.is_empty() {
            let (number, within) = (at / SECTOR as u64, (at % SECTOR as u64) as usize);
            let (now, later) = left.split_at((SECTOR - within).min(left.len()));
            let sector = file.now.sectors.entry(number);
            let sector = sector.or_insert_with(|| Arc::new([0; SECTOR]));
            Arc::make_mut(sector)[within..within + now.len()].copy_from_slice(now);
            file.dirty.insert(number);
            at += now.len() as u64;
            left = later;
        }
        file.now.length = file.now.length.max(end);
        Ok(())
    }

    pub(crate) fn resize(&mut self, ino: Ino, length: u64) -> Result<()> {
        let file = self.file(ino)?;
        let gone = file.now.sectors.range(length / SECTOR as u64..);
        file.dirty.extend(gone.map(|(at, _)| *at));
        file.now.resize(length);
        Ok(())
    }

    /// Makes the content of a file, or the names in a directory, safe.
    pub(crate) fn sync(&mut self, ino: Ino) -> Result<()> {
        match self.inode_mut(ino)? {
            Inode::File(file) => {
                for at in std::mem::take(&mut file.dirty) {
                    match file.now.sectors.get(&at) {
                        Some(sector) => file.safe.sectors.insert(at, Arc::clone(sector)),
                        None => file.safe.sectors.remove(&at),
                    };
                }
                file.safe.length = file.now.length;
            }
            Inode::Directory(directory) => {
                directory.steps.clear();
                directory.safe = directory.now.clone();
            }
        }
        Ok(())
    }
}

/// Names.
impl Disk {
    pub(crate) fn look_up(&self, parent: Ino, name: &str) -> Result<Ino> {
        let names = self.names(parent)?;
        names.get(name).copied().ok_or(Trouble::Missing)
    }

    pub(crate) fn names(&self, ino: Ino) -> Result<&BTreeMap<String, Ino>> {
        match self.inode(ino)? {
            Inode::Directory(directory) => Ok(&directory.now),
            Inode::File(_) => Err(Trouble::NotADirectory),
        }
    }

    pub(crate) fn make_file(&mut self, parent: Ino, name: &str) -> Result<Ino> {
        self.make(parent, name, Inode::File(File::default()))
    }

    pub(crate) fn make_directory(&mut self, parent: Ino, name: &str) -> Result<Ino> {
        self.make(parent, name, Inode::Directory(Directory::default()))
    }

    fn make(&mut self, parent: Ino, name: &str, inode: Inode) -> Result<Ino> {
        let ino = self.next;
        let directory = self.directory(parent)?;
        if directory.now.contains_key(name) {
            return Err(Trouble::Exists);
        }
        directory.take(vec![(name.to_owned(), Some(ino))]);
        self.inodes.insert(ino, inode);
        self.next += 1;
        Ok(ino)
    }

    /// Removes a name. Processes that have the file open can still use it.
    pub(crate) fn remove(&mut self, parent: Ino, name: &str) -> Result<()> {
        let ino = self.look_up(parent, name)?;
        if let Inode::Directory(directory) = self.inode(ino)?
            && !directory.now.is_empty()
        {
            return Err(Trouble::NotEmpty);
        }
        self.directory(parent)?.take(vec![(name.to_owned(), None)]);
        Ok(())
    }

    /// Within one directory both names change together; between two, each by itself.
    pub(crate) fn rename(
        &mut self,
        (parent, name): (Ino, &str),
        (new_parent, new_name): (Ino, &str),
        replace: bool,
    ) -> Result<()> {
        let ino = self.look_up(parent, name)?;
        if !replace && self.look_up(new_parent, new_name).is_ok() {
            return Err(Trouble::Exists);
        }
        let (gone, come) = ((name.to_owned(), None), (new_name.to_owned(), Some(ino)));
        if parent == new_parent {
            self.directory(parent)?.take(vec![gone, come]);
        } else {
            self.directory(new_parent)?.take(vec![come]);
            self.directory(parent)?.take(vec![gone]);
        }
        Ok(())
    }

    fn inode(&self, ino: Ino) -> Result<&Inode> {
        if !self.powered {
            return Err(Trouble::Dead);
        }
        self.inodes.get(&ino).ok_or(Trouble::Missing)
    }

    fn inode_mut(&mut self, ino: Ino) -> Result<&mut Inode> {
        if !self.powered {
            return Err(Trouble::Dead);
        }
        self.inodes.get_mut(&ino).ok_or(Trouble::Missing)
    }

    fn file(&mut self, ino: Ino) -> Result<&mut File> {
        match self.inode_mut(ino)? {
            Inode::File(file) => Ok(file),
            Inode::Directory(_) => Err(Trouble::IsADirectory),
        }
    }

    fn directory(&mut self, ino: Ino) -> Result<&mut Directory> {
        match self.inode_mut(ino)? {
            Inode::Directory(directory) => Ok(directory),
            Inode::File(_) => Err(Trouble::NotADirectory),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    /// What a thousand power losses make of a disk: everything that was seen afterwards.
    fn losses<T: Ord>(prepare: impl Fn(&mut Disk), look: impl Fn(&Disk) -> T) -> BTreeSet<T> {
        let after = |seed| {
            let mut disk = Disk::default();
            prepare(&mut disk);
            disk.cut(&mut SmallRng::seed_from_u64(seed));
            assert_eq!(disk.names(ROOT), Err(Trouble::Dead));
            disk.power_on();
            look(&disk)
        };
        (0..1_000).map(after).collect()
    }

    fn content(disk: &Disk, name: &str) -> Option<Vec<u8>> {
        let ino = disk.look_up(ROOT, name).ok()?;
        disk.read(ino, 0, usize::MAX >> 1).ok()
    }

    #[test]
    fn what_is_synced_stays() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write(ino, 0, &[7; 1_000]).unwrap();
            disk.sync(ino).unwrap();
            disk.sync(ROOT).unwrap();
        };
        let seen = losses(prepare, |disk| content(disk, "a"));
        assert_eq!(seen, BTreeSet::from([Some(vec![7; 1_000])]));
    }

    #[test]
    fn a_name_needs_a_sync_of_its_directory() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write(ino, 0, b"x").unwrap();
            disk.sync(ino).unwrap();
        };
        let seen = losses(prepare, |disk| content(disk, "a"));
        assert_eq!(seen, BTreeSet::from([None, Some(b"x".to_vec())]));
    }

    #[test]
    fn any_sectors_may_be_lost_and_no_sector_is_torn() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.resize(ino, 3 * SECTOR as u64).unwrap();
            disk.sync(ino).unwrap();
            disk.sync(ROOT).unwrap();
            disk.write(ino, 0, &[1; 3 * SECTOR]).unwrap();
        };
        let seen = losses(prepare, |disk| {
            let bytes = content(disk, "a").unwrap();
            let kept = |sector: &[u8]| {
                assert!(sector.iter().all(|byte| *byte == sector[0]));
                sector[0]
            };
            bytes.chunks(SECTOR).map(kept).collect::<Vec<_>>()
        });
        assert_eq!(seen.len(), 8, "{seen:?}");
    }

    #[test]
    fn names_go_in_order_and_a_rename_is_whole() {
        let prepare = |disk: &mut Disk| {
            disk.make_file(ROOT, "new").unwrap();
            disk.make_file(ROOT, "old").unwrap();
            disk.sync(ROOT).unwrap();
            disk.rename((ROOT, "new"), (ROOT, "old"), true).unwrap();
            disk.make_file(ROOT, "later").unwrap();
        };
        let seen =
            losses(prepare, |disk| disk.names(ROOT).unwrap().keys().cloned().collect::<Vec<_>>());
        let expected = [vec!["later", "old"], vec!["new", "old"], vec!["old"]];
        let expected = expected.map(|names| names.into_iter().map(str::to_owned).collect());
        assert_eq!(seen, BTreeSet::from(expected));
    }

    #[test]
    fn a_shorter_file_ends_with_what_it_had_or_was_cut_to() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write(ino, 0, &[1; 700]).unwrap();
            disk.sync(ino).unwrap();
            disk.sync(ROOT).unwrap();
            disk.resize(ino, 600).unwrap();
            disk.resize(ino, 700).unwrap();
        };
        let seen = losses(prepare, |disk| {
            let bytes = content(disk, "a").unwrap();
            (bytes.len(), bytes[650])
        });
        assert_eq!(seen, BTreeSet::from([(700, 0), (700, 1)]));
    }
}
