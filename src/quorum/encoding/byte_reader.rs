//! Decodes single values from bytes: integers, texts, log ids, votes and memberships.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes};

use crate::ids::{ENDPOINTS_MAX, Endpoint, Uuid};
use crate::quorum::openraft_types::{LogId, Member, Membership, StoredMembership, Vote, log_id};

/// Maximum number of voters and learners in a membership.
const MEMBERS_MAX: usize = 1_000;

/// Reads bytes in order. Each read checks the remaining length, and a count never reserves more memory than
/// there are bytes left.
pub(crate) struct ByteReader(pub(crate) Bytes);

impl ByteReader {
    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes> {
        ensure!(len <= self.0.len(), "{len} bytes expected, {} left", self.0.len());
        Ok(self.0.split_to(len))
    }
    pub(crate) fn u8(&mut self) -> Result<u8> {
        Ok(self.take(1)?.get_u8())
    }
    pub(crate) fn u16(&mut self) -> Result<u16> {
        Ok(self.take(2)?.get_u16())
    }
    pub(crate) fn u32(&mut self) -> Result<u32> {
        Ok(self.take(4)?.get_u32())
    }
    pub(crate) fn u64(&mut self) -> Result<u64> {
        Ok(self.take(8)?.get_u64())
    }
    pub(crate) fn i64(&mut self) -> Result<i64> {
        Ok(self.take(8)?.get_i64())
    }
    pub(crate) fn flag(&mut self) -> Result<bool> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            other => bail!("invalid boolean {other}"),
        }
    }
    pub(crate) fn uuid(&mut self) -> Result<Uuid> {
        Ok(Uuid::from_u128(self.take(16)?.get_u128()))
    }
    pub(crate) fn string(&mut self) -> Result<String> {
        let len = usize::from(self.u16()?);
        let bytes = self.take(len)?;
        Ok(std::str::from_utf8(&bytes).context("text is not UTF-8")?.to_owned())
    }
    pub(crate) fn log_id(&mut self) -> Result<Option<LogId>> {
        Ok(if self.flag()? { Some(log_id(self.u64()?, self.u64()?)) } else { None })
    }
    pub(crate) fn vote(&mut self) -> Result<Vote> {
        let (term, node) = (self.u64()?, self.u64()?);
        let committed = self.flag()?;
        Ok(if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
    }
    pub(crate) fn member(&mut self) -> Result<Member> {
        let directory_id = self.uuid()?;
        let count = usize::from(self.u8()?);
        ensure!(
            count <= ENDPOINTS_MAX,
            "{count} endpoints, more than the limit of {ENDPOINTS_MAX}"
        );
        let mut endpoints = Vec::with_capacity(count);
        for _ in 0..count {
            let name = self.string()?;
            let host = self.string()?;
            endpoints.push(Endpoint { name, host, port: self.u16()? });
        }
        Ok(Member { directory_id, endpoints })
    }
    pub(crate) fn membership(&mut self) -> Result<Membership> {
        let mut configs = Vec::new();
        for _ in 0..self.u8()? {
            let count = usize::from(self.u16()?);
            ensure!(count <= MEMBERS_MAX, "{count} voters, more than the limit of {MEMBERS_MAX}");
            let ids: Result<BTreeSet<u64>> = (0..count).map(|_| self.u64()).collect();
            configs.push(ids?);
        }
        let count = usize::from(self.u16()?);
        ensure!(count <= MEMBERS_MAX, "{count} members, more than the limit of {MEMBERS_MAX}");
        let mut nodes = BTreeMap::new();
        for _ in 0..count {
            nodes.insert(self.u64()?, self.member()?);
        }
        if configs.is_empty() && nodes.is_empty() {
            return Ok(Membership::default());
        }
        Membership::new(configs, nodes).context("membership")
    }
    pub(crate) fn stored_membership(&mut self) -> Result<StoredMembership> {
        Ok(StoredMembership::new(self.log_id()?, self.membership()?))
    }
    /// Returns an error if there are bytes left.
    pub(crate) fn expect_end(&self) -> Result<()> {
        ensure!(self.0.is_empty(), "{} unexpected bytes at the end", self.0.len());
        Ok(())
    }
}
