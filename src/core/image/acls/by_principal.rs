//! Entries by principal, so that an authorization check reads only few of many entries.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::net::IpAddr;
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdSet;

use super::{LITERAL, PREFIXED, WILDCARD};
use crate::base::ids::Uuid;
use crate::base::ids::address_range::AddressRange;
use crate::image::stamped_map::Stamped;
use crate::records::AccessControlEntryRecord;

/// All entries in the order of [`PrincipalOrder`]. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct AclsByPrincipal(OrdSet<AclByPrincipal>);

#[derive(Clone)]
struct AclByPrincipal(Arc<Stamped<AccessControlEntryRecord>>, AddressRange);

/// A search passes this many entries of other hosts before it jumps, which costs about as much.
const PASSED_ENTRIES_MAX: usize = 8;

/// The sort key of an entry: entries of one principal and one resource type are together, ordered by name and host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PrincipalOrder<'a> {
    resource_type: i8,
    principal: &'a str,
    pattern_type: i8,
    name: &'a str,
    host: AddressRange,
    id: Uuid,
}

impl AclsByPrincipal {
    pub(super) fn insert(&mut self, entry: Arc<Stamped<AccessControlEntryRecord>>) {
        self.0.insert(AclByPrincipal::new(entry));
    }

    pub(super) fn remove(&mut self, entry: &Arc<Stamped<AccessControlEntryRecord>>) {
        self.0.remove(&AclByPrincipal::new(Arc::clone(entry)));
    }

    /// The entries of this principal for a resource of this name, literal and prefixed ones. With an `address`, only
    /// those that apply to it.
    pub(super) fn matching_entries<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
        principal: &'a str,
        address: Option<IpAddr>,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        let pattern_type = LITERAL;
        let (host, id) = (AddressRange::All, Uuid::nil());
        let literal = PrincipalOrder { resource_type, principal, pattern_type, name, host, id };
        let floor_prefix = move |name: &str| {
            let pattern_type = PREFIXED;
            let (host, id) = (AddressRange::Empty, Uuid::max());
            let upper_bound =
                PrincipalOrder { resource_type, principal, pattern_type, name, host, id };
            let key = self.0.get_prev(&upper_bound as &dyn HasSortKey)?.sort_key();
            let is_same_group = key.resource_type == resource_type
                && key.principal == principal
                && key.pattern_type == PREFIXED;
            is_same_group.then_some(key.name)
        };
        let wildcard = (name != WILDCARD).then_some(PrincipalOrder { name: WILDCARD, ..literal });
        let prefixes = existing_prefixes(name, floor_prefix);
        let prefixes =
            prefixes.map(move |name| PrincipalOrder { name, pattern_type: PREFIXED, ..literal });
        let keys = [literal].into_iter().chain(wildcard).chain(prefixes);
        keys.flat_map(move |key| self.entries_for_address(key, address))
    }

    /// The entries with the pattern of this key that apply to the address. The time depends on the sizes of ranges that occur,
    /// and not on the number of hosts.
    fn entries_for_address<'a>(
        &'a self,
        key: PrincipalOrder<'a>,
        address: Option<IpAddr>,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        let mut entries = self.iter_from(key);
        std::iter::from_fn(move || {
            let mut passed_count = 0;
            loop {
                let AclByPrincipal(acl, host) = entries.next()?;
                if (&*acl.resource_name, acl.pattern_type) != (key.name, key.pattern_type) {
                    return None;
                }
                let next_host = address.map_or(Some(*host), |it| host.next_containing(it))?;
                if next_host == *host {
                    return Some(&acl.value);
                }
                passed_count += 1;
                if passed_count % PASSED_ENTRIES_MAX == 0 {
                    entries = self.iter_from(PrincipalOrder { host: next_host, ..key });
                }
            }
        })
    }

    /// All entries of this principal for this resource type.
    pub(super) fn principal_entries<'a>(
        &'a self,
        resource_type: i8,
        principal: &'a str,
    ) -> impl Iterator<Item = &'a AccessControlEntryRecord> {
        let pattern_type = i8::MIN;
        let name = "";
        let (host, id) = (AddressRange::All, Uuid::nil());
        self.iter_from(PrincipalOrder { resource_type, principal, pattern_type, name, host, id })
            .map(|acl| &acl.0.value)
    }

    /// The entries from this key on with the same principal and resource type.
    fn iter_from<'a>(
        &'a self,
        key: PrincipalOrder<'a>,
    ) -> impl Iterator<Item = &'a AclByPrincipal> {
        let range: (Bound<&dyn HasSortKey>, Bound<&dyn HasSortKey>) =
            (Bound::Included(&key), Bound::Unbounded);
        let entries = self.0.range::<_, dyn HasSortKey>(range);
        entries.take_while(move |AclByPrincipal(acl, _)| {
            acl.resource_type == key.resource_type && acl.principal == key.principal
        })
    }
}

/// The existing prefixes of a name, the longest first. `floor_prefix` returns the greatest existing prefix that is
/// not greater than a text. Its common part with the name limits the length of the next candidate, so only
/// few are looked up.
pub(in crate::image) fn existing_prefixes<'a>(
    name: &'a str,
    floor_prefix: impl Fn(&str) -> Option<&'a str>,
) -> impl Iterator<Item = &'a str> {
    let mut remaining_name = Some(name);
    std::iter::from_fn(move || {
        loop {
            let longest_prefix = remaining_name?;
            let candidate = floor_prefix(longest_prefix)?;
            let shared_prefix = common_prefix(longest_prefix, candidate);
            if shared_prefix.len() == candidate.len() {
                remaining_name =
                    shared_prefix.char_indices().next_back().map(|(end, _)| &longest_prefix[..end]);
                return Some(candidate);
            }
            remaining_name = Some(shared_prefix);
        }
    })
}

/// The common prefix.
fn common_prefix<'a>(left: &'a str, right: &str) -> &'a str {
    let length = left.bytes().zip(right.bytes()).take_while(|(left, right)| left == right).count();
    &left[..left.floor_char_boundary(length)]
}

/// Has a sort key: an entry, or the key alone, so that a lookup needs no entry.
trait HasSortKey {
    fn sort_key(&self) -> PrincipalOrder<'_>;
}

impl AclByPrincipal {
    fn new(entry: Arc<Stamped<AccessControlEntryRecord>>) -> Self {
        let host = AddressRange::of_host(&entry.host);
        Self(entry, host)
    }
}

impl HasSortKey for AclByPrincipal {
    fn sort_key(&self) -> PrincipalOrder<'_> {
        let acl = &self.0.value;
        PrincipalOrder {
            resource_type: acl.resource_type,
            principal: &acl.principal,
            pattern_type: acl.pattern_type,
            name: &acl.resource_name,
            host: self.1,
            id: acl.id,
        }
    }
}

impl HasSortKey for PrincipalOrder<'_> {
    fn sort_key(&self) -> PrincipalOrder<'_> {
        *self
    }
}

impl<'a> Borrow<dyn HasSortKey + 'a> for AclByPrincipal {
    fn borrow(&self) -> &(dyn HasSortKey + 'a) {
        self
    }
}

order_by_sort_key!(dyn HasSortKey + '_);
order_by_sort_key!(AclByPrincipal);

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn search_by_address_finds_what_a_comparison_of_all_hosts_finds() {
        let hosts = (0..40).flat_map(|n| {
            [
                format!("10.0.{}.{n}", n % 2),
                format!("10.0.{n}.0/{}", n % 33),
                format!("2001:db8::{n}"),
                format!("2001:db8:{n}::/{}", 3 * n),
                format!("host{n}"),
            ]
        });
        let hosts: Vec<_> =
            hosts.chain(["*", "::ffff:10.0.1.7", "10.0.1.7"].map(str::to_owned)).collect();
        let mut acls = AclsByPrincipal::default();
        for (index, host) in hosts.iter().enumerate() {
            let value = AccessControlEntryRecord {
                id: Uuid::from_u128(index as u128),
                resource_name: "a".to_owned(),
                pattern_type: [LITERAL, PREFIXED][index % 2],
                host: host.clone(),
                ..AccessControlEntryRecord::default()
            };
            acls.insert(Arc::new(Stamped { value, stamp: Default::default() }));
        }
        for address in [
            "10.0.1.7",
            "10.0.0.38",
            "10.0.31.1",
            "0.0.0.0",
            "255.255.255.255",
            "2001:db8::39",
            "::",
        ] {
            let address = address.parse().unwrap();
            let found = acls.matching_entries(0, "a", "", Some(address)).map(|acl| &acl.host);
            let expected =
                hosts.iter().filter(|host| AddressRange::of_host(host).contains(address));
            assert_eq!(found.collect::<BTreeSet<_>>(), expected.collect(), "{address}");
        }
        assert_eq!(acls.matching_entries(0, "a", "", None).count(), hosts.len());
    }

    #[test]
    fn prefix_search_needs_few_lookups() {
        let existing = ["", "a", "ab", "abc", "abd", "abda", "abé", "abéa", "b", "é"];
        let existing: BTreeSet<&str> = existing.into();
        let steps = Cell::new(0);
        let find = |name| {
            steps.set(0);
            let floor_prefix = |upper_bound: &str| {
                steps.set(steps.get() + 1);
                existing.iter().rfind(|prefix| **prefix <= upper_bound).copied()
            };
            existing_prefixes(name, floor_prefix).collect::<Vec<_>>()
        };
        assert_eq!(find("abcd"), ["abc", "ab", "a", ""]);
        assert_eq!(find("abè"), ["ab", "a", ""], "é and è begin with the same byte");
        assert_eq!(find("abé"), ["abé", "ab", "a", ""]);
        assert_eq!(find(""), [""]);
        assert_eq!(find(&"z".repeat(200)), [""]);
        assert!(steps.get() < 4, "{}", steps.get());
    }
}
