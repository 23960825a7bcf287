//! Resolves host names that brokers have given, so that a name can be compared with an address or with another name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use futures::{StreamExt, stream};

use crate::security::ConnectionSecurity;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Most hosts of one call. Further ones count as unresolved.
const HOSTS_MAX: usize = 200;
const CONCURRENT_LOOKUPS_MAX: usize = 8;

/// The addresses of each host; none if it cannot be resolved.
pub(super) type HostAddresses = BTreeMap<String, BTreeSet<IpAddr>>;

/// A failed look-up is no finding of this node, because these names need not be known on its network.
pub(super) async fn resolve_hosts(hosts: BTreeSet<String>) -> HostAddresses {
    let security = ConnectionSecurity::none();
    let mut lookups = Vec::new();
    for host in hosts.into_iter().take(HOSTS_MAX) {
        let resolver = security.name_resolver();
        lookups.push(async move {
            let addresses = resolver.resolve(&host, 0, LOOKUP_TIMEOUT).await.unwrap_or_default();
            (host, addresses.iter().map(|it| it.ip().to_canonical()).collect::<BTreeSet<_>>())
        });
    }
    stream::iter(lookups).buffer_unordered(CONCURRENT_LOOKUPS_MAX).collect().await
}
