//! Lets thousands of polls or streams take turns, so that the HTTP thread serves its other requests
//! between any two of them.

use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Wake, Waker, ready};

use tokio::sync::{mpsc, oneshot};

use super::open_connections::CONNECTIONS_MAX;
use crate::system::environment::spawn;
use yakt_core::base::locks::lock;

type TurnGrant = oneshot::Sender<()>;

/// Tasks that wait for their turn. Clones share the queue. Its first use starts the task that
/// grants the turns.
#[derive(Clone, Default)]
pub(super) struct TurnQueue(Arc<OnceLock<mpsc::Sender<TurnGrant>>>);

impl TurnQueue {
    /// Returns when all earlier tasks have had their turn. The turn ends when the caller waits again.
    pub(super) async fn wait_for_turn(&self) {
        let (grant, turn) = oneshot::channel();
        request_turn(self.sender(), grant);
        let _ = turn.await;
    }

    /// Awaits an event that many tasks share. The event only puts the caller into the queue: if it
    /// woke all tasks at once, other requests would wait behind them.
    pub(super) async fn resume_in_turn<F: Future>(&self, mut event: Pin<&mut F>) -> F::Output {
        loop {
            let (grant, turn) = oneshot::channel();
            let waker = TurnWaker { queue: self.sender().clone(), grant: Mutex::new(Some(grant)) };
            let waker = Waker::from(Arc::new(waker));
            if let Poll::Ready(output) = event.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            let _ = turn.await;
        }
    }

    fn sender(&self) -> &mpsc::Sender<TurnGrant> {
        self.0.get_or_init(|| {
            let (sender, receiver) = mpsc::channel(CONNECTIONS_MAX);
            spawn(grant_turns(receiver));
            sender
        })
    }
}

/// Holds back the next request of a connection until its turn. Programs poll again at once, and
/// reading a poll costs more than answering it. So a change first reaches all waiting polls.
#[derive(Default)]
pub(super) struct NextRequestTurn(Mutex<Option<oneshot::Receiver<()>>>);

impl NextRequestTurn {
    /// Puts the connection behind the tasks that are in this queue now.
    pub(super) fn enqueue(&self, queue: &TurnQueue) {
        let (grant, turn) = oneshot::channel();
        request_turn(queue.sender(), grant);
        *lock(&self.0) = Some(turn);
    }

    /// Ready if the connection may read.
    pub(super) fn poll_turn(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut pending_turn = lock(&self.0);
        if let Some(turn) = &mut *pending_turn {
            let _ = ready!(Pin::new(turn).poll(cx));
            *pending_turn = None;
        }
        Poll::Ready(())
    }
}

/// Requests one turn when it is woken.
struct TurnWaker {
    queue: mpsc::Sender<TurnGrant>,
    grant: Mutex<Option<TurnGrant>>,
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        if let Some(grant) = lock(&self.grant).take() {
            request_turn(&self.queue, grant);
        }
    }
}

/// If the queue is full or the runtime stops, the grant is dropped, and its task continues at once.
fn request_turn(queue: &mpsc::Sender<TurnGrant>, grant: TurnGrant) {
    let _ = queue.try_send(grant);
}

/// A task holds nothing during its turn, so one whose client does not read cannot block the others.
async fn grant_turns(mut requests: mpsc::Receiver<TurnGrant>) {
    while let Some(grant) = requests.recv().await {
        // This fails if the client has gone.
        let _ = grant.send(());
        // The runtime runs the other tasks and checks the sockets before it continues here.
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use tokio::sync::watch;
    use tokio::task::yield_now;

    use super::*;

    const TASKS: usize = 1_000;

    /// The most turns that pass between two runs of another task, until all tasks have had one.
    async fn most_turns_in_a_row(turn_count: &Arc<AtomicUsize>) -> usize {
        let turn_count = Arc::clone(turn_count);
        let other_task = tokio::spawn(async move {
            let (mut previous_count, mut longest_wait) = (turn_count.load(Relaxed), 0);
            while previous_count < TASKS {
                yield_now().await;
                let current_count = turn_count.load(Relaxed);
                longest_wait = longest_wait.max(current_count - previous_count);
                previous_count = current_count;
            }
            longest_wait
        });
        other_task.await.expect("the task ends")
    }

    #[tokio::test]
    async fn next_request_is_read_after_the_earlier_turns() {
        let queue = TurnQueue::default();
        let [first, second] = <[NextRequestTurn; 2]>::default();
        let may_read = |turn: &NextRequestTurn| {
            turn.poll_turn(&mut Context::from_waker(Waker::noop())).is_ready()
        };
        assert!(may_read(&first));
        first.enqueue(&queue);
        second.enqueue(&queue);
        assert!(!may_read(&first));
        std::future::poll_fn(|cx| second.poll_turn(cx)).await;
        assert!(may_read(&first) && may_read(&second));
    }

    #[tokio::test]
    async fn many_polls_do_not_starve_other_tasks() {
        let (queue, turn_count) = (TurnQueue::default(), Arc::new(AtomicUsize::new(0)));
        let (change_sender, changes) = watch::channel(());
        for _ in 0..TASKS {
            let (queue, turn_count) = (queue.clone(), Arc::clone(&turn_count));
            let mut changes = changes.clone();
            tokio::spawn(async move {
                queue.wait_for_turn().await;
                turn_count.fetch_add(1, Relaxed);
                queue.resume_in_turn(pin!(changes.changed())).await.expect("a change");
                turn_count.fetch_add(1, Relaxed);
            });
        }
        assert!((1..=3).contains(&most_turns_in_a_row(&turn_count).await));

        assert_eq!(turn_count.swap(0, Relaxed), TASKS, "none resumes without the event");
        change_sender.send_replace(());
        assert!((1..=3).contains(&most_turns_in_a_row(&turn_count).await));
    }
}
