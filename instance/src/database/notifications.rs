//! LISTEN and NOTIFY: the listeners of this node, and what waits for each.
//! Invariant: a listener gets the notifications of each sender once, in order. One that falls too far behind is terminated.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use cluster::Relay;
use model::TenantId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use values::error::{Error, Result};

use crate::database::backends::Backend;
use crate::database::messages::broadcast;

/// The most notifications that wait for one session.
const WAITING_MAX: usize = 10_000;
/// The longest name of a channel, and the longest payload.
const CHANNEL_BYTES_MAX: usize = 63;
const PAYLOAD_BYTES_MAX: usize = 7_999;
/// The most channels that a session listens on.
const CHANNELS_MAX: usize = 1_024;

/// What a session told all that listen on a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The process id of the session that told it.
    pub pid: i32,
    /// Where.
    pub channel: String,
    /// What.
    pub payload: String,
}

/// The sessions that listen.
#[derive(Debug, Default)]
pub struct Listeners {
    mailboxes: Mutex<Vec<Weak<Mailbox>>>,
    /// The way to those of other nodes.
    relay: Weak<Relay>,
}

impl Listeners {
    pub(super) fn new(relay: Weak<Relay>) -> Self {
        Self { mailboxes: Mutex::default(), relay }
    }

    /// Hands notifications to a tenant's listeners on this node.
    pub(super) fn deliver(&self, tenant: TenantId, notifications: &[Notification]) {
        let all: Vec<_> = self.mailboxes.lock().iter().filter_map(Weak::upgrade).collect();
        for listener in all.iter().filter(|one| one.backend.who.tenant == tenant) {
            let channels = listener.channels.lock();
            let mut heard = listener.heard.lock();
            for one in notifications.iter().filter(|one| channels.contains(&one.channel)) {
                if heard.len() >= WAITING_MAX {
                    let message = format!(
                        "terminating connection because {WAITING_MAX} notifications are unread"
                    );
                    listener.backend.terminate(Error::new("54000", message));
                    break;
                }
                heard.push_back(one.clone());
                listener.arrived.notify_one();
            }
        }
    }
}

/// What one session listens to, hears and is about to tell.
#[derive(Debug)]
pub struct Mailbox {
    listeners: Arc<Listeners>,
    backend: Arc<Backend>,
    channels: Mutex<BTreeSet<String>>,
    heard: Mutex<VecDeque<Notification>>,
    arrived: Notify,
    /// What is told once the block of statements is committed.
    untold: Mutex<Vec<Notification>>,
}

impl Mailbox {
    pub fn new(listeners: Arc<Listeners>, backend: Arc<Backend>) -> Self {
        Self {
            listeners,
            backend,
            channels: Mutex::default(),
            heard: Mutex::default(),
            arrived: Notify::new(),
            untold: Mutex::default(),
        }
    }

    /// Begins to listen on a channel.
    ///
    /// # Errors
    /// 53400 for too many channels.
    pub fn listen(self: &Arc<Self>, channel: &str) -> Result<()> {
        let mut channels = self.channels.lock();
        if channels.len() >= CHANNELS_MAX {
            let message = format!("more than {CHANNELS_MAX} channels are listened on");
            return Err(Error::new("53400", message));
        }
        if channels.is_empty() {
            let mut all = self.listeners.mailboxes.lock();
            all.retain(|one| one.strong_count() > 0);
            all.push(Arc::downgrade(self));
        }
        channels.insert(channel.to_owned());
        Ok(())
    }

    /// Ceases to listen on a channel, or on all.
    pub fn unlisten(&self, channel: Option<&str>) {
        let mut channels = self.channels.lock();
        match channel {
            Some(channel) => drop(channels.remove(channel)),
            None => channels.clear(),
        }
        if channels.is_empty() {
            let own = std::ptr::from_ref(self);
            self.listeners.mailboxes.lock().retain(|other| other.as_ptr() != own);
        }
    }

    /// Tells all that listen on a channel, at once or with the end of the block of statements.
    ///
    /// # Errors
    /// 22023 for a name or a payload that is too long or empty.
    pub fn tell(&self, channel: &str, payload: &str, in_block: bool) -> Result<()> {
        if channel.is_empty() {
            return Err(Error::new("22023", "channel name cannot be empty"));
        }
        if channel.len() > CHANNEL_BYTES_MAX {
            return Err(Error::new("22023", "channel name too long"));
        }
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(Error::new("22023", "payload string too long"));
        }
        let pid = self.backend.pid();
        let told = Notification { pid, channel: channel.to_owned(), payload: payload.to_owned() };
        if !in_block {
            return self.deliver(vec![told]);
        }
        let mut untold = self.untold.lock();
        // As in PostgreSQL, the same is told once in a block.
        if !untold.contains(&told) {
            if untold.len() >= WAITING_MAX {
                return Err(Error::new("54000", "too many notifications in a transaction"));
            }
            untold.push(told);
        }
        Ok(())
    }

    /// Returns how many notifications wait for COMMIT.
    pub fn unsent_count(&self) -> usize {
        self.untold.lock().len()
    }

    /// Drops all but the first notifications that wait for COMMIT.
    pub fn truncate_unsent(&self, count: usize) {
        self.untold.lock().truncate(count);
    }

    /// Ends a block of statements: what it told is heard, or forgotten.
    pub fn end_block(&self, keep: bool) -> Result<()> {
        let untold = std::mem::take(&mut *self.untold.lock());
        if keep { self.deliver(untold) } else { Ok(()) }
    }

    fn deliver(&self, told: Vec<Notification>) -> Result<()> {
        if told.is_empty() {
            return Ok(());
        }
        let tenant = self.backend.who.tenant;
        self.listeners.deliver(tenant, &told);
        if let Some(relay) = self.listeners.relay.upgrade() {
            told.into_iter().for_each(|one| broadcast(&relay, tenant, one));
        }
        Ok(())
    }

    /// Returns what was heard since the last call.
    pub fn take_heard(&self) -> Vec<Notification> {
        self.heard.lock().drain(..).collect()
    }

    /// Waits until something may have been heard.
    pub async fn wait(&self) {
        self.arrived.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Identity;

    fn mailbox(listeners: &Arc<Listeners>, tenant: u32) -> Arc<Mailbox> {
        let backend = Backend::new(Identity { user: model::UserId(1), tenant: TenantId(tenant) });
        Arc::new(Mailbox::new(Arc::clone(listeners), Arc::new(backend)))
    }

    #[test]
    fn a_listener_that_reads_nothing_is_terminated_before_it_misses_a_notification() {
        let listeners = Arc::default();
        let (listener, sender) = (mailbox(&listeners, 1), mailbox(&listeners, 1));
        listener.listen("news").unwrap();
        (0..WAITING_MAX).for_each(|_| sender.tell("news", "", false).unwrap());
        assert!(listener.backend.check().is_ok());
        sender.tell("news", "", false).unwrap();
        assert_eq!(listener.backend.check().unwrap_err().sqlstate, "54000");
    }

    #[test]
    fn who_listens_hears_what_is_told_in_its_tenant() {
        let listeners = Arc::<Listeners>::default();
        let session = |tenant| mailbox(&listeners, tenant);
        let (one, other, stranger) = (session(1), session(1), session(2));
        for listener in [&one, &stranger] {
            listener.listen("news").unwrap();
        }
        other.tell("news", "a", false).unwrap();
        other.tell("else", "b", false).unwrap();
        other.tell("news", "c", true).unwrap();
        other.tell("news", "c", true).unwrap();
        let heard =
            |of: &Mailbox| of.take_heard().into_iter().map(|one| one.payload).collect::<String>();
        assert_eq!(heard(&one), "a");
        other.end_block(true).unwrap();
        assert_eq!(heard(&one), "c");
        other.tell("news", "d", true).unwrap();
        other.end_block(false).unwrap();
        one.tell("news", "e", false).unwrap();
        assert_eq!(heard(&one), "e");
        one.unlisten(None);
        other.tell("news", "f", false).unwrap();
        assert_eq!((heard(&one), heard(&stranger)), (String::new(), String::new()));
        assert_eq!(other.tell("", "", false).unwrap_err().sqlstate, "22023");
    }
}
