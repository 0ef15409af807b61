//! Runs the tasks of one group as a single task of Tokio.
//!
//! A write passes through three tasks of openraft, which wake each other and themselves. Tokio wakes
//! a sleeping thread whenever a task wakes two others or itself, and that costs more than their work.
//! One task that blocks stalls the others, so this is only for groups that send no heartbeats.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll, Wake, Waker};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::task::AtomicWaker;
use futures::{FutureExt, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// The most futures that wait to join the task. Further ones get a task of their own.
const JOINING_MAX: usize = 8;
/// After so many polls in a row, the other tasks of the thread get their turn.
const POLLS_MAX: usize = 16;

tokio::task_local! {
    static JOINING: mpsc::Sender<BoxFuture<'static, ()>>;
}

/// A waker that only takes a note while its future is being polled.
#[derive(Default)]
struct RepollingWaker {
    is_polling: AtomicBool,
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for RepollingWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        if !self.is_polling.load(SeqCst) {
            self.task.wake();
        }
    }
}

/// Runs `start`. All that it [`spawn`]s shares one task, which ends with the last of them.
pub(crate) async fn in_shared_task<T>(start: impl Future<Output = T>) -> T {
    let (sender, mut joining) = mpsc::channel(JOINING_MAX);
    tokio::spawn(repolled(async move {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                next = joining.recv() => match next {
                    Some(future) => running.push(future),
                    None => break,
                },
                Some(()) = running.next() => {}
            }
        }
        drop(joining);
        while running.next().await.is_some() {}
    }));
    JOINING.scope(sender, start).await
}

/// Like [`tokio::spawn`], but within [`in_shared_task`] the future joins that task.
pub(super) fn spawn<T: Send + 'static>(
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    let place = JOINING.try_with(|sender| sender.clone().try_reserve_owned());
    let Ok(Ok(place)) = place else { return tokio::spawn(future) };
    let (sender, outcome) = oneshot::channel();
    let future = AssertUnwindSafe(Box::pin(future));
    place.send(Box::pin(async move {
        let ended = future.catch_unwind().await;
        if sender.send(ended).is_err() {
            tracing::trace!("nobody waits for the end of a task");
        }
    }));
    // This one sleeps until the end, and gives the handle its output or its panic.
    tokio::spawn(async move {
        match outcome.await {
            Ok(ended) => ended.unwrap_or_else(|panic| resume_unwind(panic)),
            // The runtime is shutting down, and cancels this task too.
            Err(_) => std::future::pending().await,
        }
    })
}

/// Polls a future again at once if it was woken during a poll.
async fn repolled<T>(future: impl Future<Output = T>) -> T {
    let (mut future, state) = (pin!(future), Arc::<RepollingWaker>::default());
    let waker = Waker::from(Arc::clone(&state));
    poll_fn(|context| {
        state.task.register(context.waker());
        for _ in 0..POLLS_MAX {
            state.is_polling.store(true, SeqCst);
            state.is_woken.store(false, SeqCst);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            // In this order: a wake from another thread is either seen here, or reaches the task.
            state.is_polling.store(false, SeqCst);
            if polled.is_ready() || !state.is_woken.load(SeqCst) {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn futures_share_one_task_and_each_handle_gets_its_output_or_panic() {
        let task = || spawn(async { tokio::task::id() });
        let start = async { (task(), spawn(async { resume_unwind(Box::new(())) }), task()) };
        let (first, failed, last): (_, JoinHandle<()>, _) = in_shared_task(start).await;
        let shared = first.await.unwrap();
        assert!(failed.await.unwrap_err().is_panic());
        assert_eq!(last.await.unwrap(), shared);
        assert_ne!(task().await.unwrap(), shared);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_wake_is_lost_between_the_futures_or_from_another_thread() {
        let relay = |mut from: mpsc::Receiver<u32>, to: mpsc::Sender<u32>| {
            spawn(async move {
                while let Some(number) = from.recv().await {
                    to.send(number).await.unwrap();
                }
            });
        };
        let [(input, first), (middle, second), (output, mut last)] = [1; 3].map(mpsc::channel);
        in_shared_task(async {
            [(first, middle), (second, output)].map(|(from, to)| relay(from, to))
        })
        .await;
        std::thread::spawn(move || (0..20_000).try_for_each(|number| input.blocking_send(number)));
        for number in 0..20_000 {
            assert_eq!(last.recv().await, Some(number));
        }
        assert_eq!(last.recv().await, None);
    }
}
