//! Simulated processes. All tasks share one runtime, and each belongs to the process that has spawned it. So a process can be
//! paused, as by SIGSTOP, and killed, as by SIGKILL.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::hosts::Host;
use super::world;
use yakt_core::base::locks::lock;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Process>>> = const { RefCell::new(None) };
    static IS_SPAWNING: Cell<bool> = const { Cell::new(false) };
}

pub(super) struct Process {
    pub(super) host: Host,
    /// Wakes the tasks that stand for threads and wait for a message.
    pub(super) message_signal: Notify,
    /// Each task that stands for a thread holds a clone.
    pub(super) threads: Arc<()>,
    state: Mutex<ProcessState>,
}

#[derive(Default)]
struct ProcessState {
    is_paused: bool,
    is_killed: bool,
    task_count: u64,
    /// The tasks that have begun, in this order.
    wakers: BTreeMap<u64, Waker>,
}

impl Process {
    pub(super) fn new(host: Host) -> Arc<Self> {
        let (message_signal, threads, state) = Default::default();
        Arc::new(Self { host, message_signal, threads, state })
    }

    /// The process whose task is running.
    pub(super) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok().flatten()
    }

    pub(super) fn spawn<F>(self: &Arc<Self>, future: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = Task { process: Arc::clone(self), number: None, future: Some(Box::pin(future)) };
        IS_SPAWNING.set(true);
        let handle = tokio::spawn(task);
        IS_SPAWNING.set(false);
        handle
    }

    /// The timers of a paused process expire, and its sockets receive. Its tasks notice that when it resumes.
    pub(super) fn set_paused(&self, is_paused: bool) {
        let mut state = lock(&self.state);
        if std::mem::replace(&mut state.is_paused, is_paused) && !is_paused {
            state.wakers.values().for_each(Waker::wake_by_ref);
        }
    }

    /// No task continues. Each is dropped at its next turn, which closes its sockets and files.
    pub(super) fn kill(&self) {
        let mut state = lock(&self.state);
        state.is_killed = true;
        state.wakers.values().for_each(Waker::wake_by_ref);
    }

    pub(super) fn is_killed(&self) -> bool {
        lock(&self.state).is_killed
    }

    /// Whether it is neither killed nor paused.
    pub(super) fn is_running(&self) -> bool {
        let state = lock(&self.state);
        !state.is_killed && !state.is_paused
    }

    pub(super) fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        /// Leaves the process also after a panic.
        struct Entered(Option<Arc<Process>>);
        impl Drop for Entered {
            fn drop(&mut self) {
                let process = CURRENT.replace(self.0.take());
                if let Some(process) = process.filter(|_| std::thread::panicking()) {
                    world::fail("panic", format_args!("a task of {} has panicked", process.host));
                }
            }
        }
        let _entered = Entered(CURRENT.replace(Some(Arc::clone(self))));
        work()
    }
}

/// A task that does not belong to its process would survive it.
#[cfg(tokio_unstable)]
pub(super) fn check_spawn(location: &std::panic::Location<'_>) {
    if Process::current().is_some() && !IS_SPAWNING.get() {
        world::fail("seams", format_args!("{location} must use environment::spawn"));
    }
}

struct Task<F> {
    process: Arc<Process>,
    number: Option<u64>,
    future: Option<Pin<Box<F>>>,
}

impl<F> Task<F> {
    fn end(&mut self) {
        let future = self.future.take();
        self.process.enter(|| drop(future));
        let _waker = self.number.and_then(|it| lock(&self.process.state).wakers.remove(&it));
    }
}

impl<F: Future> Future for Task<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let task = self.get_mut();
        let (is_killed, is_paused) = {
            let mut state = lock(&task.process.state);
            if task.number.is_none() {
                let number = state.task_count;
                (task.number, state.task_count) = (Some(number), number + 1);
                state.wakers.insert(number, cx.waker().clone());
            }
            (state.is_killed, state.is_paused)
        };
        if is_killed {
            task.end();
        }
        match &mut task.future {
            Some(future) if !is_paused => task.process.enter(|| future.as_mut().poll(cx)),
            _ => Poll::Pending,
        }
    }
}

impl<F> Drop for Task<F> {
    fn drop(&mut self) {
        self.end();
    }
}
