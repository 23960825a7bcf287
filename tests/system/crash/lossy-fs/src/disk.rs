//! A disk that forgets, in memory: files and directories, and of each what would still be there after
//! a power loss.
//!
//! It promises no more than POSIX does. Data is safe after a sync of its file, a name after a sync of
//! its directory. Of what is not synced, a power loss keeps any sectors of a file, in any combination,
//! its old length or its new one, and any first part of what was done to a directory. So a new file
//! may lose its name, its content, or both; a rename may be undone; a page may be torn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rand::RngExt;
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
            let (last_sector, kept_bytes) =
                (length / SECTOR as u64, (length % SECTOR as u64) as usize);
            if let Some(sector) = self.sectors.get_mut(&last_sector) {
                Arc::make_mut(sector)[kept_bytes..].fill(0);
            }
        }
        self.length = length;
    }
}

#[derive(Clone, Debug, Default)]
struct File {
    current_content: Content,
    synced_content: Content,
    /// Sectors written since the last sync.
    dirty_sectors: BTreeSet<u64>,
}

/// Names that change together; `None`: the name goes.
type Step = Vec<(String, Option<Ino>)>;

#[derive(Clone, Debug, Default)]
struct Directory {
    current_names: BTreeMap<String, Ino>,
    synced_names: BTreeMap<String, Ino>,
    /// What leads from `safe` to `now`.
    unsynced_steps: Vec<Step>,
}

impl Directory {
    fn record_change(&mut self, step: Step) {
        apply_name_change(&mut self.current_names, &step);
        self.unsynced_steps.push(step);
    }
}

fn apply_name_change(names: &mut BTreeMap<String, Ino>, step: &Step) {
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
    next_inode: Ino,
    has_power: bool,
}

impl Default for Disk {
    fn default() -> Self {
        let root = Inode::Directory(Directory::default());
        Self { inodes: BTreeMap::from([(ROOT, root)]), next_inode: ROOT + 1, has_power: true }
    }
}

/// Power.
impl Disk {
    /// The power goes: only what is safe stays, and by chance some of the rest. Until
    /// [`Self::power_on`] everything fails.
    pub(crate) fn cut_power(&mut self, random: &mut SmallRng) {
        // Everything, nothing, or something of what is not synced: each is a power loss of its own.
        let chance = [0.0, 0.5, 0.9, 1.0][random.random_range(0..4)];
        for inode in self.inodes.values_mut() {
            match inode {
                Inode::File(file) => lose_unsynced_data(file, chance, random),
                Inode::Directory(directory) => lose_directory_entries(directory, chance, random),
            }
        }
        self.drop_unlinked_inodes();
        self.has_power = false;
    }

    /// The power is back.
    pub(crate) fn power_on(&mut self) {
        self.has_power = true;
    }

    fn drop_unlinked_inodes(&mut self) {
        let mut linked_inodes = BTreeSet::new();
        let mut pending_inodes = vec![ROOT];
        while let Some(ino) = pending_inodes.pop() {
            linked_inodes.insert(ino);
            if let Some(Inode::Directory(directory)) = self.inodes.get(&ino) {
                pending_inodes.extend(directory.current_names.values());
            }
        }
        self.inodes.retain(|ino, _| linked_inodes.contains(ino));
    }
}

fn lose_unsynced_data(file: &mut File, chance: f64, random: &mut SmallRng) {
    let length = if random.random_bool(chance) {
        file.current_content.length
    } else {
        file.synced_content.length
    };
    for sector_number in std::mem::take(&mut file.dirty_sectors) {
        if !random.random_bool(chance) {
            continue;
        }
        match file.current_content.sectors.get(&sector_number) {
            Some(sector) => file.synced_content.sectors.insert(sector_number, Arc::clone(sector)),
            None => file.synced_content.sectors.remove(&sector_number),
        };
    }
    // What lies behind the end is not there, whatever was written.
    let last_written_sector = file.synced_content.sectors.keys().next_back();
    let written_end =
        last_written_sector.map_or(0, |last_sector| (last_sector + 1) * SECTOR as u64);
    file.synced_content.length = file.synced_content.length.max(written_end);
    file.synced_content.resize(length);
    file.current_content = file.synced_content.clone();
}

fn lose_directory_entries(directory: &mut Directory, chance: f64, random: &mut SmallRng) {
    for step in std::mem::take(&mut directory.unsynced_steps) {
        if !random.random_bool(chance) {
            break;
        }
        apply_name_change(&mut directory.synced_names, &step);
    }
    directory.current_names = directory.synced_names.clone();
}

/// Files.
impl Disk {
    /// The length of a file; `None` for a directory.
    pub(crate) fn file_length(&self, ino: Ino) -> Result<Option<u64>> {
        match self.inode(ino)? {
            Inode::File(file) => Ok(Some(file.current_content.length)),
            Inode::Directory(_) => Ok(None),
        }
    }

    pub(crate) fn read_file(&self, ino: Ino, from: u64, size: usize) -> Result<Vec<u8>> {
        let Inode::File(file) = self.inode(ino)? else {
            return Err(Trouble::IsADirectory);
        };
        let end = file.current_content.length.min(from + size as u64);
        let mut bytes = Vec::new();
        let mut position = from;
        while position < end {
            let (number, sector_offset) =
                (position / SECTOR as u64, (position % SECTOR as u64) as usize);
            let count = (SECTOR - sector_offset).min((end - position) as usize);
            match file.current_content.sectors.get(&number) {
                Some(sector) => {
                    bytes.extend_from_slice(&sector[sector_offset..sector_offset + count])
                }
                None => bytes.resize(bytes.len() + count, 0),
            }
            position += count as u64;
        }
        Ok(bytes)
    }

    pub(crate) fn write_file(&mut self, ino: Ino, from: u64, bytes: &[u8]) -> Result<()> {
        let file = self.file_mut(ino)?;
        let end = from + bytes.len() as u64;
        let mut remaining_bytes = bytes;
        let mut position = from;
        while !remaining_bytes.is_empty() {
            let (number, sector_offset) =
                (position / SECTOR as u64, (position % SECTOR as u64) as usize);
            let (now, later_bytes) =
                remaining_bytes.split_at((SECTOR - sector_offset).min(remaining_bytes.len()));
            let sector = file.current_content.sectors.entry(number);
            let sector = sector.or_insert_with(|| Arc::new([0; SECTOR]));
            Arc::make_mut(sector)[sector_offset..sector_offset + now.len()].copy_from_slice(now);
            file.dirty_sectors.insert(number);
            position += now.len() as u64;
            remaining_bytes = later_bytes;
        }
        file.current_content.length = file.current_content.length.max(end);
        Ok(())
    }

    pub(crate) fn resize_file(&mut self, ino: Ino, length: u64) -> Result<()> {
        let file = self.file_mut(ino)?;
        let removed_sectors = file.current_content.sectors.range(length / SECTOR as u64..);
        file.dirty_sectors.extend(removed_sectors.map(|(sector_number, _)| *sector_number));
        file.current_content.resize(length);
        Ok(())
    }

    /// Makes the content of a file, or the names in a directory, safe.
    pub(crate) fn sync_inode(&mut self, ino: Ino) -> Result<()> {
        match self.inode_mut(ino)? {
            Inode::File(file) => {
                for sector_number in std::mem::take(&mut file.dirty_sectors) {
                    match file.current_content.sectors.get(&sector_number) {
                        Some(sector) => {
                            file.synced_content.sectors.insert(sector_number, Arc::clone(sector))
                        }
                        None => file.synced_content.sectors.remove(&sector_number),
                    };
                }
                file.synced_content.length = file.current_content.length;
            }
            Inode::Directory(directory) => {
                directory.unsynced_steps.clear();
                directory.synced_names = directory.current_names.clone();
            }
        }
        Ok(())
    }
}

/// Names.
impl Disk {
    pub(crate) fn lookup_name(&self, parent: Ino, name: &str) -> Result<Ino> {
        let names = self.directory_entries(parent)?;
        names.get(name).copied().ok_or(Trouble::Missing)
    }

    pub(crate) fn directory_entries(&self, ino: Ino) -> Result<&BTreeMap<String, Ino>> {
        match self.inode(ino)? {
            Inode::Directory(directory) => Ok(&directory.current_names),
            Inode::File(_) => Err(Trouble::NotADirectory),
        }
    }

    pub(crate) fn make_file(&mut self, parent: Ino, name: &str) -> Result<Ino> {
        self.make_inode(parent, name, Inode::File(File::default()))
    }

    pub(crate) fn make_directory(&mut self, parent: Ino, name: &str) -> Result<Ino> {
        self.make_inode(parent, name, Inode::Directory(Directory::default()))
    }

    fn make_inode(&mut self, parent: Ino, name: &str, inode: Inode) -> Result<Ino> {
        let ino = self.next_inode;
        let directory = self.directory_mut(parent)?;
        if directory.current_names.contains_key(name) {
            return Err(Trouble::Exists);
        }
        directory.record_change(vec![(name.to_owned(), Some(ino))]);
        self.inodes.insert(ino, inode);
        self.next_inode += 1;
        Ok(ino)
    }

    /// Removes a name. Processes that have the file open can still use it.
    pub(crate) fn remove_entry(&mut self, parent: Ino, name: &str) -> Result<()> {
        let ino = self.lookup_name(parent, name)?;
        if let Inode::Directory(directory) = self.inode(ino)?
            && !directory.current_names.is_empty()
        {
            return Err(Trouble::NotEmpty);
        }
        self.directory_mut(parent)?.record_change(vec![(name.to_owned(), None)]);
        Ok(())
    }

    /// Within one directory both names change together; between two, each by itself.
    pub(crate) fn rename_entry(
        &mut self,
        (parent, name): (Ino, &str),
        (new_parent, new_name): (Ino, &str),
        replace: bool,
    ) -> Result<()> {
        let ino = self.lookup_name(parent, name)?;
        if !replace && self.lookup_name(new_parent, new_name).is_ok() {
            return Err(Trouble::Exists);
        }
        let (removed_entry, added_entry) =
            ((name.to_owned(), None), (new_name.to_owned(), Some(ino)));
        if parent == new_parent {
            self.directory_mut(parent)?.record_change(vec![removed_entry, added_entry]);
        } else {
            self.directory_mut(new_parent)?.record_change(vec![added_entry]);
            self.directory_mut(parent)?.record_change(vec![removed_entry]);
        }
        Ok(())
    }

    fn inode(&self, ino: Ino) -> Result<&Inode> {
        if !self.has_power {
            return Err(Trouble::Dead);
        }
        self.inodes.get(&ino).ok_or(Trouble::Missing)
    }

    fn inode_mut(&mut self, ino: Ino) -> Result<&mut Inode> {
        if !self.has_power {
            return Err(Trouble::Dead);
        }
        self.inodes.get_mut(&ino).ok_or(Trouble::Missing)
    }

    fn file_mut(&mut self, ino: Ino) -> Result<&mut File> {
        match self.inode_mut(ino)? {
            Inode::File(file) => Ok(file),
            Inode::Directory(_) => Err(Trouble::IsADirectory),
        }
    }

    fn directory_mut(&mut self, ino: Ino) -> Result<&mut Directory> {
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
    fn power_loss_outcomes<T: Ord>(
        prepare: impl Fn(&mut Disk),
        observe: impl Fn(&Disk) -> T,
    ) -> BTreeSet<T> {
        let outcome_for_seed = |seed| {
            let mut disk = Disk::default();
            prepare(&mut disk);
            disk.cut_power(&mut SmallRng::seed_from_u64(seed));
            assert_eq!(disk.directory_entries(ROOT), Err(Trouble::Dead));
            disk.power_on();
            observe(&disk)
        };
        (0..1_000).map(outcome_for_seed).collect()
    }

    fn file_content(disk: &Disk, name: &str) -> Option<Vec<u8>> {
        let ino = disk.lookup_name(ROOT, name).ok()?;
        disk.read_file(ino, 0, usize::MAX >> 1).ok()
    }

    #[test]
    fn synced_data_survives_power_loss() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write_file(ino, 0, &[7; 1_000]).unwrap();
            disk.sync_inode(ino).unwrap();
            disk.sync_inode(ROOT).unwrap();
        };
        let outcomes = power_loss_outcomes(prepare, |disk| file_content(disk, "a"));
        assert_eq!(outcomes, BTreeSet::from([Some(vec![7; 1_000])]));
    }

    #[test]
    fn new_file_needs_directory_sync() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write_file(ino, 0, b"x").unwrap();
            disk.sync_inode(ino).unwrap();
        };
        let outcomes = power_loss_outcomes(prepare, |disk| file_content(disk, "a"));
        assert_eq!(outcomes, BTreeSet::from([None, Some(b"x".to_vec())]));
    }

    #[test]
    fn any_sectors_may_be_lost_and_no_sector_is_torn() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.resize_file(ino, 3 * SECTOR as u64).unwrap();
            disk.sync_inode(ino).unwrap();
            disk.sync_inode(ROOT).unwrap();
            disk.write_file(ino, 0, &[1; 3 * SECTOR]).unwrap();
        };
        let outcomes = power_loss_outcomes(prepare, |disk| {
            let bytes = file_content(disk, "a").unwrap();
            let sector_value = |sector: &[u8]| {
                assert!(sector.iter().all(|byte| *byte == sector[0]));
                sector[0]
            };
            bytes.chunks(SECTOR).map(sector_value).collect::<Vec<_>>()
        });
        assert_eq!(outcomes.len(), 8, "{outcomes:?}");
    }

    #[test]
    fn directory_changes_are_ordered_and_rename_is_atomic() {
        let prepare = |disk: &mut Disk| {
            disk.make_file(ROOT, "new").unwrap();
            disk.make_file(ROOT, "old").unwrap();
            disk.sync_inode(ROOT).unwrap();
            disk.rename_entry((ROOT, "new"), (ROOT, "old"), true).unwrap();
            disk.make_file(ROOT, "later").unwrap();
        };
        let outcomes = power_loss_outcomes(prepare, |disk| {
            disk.directory_entries(ROOT).unwrap().keys().cloned().collect::<Vec<_>>()
        });
        let expected = [vec!["later", "old"], vec!["new", "old"], vec!["old"]];
        let expected = expected.map(|names| names.into_iter().map(str::to_owned).collect());
        assert_eq!(outcomes, BTreeSet::from(expected));
    }

    #[test]
    fn truncated_file_has_old_or_new_length() {
        let prepare = |disk: &mut Disk| {
            let ino = disk.make_file(ROOT, "a").unwrap();
            disk.write_file(ino, 0, &[1; 700]).unwrap();
            disk.sync_inode(ino).unwrap();
            disk.sync_inode(ROOT).unwrap();
            disk.resize_file(ino, 600).unwrap();
            disk.resize_file(ino, 700).unwrap();
        };
        let outcomes = power_loss_outcomes(prepare, |disk| {
            let bytes = file_content(disk, "a").unwrap();
            (bytes.len(), bytes[650])
        });
        assert_eq!(outcomes, BTreeSet::from([(700, 0), (700, 1)]));
    }
}
