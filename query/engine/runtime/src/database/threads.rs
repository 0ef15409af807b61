//! On which thread work is done: a connection's own, beside it, or one of those of queries.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use values::error::{Error, Result};
use values::token;

/// Runs what takes long where other tasks of the thread go on elsewhere meanwhile.
pub fn beside_the_network<T>(work: impl FnOnce() -> T) -> T {
    token::without_other_tasks(work)
}

/// Runs a future for a function that cannot await, until the statement is stopped.
pub fn wait_for<T: Send + 'static>(threads: &Handle, work: BoxFuture<'static, T>) -> Result<T> {
    use std::sync::mpsc::{RecvTimeoutError, sync_channel};
    const CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(20);
    values::shares::give_up_turn();
    beside_the_network(|| {
        let (sender, receiver) = sync_channel(1);
        let _task = AbortOnDrop(threads.spawn(async move {
            let output = work.await;
            sender.send(output).map_err(Error::internal)
        }));
        loop {
            match receiver.recv_timeout(CHECK_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => token::check()?,
                received => return received.map_err(Error::internal),
            }
        }
    })
}

/// A task that ends with who waits for it.
pub struct AbortOnDrop<T>(pub JoinHandle<Result<T>>);

impl<T> AbortOnDrop<T> {
    pub async fn finish(mut self) -> Result<T> {
        (&mut self.0).await.map_err(Error::internal)?
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Does work here until it waits for something, or says that it [`leave_connection_thread`], then goes on with it on other
/// threads. What is soon done needs no other thread, which would have to wake up for it, and this one for the
/// answer.
pub async fn run_inline_first<T: Send + 'static>(
    threads: &Handle,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    begin_here(threads, Box::pin(caught(work)), false).await
}

/// Like [`run_inline_first`]. Work that `is_brief` until it first waits takes less time than to hand the other tasks of
/// this thread to another one, so they wait for it.
pub async fn begin_here<T: Send + 'static>(
    threads: &Handle,
    mut work: BoxFuture<'static, Result<T>>,
    is_brief: bool,
) -> Result<T> {
    let mut begin = || {
        let _its_tasks_are_theirs = threads.enter();
        (&mut work).now_or_never()
    };
    let done = if is_brief { begin() } else { beside_the_network(begin) };
    match done {
        Some(done) => done,
        None => AbortOnDrop(threads.spawn(token::inherit(work))).finish().await,
    }
}

/// Has work that was begun by [`run_inline_first`] go on elsewhere.
pub async fn leave_connection_thread() {
    tokio::task::yield_now().await;
}

/// Makes an error of a panic: a fault in one statement ends that statement, not the connection.
pub async fn caught<T>(run: impl Future<Output = Result<T>>) -> Result<T> {
    let caught = AssertUnwindSafe(run).catch_unwind().await;
    caught.unwrap_or_else(|_| Err(Error::internal("a statement panicked; the log says where")))
}
