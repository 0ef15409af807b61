//! A `watch` channel that wakes its receivers in the order in which they began to wait.
//!
//! Tokio's spreads them over eight lists at random, and no stable interface seeds that choice.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use openraft::async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

pub(crate) struct OrderedWatch;

pub(crate) struct Sender<T>(Arc<CloseOnDrop<T>>);

pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen_version: u64,
}

struct Channel<T> {
    value: RwLock<T>,
    /// Changes only under the write lock of `value`.
    version: AtomicU64,
    is_closed: AtomicBool,
    changed: Notify,
}

/// The one reference to a channel that all its senders share.
struct CloseOnDrop<T>(Arc<Channel<T>>);

impl Watch for OrderedWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            changed: Notify::new(),
        });
        (Sender(Arc::new(CloseOnDrop(Arc::clone(&channel)))), Receiver { channel, seen_version: 0 })
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if Arc::strong_count(&self.0.0) == 1 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let channel = &self.0.0;
        let mut value = channel.value.write();
        if !modify(&mut value) {
            return false;
        }
        channel.version.fetch_add(1, SeqCst);
        drop(value);
        channel.changed.notify_waiters();
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        let channel = Arc::clone(&self.0.0);
        Receiver { seen_version: channel.version.load(SeqCst), channel }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let changed = self.channel.changed.notified();
            // Read before the version, so that the last value of a closed channel is not missed.
            let is_closed = self.channel.is_closed.load(SeqCst);
            let version = self.channel.version.load(SeqCst);
            if std::mem::replace(&mut self.seen_version, version) != version {
                return Ok(());
            }
            if is_closed {
                return Err(RecvError(()));
            }
            changed.await;
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.borrow()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.value.read();
        self.seen_version = self.channel.version.load(SeqCst);
        value
    }
}

impl<T: OptionalSend + OptionalSync> Receiver<T> {
    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    /// Returns once the value meets a condition, or the channel is closed.
    pub(crate) async fn until(mut self, is_met: impl Fn(&T) -> bool) {
        while !is_met(&self.borrow_and_update()) {
            if self.changed().await.is_err() {
                return;
            }
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { channel: Arc::clone(&self.channel), seen_version: self.seen_version }
    }
}

impl<T> Drop for CloseOnDrop<T> {
    fn drop(&mut self) {
        self.0.is_closed.store(true, SeqCst);
        self.0.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_receiver_sees_each_change_once_and_the_last_one_before_the_end() {
        let (tx, mut rx) = OrderedWatch::channel(1);
        let mut poll = || rx.changed().now_or_never().map(|changed| changed.is_ok());
        assert!(!tx.clone().send_if_greater(0));
        assert_eq!(poll(), None);
        tx.send(2).unwrap();
        assert!(tx.subscribe().changed().now_or_never().is_none());
        assert_eq!([poll(), poll()], [Some(true), None]);
        tx.send(3).unwrap();
        drop(tx);
        assert_eq!([poll(), poll()], [Some(true), Some(false)]);
        assert_eq!(*rx.borrow(), 3);
    }
}
