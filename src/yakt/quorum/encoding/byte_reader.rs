//! Decodes single values from bytes: integers, texts, log ids, votes and memberships.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};

use crate::quorum::openraft_types::{LogId, Member, Membership, StoredMembership, Vote, log_id};
use yakt_core::base::ids::{ENDPOINTS_MAX, Endpoint, Uuid};

/// Maximum number of voters and learners in a membership.
const MEMBERS_MAX: usize = 1_000;

/// Reads bytes in order. Each read checks the remaining length, and a count never reserves more memory than
/// there are bytes left.
pub(crate) struct ByteReader(pub(crate) Bytes);

impl ByteReader {
    pub(crate) fn read_bytes(&mut self, len: usize) -> Result<Bytes> {
        ensure!(len <= self.0.len(), "{len} bytes expected, {} left", self.0.len());
        Ok(self.0.split_to(len))
    }
    pub(crate) fn read_u8(&mut self) -> Result<u8> {
        Ok(self.read_bytes(1)?.get_u8())
    }
    pub(crate) fn read_u16(&mut self) -> Result<u16> {
        Ok(self.read_bytes(2)?.get_u16())
    }
    pub(crate) fn read_u32(&mut self) -> Result<u32> {
        Ok(self.read_bytes(4)?.get_u32())
    }
    pub(crate) fn read_u64(&mut self) -> Result<u64> {
        Ok(self.read_bytes(8)?.get_u64())
    }
    pub(crate) fn read_i64(&mut self) -> Result<i64> {
        Ok(self.read_bytes(8)?.get_i64())
    }
    pub(crate) fn read_bool(&mut self) -> Result<bool> {
        match self.read_u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => bail!("invalid boolean {other}"),
        }
    }
    pub(crate) fn read_uuid(&mut self) -> Result<Uuid> {
        Ok(Uuid::from_u128(self.read_bytes(16)?.get_u128()))
    }
    pub(crate) fn read_string(&mut self) -> Result<String> {
        let len = usize::from(self.read_u16()?);
        let bytes = self.read_bytes(len)?;
        Ok(std::str::from_utf8(&bytes).context("text is not UTF-8")?.to_owned())
    }
    pub(crate) fn read_log_id(&mut self) -> Result<Option<LogId>> {
        Ok(if self.read_bool()? { Some(log_id(self.read_u64()?, self.read_u64()?)) } else { None })
    }
    pub(crate) fn read_vote(&mut self) -> Result<Vote> {
        let (term, node) = (self.read_u64()?, self.read_u64()?);
        let is_committed = self.read_bool()?;
        Ok(if is_committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
    }
    pub(crate) fn read_member(&mut self) -> Result<Member> {
        let directory_id = self.read_uuid()?;
        let count = usize::from(self.read_u8()?);
        ensure!(
            count <= ENDPOINTS_MAX,
            "{count} endpoints, more than the limit of {ENDPOINTS_MAX}"
        );
        let mut endpoints = Vec::with_capacity(count);
        for _ in 0..count {
            let name = self.read_string()?;
            let host = self.read_string()?;
            endpoints.push(Endpoint { name, host, port: self.read_u16()? });
        }
        Ok(Member { directory_id, endpoints })
    }
    pub(crate) fn read_membership(&mut self) -> Result<Membership> {
        let mut configs = Vec::new();
        for _ in 0..self.read_u8()? {
            let count = usize::from(self.read_u16()?);
            ensure!(count <= MEMBERS_MAX, "{count} voters, more than the limit of {MEMBERS_MAX}");
            let ids: Result<BTreeSet<u64>> = (0..count).map(|_| self.read_u64()).collect();
            configs.push(ids?);
        }
        let count = usize::from(self.read_u16()?);
        ensure!(count <= MEMBERS_MAX, "{count} members, more than the limit of {MEMBERS_MAX}");
        let mut nodes = BTreeMap::new();
        for _ in 0..count {
            nodes.insert(self.read_u64()?, self.read_member()?);
        }
        if configs.is_empty() && nodes.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(configs, nodes).context("membership")
    }
    pub(crate) fn read_stored_membership(&mut self) -> Result<StoredMembership> {
        Ok(StoredMembership::new(self.read_log_id()?, self.read_membership()?))
    }
    /// Returns an error if there are bytes left.
    pub(crate) fn expect_end(&self) -> Result<()> {
        ensure!(self.0.is_empty(), "{} unexpected bytes at the end", self.0.len());
        Ok(())
    }
}
