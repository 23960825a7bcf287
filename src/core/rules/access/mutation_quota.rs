//! The quota `controller_mutation_rate`: how many partitions a user or client may create and delete.
//!
//! The most specific quota determines a token bucket. It fills at the rate of the quota, up to the tokens of
//! `controller.quota.window.num` windows, and every partition takes one token. While the bucket is below
//! zero, requests of strict versions are refused. Older clients do not know that error, so their requests are
//! executed and then throttled. In both cases a single topic may take the bucket far below zero
//! (`ControllerMutationQuotaManager`, `ClientQuotaManager`, `TokenBucket`, 4.3.1).
//!
//! Buckets are soft state of the leader. Requests that only validate take tokens too, as in Kafka.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;

use crate::base::refusal::Refusal;
use crate::base::time_and_random::Ticks;
use crate::image::{Image, QuotaEntity};
use crate::rules::{Decision, DecisionContext, SoftStateChange};

/// The name of the quota.
pub(crate) const CONTROLLER_MUTATION_RATE: &str = "controller_mutation_rate";

/// Most stored buckets. Full ones are removed first, then those with the most tokens.
const BUCKETS_MAX: usize = 10_000;

/// The owner of a bucket: the user, the client id, or both, depending on the quota.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaOwner {
    user: Option<String>,
    client_id: Option<String>,
}

/// The token bucket of a user or client.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaBucket {
    tokens: f64,
    updated_at: Ticks,
    /// The rate in tokens per second, and the largest number of tokens, at the last request.
    rate: f64,
    capacity: f64,
    /// Recently taken tokens, with a weight that decreases over time and is small after the quota's windows.
    recent_mutations: f64,
}

/// The remaining quota of a user or client, for operators (`kafka.server:type=ControllerMutation`).
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaBalance {
    /// The user, if the quota is for one.
    pub user: Option<String>,
    /// The client id, if the quota is for one.
    pub client_id: Option<String>,
    /// Partitions that can be created or deleted now; below zero, none can.
    pub tokens: f64,
    /// Milliseconds until the balance is no longer below zero.
    pub wait_ms: i32,
    /// Partitions created and deleted per second, averaged over about the quota's windows.
    pub mutations_per_s: f64,
}

impl QuotaBucket {
    fn new_full(rate: f64, capacity: f64, now: Ticks) -> Self {
        Self { tokens: capacity, updated_at: now, rate, capacity, recent_mutations: 0.0 }
    }

    /// The bucket at a later time, with a quota that may have changed.
    fn after_refill(self, rate: f64, capacity: f64, now: Ticks) -> Self {
        let seconds = now.ms_since(self.updated_at).max(0) as f64 / 1000.0;
        let recent_mutations = self.recent_mutations * (-seconds / self.refill_seconds()).exp();
        Self {
            tokens: (self.tokens + rate * seconds).min(capacity),
            updated_at: now,
            rate,
            capacity,
            recent_mutations,
        }
    }

    fn take_tokens(&mut self, partitions: usize) {
        self.tokens = (self.tokens - partitions as f64).min(self.capacity);
        self.recent_mutations += partitions as f64;
    }

    /// The seconds that it takes to fill.
    fn refill_seconds(&self) -> f64 {
        if self.rate > 0.0 { self.capacity / self.rate } else { 1.0 }
    }

    /// Milliseconds until the balance is no longer below zero; 0 if it is not.
    fn throttle_time_ms(&self) -> i32 {
        // The cast saturates, and converts NaN to 0.
        (-self.tokens / self.rate * 1000.0).round().max(0.0) as i32
    }
}

/// All buckets, except full ones.
#[derive(Clone, Debug, Default)]
pub struct QuotaBuckets(BTreeMap<QuotaOwner, QuotaBucket>);

impl QuotaBuckets {
    /// The remaining quotas at this time.
    pub fn balances(&self, now: Ticks) -> Vec<QuotaBalance> {
        let balances = self.0.iter().map(|(owner, bucket)| {
            let bucket = bucket.after_refill(bucket.rate, bucket.capacity, now);
            QuotaBalance {
                user: owner.user.clone(),
                client_id: owner.client_id.clone(),
                tokens: bucket.tokens,
                wait_ms: bucket.throttle_time_ms(),
                mutations_per_s: bucket.recent_mutations / bucket.refill_seconds(),
            }
        });
        balances.collect()
    }

    /// Stores the bucket of a user or client.
    pub fn put(&mut self, owner: QuotaOwner, bucket: QuotaBucket) {
        let buckets = &mut self.0;
        if buckets.len() >= BUCKETS_MAX && !buckets.contains_key(&owner) {
            let now = bucket.updated_at;
            buckets.retain(|_, bucket| {
                bucket.after_refill(bucket.rate, bucket.capacity, now).tokens < bucket.capacity
            });
        }
        buckets.insert(owner, bucket);
        if buckets.len() > BUCKETS_MAX {
            let fullest = buckets.iter().max_by(|(_, a), (_, b)| a.tokens.total_cmp(&b.tokens));
            if let Some(owner) = fullest.map(|(owner, _)| owner.clone()) {
                buckets.remove(&owner);
            }
        }
    }
}

/// The caller's quota during one decision.
pub(crate) struct MutationQuota {
    is_strict: bool,
    bucket: Option<(QuotaOwner, QuotaBucket)>,
    has_changed: bool,
    throttle_time_ms: i32,
}

impl MutationQuota {
    /// The quota for a request whose versions are strict from `strict_since` on.
    pub(crate) fn of(ctx: &DecisionContext<'_>, strict_since: i16) -> Self {
        let bucket = find_quota(ctx).map(|(owner, rate)| {
            let settings = ctx.settings;
            let seconds = settings.controller_quota_window_num
                * settings.controller_quota_window_size_seconds;
            let capacity = rate * seconds as f64;
            let bucket = match ctx.soft_state.mutations().0.get(&owner) {
                Some(stored_bucket) => stored_bucket.after_refill(rate, capacity, ctx.ticks),
                None => QuotaBucket::new_full(rate, capacity, ctx.ticks),
            };
            (owner, bucket)
        });
        Self {
            is_strict: ctx.version >= strict_since,
            bucket,
            has_changed: false,
            throttle_time_ms: 0,
        }
    }

    /// Takes tokens for this number of partitions, or returns THROTTLING_QUOTA_EXCEEDED.
    pub(crate) fn charge(&mut self, partitions: usize) -> Result<(), Refusal> {
        let Some((_, bucket)) = &mut self.bucket else {
            return Ok(());
        };
        if self.is_strict && bucket.tokens < 0.0 {
            self.throttle_time_ms = bucket.throttle_time_ms();
            let text = format!(
                "The quota of partitions to create and delete is used up; try again in {} ms.",
                self.throttle_time_ms
            );
            return Err(Refusal::new(ResponseError::ThrottlingQuotaExceeded, text));
        }
        bucket.take_tokens(partitions);
        self.has_changed = true;
        if !self.is_strict {
            self.throttle_time_ms = bucket.throttle_time_ms();
        }
        Ok(())
    }

    /// The throttle time for the client; 0 if there is none.
    pub(crate) fn throttle_time_ms(&self) -> i32 {
        self.throttle_time_ms
    }

    /// Adds the used tokens to the decision.
    pub(crate) fn save_in<R>(self, decision: Decision<R>) -> Decision<R> {
        match self.bucket.filter(|_| self.has_changed) {
            Some((owner, bucket)) => {
                decision.with_live(SoftStateChange::Mutations { owner, bucket })
            }
            None => decision,
        }
    }
}

/// The mutation quota of the caller, and the owner of its bucket.
fn find_quota(ctx: &DecisionContext<'_>) -> Option<(QuotaOwner, f64)> {
    // Most clusters have no quotas; then no keys need to be created.
    ctx.image.quotas().next()?;
    let principal = &ctx.caller.principal;
    let user = principal.split_once(':').map_or(&**principal, |(_, name)| name);
    let client_id = ctx.caller.client_id.as_deref().unwrap_or_default();
    most_specific_quota(ctx.image, CONTROLLER_MUTATION_RATE, user, client_id)
}

/// Quotas for user and client id come first, then those for users, then those for client ids; within each, names come
/// before defaults (`ClientQuotaManager.DefaultQuotaCallback.quotaLimit`, 4.3.1).
pub fn most_specific_quota(
    image: &Image,
    key: &str,
    user: &str,
    client_id: &str,
) -> Option<(QuotaOwner, f64)> {
    // By name, by default, or not part of the quota.
    let users = [Some(Some(user)), Some(None), None];
    let clients = [Some(Some(client_id)), Some(None), None];
    users.iter().find_map(|by_user| {
        clients.iter().find_map(|by_client| {
            let rate = quota_rate(image, key, *by_user, *by_client)?;
            let owner = QuotaOwner {
                user: by_user.map(|_| user.to_owned()),
                client_id: by_client.map(|_| client_id.to_owned()),
            };
            Some((owner, rate))
        })
    })
}

fn quota_rate(
    image: &Image,
    key: &str,
    user: Option<Option<&str>>,
    client_id: Option<Option<&str>>,
) -> Option<f64> {
    let part = |kind: &str, name: Option<&str>| (kind.to_owned(), name.map(str::to_owned));
    let parts = [
        client_id.map(|name| part(QuotaEntity::CLIENT_ID, name)),
        user.map(|name| part(QuotaEntity::USER, name)),
    ];
    let entity = QuotaEntity(parts.into_iter().flatten().collect());
    image.quota(&entity)?.get(key).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{ClientQuotaRecord, EntityData};
    use crate::rules::test_cluster::TestCluster;

    const STRICT_SINCE: i16 = 6;

    /// A quota of `rate` for these parts; `*` is the default.
    fn add_quota(fixture: TestCluster, parts: &[(&str, &str)], rate: f64) -> TestCluster {
        let mut fixture = fixture;
        let entity = parts.iter().map(|(kind, name)| EntityData {
            entity_type: (*kind).to_owned(),
            entity_name: (*name != "*").then(|| (*name).to_owned()),
        });
        fixture.write_records([ClientQuotaRecord {
            entity: entity.collect(),
            key: CONTROLLER_MUTATION_RATE.to_owned(),
            value: rate,
            remove: false,
        }]);
        fixture
    }

    /// Requests this number of partitions, and returns the error code and the throttle time.
    fn request_partitions(
        fixture: &mut TestCluster,
        version: i16,
        partitions: usize,
    ) -> (i16, i32) {
        let mut quota = MutationQuota::of(&fixture.decision_context(version), STRICT_SINCE);
        let code = quota.charge(partitions).err().map_or(0, |refusal| refusal.code());
        let wait = quota.throttle_time_ms();
        let decision = quota.save_in(Decision::answer(()));
        fixture.apply_decision(decision);
        (code, wait)
    }

    #[test]
    fn strict_request_is_refused_while_balance_negative() {
        let mut fixture = add_quota(TestCluster::new(), &[("user", "ANONYMOUS")], 2.0);
        // The bucket begins with 22 tokens. One request may take all of them, and more.
        assert_eq!(request_partitions(&mut fixture, 6, 22), (0, 0));
        assert_eq!(request_partitions(&mut fixture, 6, 100), (0, 0));
        assert_eq!(request_partitions(&mut fixture, 6, 1), (89, 50_000));
        fixture.advance_clocks(49_500);
        assert_eq!(request_partitions(&mut fixture, 6, 1), (89, 500));
        fixture.advance_clocks(500);
        assert_eq!(request_partitions(&mut fixture, 6, 1), (0, 0));
        assert_eq!(request_partitions(&mut fixture, 6, 1), (89, 500));
    }

    #[test]
    fn remaining_quota_is_reported() {
        let mut fixture = add_quota(TestCluster::new(), &[("user", "ANONYMOUS")], 2.0);
        assert_eq!(request_partitions(&mut fixture, 6, 33), (0, 0));
        let current_balance = |fixture: &TestCluster| {
            fixture.soft_state.mutations().balances(fixture.ticks)[0].clone()
        };
        let balance = current_balance(&fixture);
        assert_eq!((balance.user.as_deref(), balance.client_id), (Some("ANONYMOUS"), None));
        assert_eq!((balance.tokens, balance.wait_ms, balance.mutations_per_s), (-11.0, 5_500, 3.0));
        fixture.advance_clocks(5_500);
        assert_eq!((current_balance(&fixture).tokens, current_balance(&fixture).wait_ms), (0.0, 0));
        fixture.advance_clocks(60_000);
        assert_eq!(current_balance(&fixture).tokens, 22.0);
        assert!(current_balance(&fixture).mutations_per_s < 0.01);
    }

    #[test]
    fn permissive_request_succeeds_and_is_throttled() {
        let mut fixture = add_quota(TestCluster::new(), &[("client-id", "*")], 2.0);
        assert_eq!(request_partitions(&mut fixture, 5, 22), (0, 0));
        assert_eq!(request_partitions(&mut fixture, 5, 4), (0, 2_000));
        assert_eq!(request_partitions(&mut fixture, 5, 1), (0, 2_500));
    }

    #[test]
    fn most_specific_quota_applies() {
        let mut fixture = TestCluster::new();
        fixture.caller.client_id = Some("c".into());
        let mut limits: Vec<Vec<(&str, &str)>> = Vec::new();
        for client in ["*", "c"] {
            limits.push(vec![("client-id", client)]);
        }
        for user in ["*", "ANONYMOUS"] {
            limits.push(vec![("user", user)]);
            for client in ["*", "c"] {
                limits.push(vec![("client-id", client), ("user", user)]);
            }
        }
        limits.push(vec![("client-id", "other"), ("user", "ANONYMOUS")]);
        assert!(find_quota(&fixture.decision_context(6)).is_none());
        // Each quota is more specific than the one before, except the last one, which is for another user.
        for (rate, parts) in (1..).zip(&limits) {
            fixture = add_quota(fixture, parts, f64::from(rate));
            let (owner, actual) = find_quota(&fixture.decision_context(6)).expect("one counts");
            assert_eq!(actual, f64::from(rate.min(8)), "{parts:?}");
            let has_entity_type =
                |kind: &str| parts.iter().any(|(entity_type, _)| *entity_type == kind);
            assert_eq!(owner.user.is_some(), has_entity_type("user"), "{parts:?}");
            assert_eq!(owner.client_id.is_some(), has_entity_type("client-id"), "{parts:?}");
        }
    }

    #[test]
    fn quota_bucket_count_is_bounded() {
        let mut buckets = QuotaBuckets::default();
        let owner = |id: usize| QuotaOwner { user: Some(id.to_string()), client_id: None };
        for id in 0..=BUCKETS_MAX {
            let mut bucket = QuotaBucket::new_full(1.0, 20_000.0, Ticks(0));
            bucket.take_tokens(1 + id);
            buckets.put(owner(id), bucket);
        }
        assert_eq!(buckets.0.len(), BUCKETS_MAX);
        assert!(!buckets.0.contains_key(&owner(0)), "it had most");
        // Later most buckets are full again, and are removed.
        let later_time = Ticks(0).plus_ms(9_000 * 1000);
        buckets.put(owner(BUCKETS_MAX + 1), QuotaBucket::new_full(1.0, 1.0, later_time));
        assert_eq!(buckets.0.len(), 1 + BUCKETS_MAX + 1 - 9_000);
    }
}
