//! Lets thousands of tasks take turns, so that their threads serve other tasks between any two rounds.
//!
//! A round is less than a millisecond of work. A task holds nothing during its turn, so one whose client does not read cannot
//! block the others.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Wake, Waker, ready};

use tokio::sync::{mpsc, oneshot};

use super::environment::spawn;
use yakt_core::base::locks::lock;

/// The work of one round. An item is a topic, a partition or another object, and takes about 0.4 µs.
pub(crate) const ROUND_ITEMS_MAX: usize = 2_000;
/// Each turn also counts this much, for the system calls of its request.
const ITEMS_PER_TURN: usize = 50;
/// Most waiting tasks: one for each connection of a listener. A further one continues at once.
const WAITING_MAX: usize = 16_384;
/// If the newest task comes first, one of this many rounds is for the oldest, so that none waits without limit.
const ROUNDS_PER_OLDEST: usize = 4;

/// The items of a turn, and the signal that grants it.
type TurnRequest = (usize, oneshot::Sender<()>);

/// Tasks that wait for their turn. Clones share the queue. Its first wait starts the task that grants the turns, so all its
/// tasks should run on the same threads.
#[derive(Clone, Default)]
pub(crate) struct TurnQueue {
    sender: Arc<OnceLock<mpsc::Sender<TurnRequest>>>,
    /// The items of this round. They stay at or above the limit while tasks wait.
    round_items: Arc<AtomicUsize>,
    is_newest_first: bool,
}

impl TurnQueue {
    pub(crate) fn newest_first() -> Self {
        Self { is_newest_first: true, ..Self::default() }
    }

    /// Returns when the caller may work on this many items, which is at once unless the round is used up.
    pub(crate) async fn take(&self, items: usize) {
        if let Some(turn) = self.take_or_enqueue(items) {
            let _ = turn.await;
        }
    }

    /// Returns when all earlier tasks have had their turn. This one takes a whole round, and ends when the caller waits again.
    pub(crate) async fn wait_for_turn(&self) {
        let _ = self.enqueue(ROUND_ITEMS_MAX).await;
    }

    /// Awaits an event that many tasks share. The event only puts the caller into the queue: if it
    /// woke all tasks at once, other requests would wait behind them.
    pub(crate) async fn resume_in_turn<F: Future>(&self, mut event: Pin<&mut F>) -> F::Output {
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

    fn take_or_enqueue(&self, items: usize) -> Option<oneshot::Receiver<()>> {
        let items = items.min(ROUND_ITEMS_MAX) + ITEMS_PER_TURN;
        (self.round_items.fetch_add(items, Relaxed) >= ROUND_ITEMS_MAX).then(|| self.enqueue(items))
    }

    /// If the queue is full or the runtime stops, the grant is dropped, and its task continues at once.
    fn enqueue(&self, items: usize) -> oneshot::Receiver<()> {
        let (grant, turn) = oneshot::channel();
        let _ = self.sender().try_send((items, grant));
        turn
    }

    fn sender(&self) -> &mpsc::Sender<TurnRequest> {
        self.sender.get_or_init(|| {
            let (sender, receiver) = mpsc::channel(WAITING_MAX);
            spawn(grant_turns(receiver, Arc::clone(&self.round_items), self.is_newest_first));
            sender
        })
    }
}

/// The place in a queue of a connection, which is no future and goes on with other work while it waits.
#[derive(Default)]
pub(crate) struct ConnectionTurn(Option<oneshot::Receiver<()>>);

impl ConnectionTurn {
    /// Whether the connection may work on this many items now. If not, it is woken when it may.
    pub(crate) fn take(&mut self, queue: &TurnQueue, items: usize, cx: &mut Context<'_>) -> bool {
        if self.0.is_none() {
            self.0 = queue.take_or_enqueue(items);
        }
        self.poll_turn(cx).is_ready()
    }

    /// Puts the connection behind the tasks that are in this queue now, for a whole round.
    pub(crate) fn enqueue(&mut self, queue: &TurnQueue) {
        self.0 = Some(queue.enqueue(ROUND_ITEMS_MAX));
    }

    /// Ready unless the connection waits.
    pub(crate) fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(turn) = &mut self.0 {
            let _ = ready!(Pin::new(turn).poll(cx));
            self.0 = None;
        }
        Poll::Ready(())
    }
}

/// Requests one turn when it is woken.
struct TurnWaker {
    queue: mpsc::Sender<TurnRequest>,
    grant: Mutex<Option<oneshot::Sender<()>>>,
}

impl Wake for TurnWaker {
    fn wake(self: Arc<Self>) {
        if let Some(grant) = lock(&self.grant).take() {
            let _ = self.queue.try_send((ROUND_ITEMS_MAX, grant));
        }
    }
}

async fn grant_turns(
    mut requests: mpsc::Receiver<TurnRequest>,
    round_items: Arc<AtomicUsize>,
    is_newest_first: bool,
) {
    let (mut waiting, mut round_number) = (VecDeque::new(), 0);
    while let Some(request) = requests.recv().await {
        waiting.push_back(request);
        let mut granted_items = 0;
        while !waiting.is_empty() {
            // The runtime runs the other tasks and checks the sockets before it continues here.
            tokio::task::yield_now().await;
            while waiting.len() < WAITING_MAX
                && let Ok(request) = requests.try_recv()
            {
                waiting.push_back(request);
            }
            (granted_items, round_number) = (0, (round_number + 1) % ROUNDS_PER_OLDEST);
            let is_for_newest = is_newest_first && round_number != 0;
            while granted_items < ROUND_ITEMS_MAX
                && let Some((items, grant)) =
                    if is_for_newest { waiting.pop_back() } else { waiting.pop_front() }
            {
                // This fails if the client has gone.
                granted_items += grant.send(()).map_or(0, |()| items);
            }
        }
        round_items.store(granted_items, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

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
    async fn other_tasks_run_after_each_round() {
        for items in [0, 100, 1_000, 1_000_000] {
            let (queue, turn_count) = (TurnQueue::default(), Arc::new(AtomicUsize::new(0)));
            for _ in 0..TASKS {
                let (queue, turn_count) = (queue.clone(), Arc::clone(&turn_count));
                tokio::spawn(async move {
                    queue.take(items).await;
                    turn_count.fetch_add(1, Relaxed);
                });
            }
            let turns_per_round = ROUND_ITEMS_MAX.div_ceil(items + ITEMS_PER_TURN);
            assert!(most_turns_in_a_row(&turn_count).await <= 3 * turns_per_round, "{items} items");
        }
    }

    #[tokio::test]
    async fn connections_get_their_turns_in_the_order_of_the_queue() {
        for (queue, expected) in [
            (TurnQueue::default(), [0, 1, 2, 3, 4, 5]),
            (TurnQueue::newest_first(), [5, 4, 3, 0, 2, 1]),
        ] {
            let order = Arc::new(Mutex::new(Vec::new()));
            let tasks = [0, 1, 2, 3, 4, 5].map(|number| {
                let (mut turn, order) = (ConnectionTurn::default(), Arc::clone(&order));
                turn.enqueue(&queue);
                tokio::spawn(async move {
                    std::future::poll_fn(|cx| turn.poll_turn(cx)).await;
                    lock(&order).push(number);
                })
            });
            futures::future::join_all(tasks).await;
            assert_eq!(*lock(&order), expected);
        }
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
