//! Finds the advertised host names of fenced brokers that belong to the addresses of failed logins.
//!
//! The health needs them for a broker whose address this node has never seen, because its registration has left the history.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::host_addresses::resolve_hosts;
use crate::http::NodeContext;
use yakt_core::observations::NodeObservations;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(super) async fn name_hosts_of_failed_logins(context: NodeContext) {
    let observations = context.health.observations();
    loop {
        sleep(CHECK_INTERVAL).await;
        let failed_hosts = observations.failed_logins.recent_hosts(context.clock.ticks());
        if failed_hosts.is_empty() {
            continue;
        }
        let mut names = BTreeSet::new();
        let image = context.published.borrow().image.clone();
        for broker in image.brokers().filter(|it| it.fenced) {
            if observations.broker_logins.accepted_client(broker.id).is_none() {
                names.extend(broker.end_points.iter().map(|it| it.host.as_str().to_owned()));
            }
        }
        drop(image);
        add_names(observations, names).await;
    }
}

async fn add_names(observations: &NodeObservations, names: BTreeSet<String>) {
    for (name, addresses) in resolve_hosts(names).await {
        for address in addresses {
            observations.failed_logins.add_name(&address.to_string(), &name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::time_and_random::Ticks;

    #[tokio::test]
    async fn name_of_an_address_counts_as_long_as_that_address() {
        let observations = NodeObservations::default();
        let hosts_at =
            |ms| Vec::from_iter(observations.failed_logins.recent_hosts(Ticks(0).plus_ms(ms)));
        observations.failed_logins.note("127.0.0.1", Ticks(0));
        add_names(&observations, ["localhost", "192.0.2.1"].map(str::to_owned).into()).await;
        assert_eq!(hosts_at(1), ["127.0.0.1", "localhost"]);
        assert!(hosts_at(60_000).is_empty());
    }
}
