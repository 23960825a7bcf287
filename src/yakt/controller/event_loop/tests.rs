//! Slow decisions leave the worker to other tasks. Each decision advances a manual clock, so no test measures time.

use std::future::pending;

use kafka_protocol::messages::ApiVersionsResponse;

use super::*;
use crate::controller::mailbox::Mailbox;
use crate::controller::{BoxedFuture, ChangeSource, Proposal};
use crate::system::environment::spawn;
use yakt_core::api::{AnyResponse, AnyWriteRequest};
use yakt_core::base::ids::{BrokerId, Epoch, Uuid, Voter};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::{ManualClock, RandomSource};
use yakt_core::rules::test_cluster::TestCluster;
use yakt_core::rules::{Caller, Decision, DecisionContext};

/// It commits nothing. The requests here write no records.
struct SilentQuorum;

impl RaftClient for SilentQuorum {
    fn propose(&self, _: Proposal) {}
    fn barrier(&self, _: Epoch) {}
    fn resign(&self, _: Epoch) {}
    fn add_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(pending())
    }
    fn remove_voter(&self, _: BrokerId, _: Uuid) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(pending())
    }
    fn update_voter(&self, _: Voter) -> BoxedFuture<Result<(), Refusal>> {
        Box::pin(pending())
    }
}

struct SlowRequest {
    number: usize,
    broker: Option<BrokerId>,
    duration_ms: i64,
    clock: Arc<ManualClock>,
    decided: Arc<Mutex<Vec<usize>>>,
}

impl AnyWriteRequest for SlowRequest {
    fn decide(&self, _: &DecisionContext<'_>) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        self.clock.advance_ms(self.duration_ms);
        lock(&self.decided).push(self.number);
        Err(refusal::too_many_records())
    }
    fn refuse(&self, _: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(ApiVersionsResponse::default())
    }
    fn broker(&self) -> Option<BrokerId> {
        self.broker
    }
    fn needs_confirmation(&self) -> bool {
        false
    }
}

const CLIENT_REQUESTS: usize = 200;
const BROKER_REQUEST: usize = usize::MAX;

/// The requests that were decided between each two runs of another task. That task sends a broker's request after the first ones.
async fn decided_groups(duration_ms: i64) -> Vec<Vec<usize>> {
    let clock = Arc::new(ManualClock::at(1_000));
    let (quorum_events, receiver) = mpsc::unbounded_channel();
    let controller = QuorumController::new(Arc::default(), Vec::new(), RandomSource::seeded(1));
    let (event_loop, handle) =
        ControllerLoop::new(controller, Arc::clone(&clock) as _, Arc::new(SilentQuorum), receiver);
    let image = TestCluster::new().image;
    assert!(quorum_events.send(QuorumEvent::Leading { epoch: 3, image }).is_ok());
    let decided = Arc::new(Mutex::new(Vec::new()));
    let submit = move |number, broker, decided: &Arc<_>| {
        let (clock, decided) = (Arc::clone(&clock), Arc::clone(decided));
        let request = Box::new(SlowRequest { number, broker, duration_ms, clock, decided });
        drop(handle.submit(request, Caller::internal().into(), ChangeSource::Http, 0));
    };
    (0..CLIENT_REQUESTS).for_each(|number| submit(number, None, &decided));
    spawn(event_loop.run());
    let other_task = spawn(async move {
        let mut groups: Vec<Vec<usize>> = Vec::new();
        while groups.iter().map(Vec::len).sum::<usize>() <= CLIENT_REQUESTS {
            tokio::task::yield_now().await;
            let group = std::mem::take(&mut *lock(&decided));
            if group.is_empty() {
                continue;
            }
            if groups.is_empty() {
                submit(BROKER_REQUEST, Some(BrokerId(1)), &decided);
            }
            groups.push(group);
        }
        groups
    });
    other_task.await.unwrap()
}

#[tokio::test]
async fn other_tasks_and_brokers_pass_slow_requests() {
    let groups = decided_groups(STEP_MS_MAX).await;
    assert!(groups.iter().all(|group| group.len() == 1), "{groups:?}");
    let mut order = groups.concat();
    let position = order.iter().position(|number| *number == BROKER_REQUEST).unwrap();
    assert!(position <= 3, "{order:?}");
    order.remove(position);
    assert_eq!(order, Vec::from_iter(0..CLIENT_REQUESTS));
}

#[tokio::test]
async fn fast_requests_share_a_step_and_a_full_mailbox_has_pauses() {
    let groups = decided_groups(0).await;
    let largest_group = groups.iter().map(Vec::len).max().unwrap();
    assert!((REQUESTS_PER_POLL_MAX..CLIENT_REQUESTS).contains(&largest_group), "{groups:?}");
}
