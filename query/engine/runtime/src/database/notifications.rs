//! LISTEN and NOTIFY: the listeners of this node, and what waits for each.
//! Invariant: a listener gets the notifications of each sender once, in order. If it falls too far behind, senders
//! on its node are refused. Those on other nodes cannot be: their notifications are dropped, and the listener is warned.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use cluster::Relay;
use model::TenantId;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use values::error::{Error, Result};

use crate::database::backends::Backend;
use crate::database::messages::broadcast;

/// The most notifications of one transaction.
const UNSENT_MAX: usize = 10_000;
/// The most memory of the notifications that wait for one session.
const WAITING_BYTES_MAX: usize = 80 << 20;
/// What a notification costs beside its channel and payload.
const NOTIFICATION_BYTES: usize = 128;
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

impl Notification {
    fn bytes(&self) -> usize {
        NOTIFICATION_BYTES + self.channel.len() + self.payload.len()
    }
}

/// The notifications that wait for one session.
#[derive(Debug, Default)]
struct Unread {
    notifications: Vec<Notification>,
    bytes: usize,
    dropped_count: usize,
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

    fn of_tenant(&self, tenant: TenantId) -> Vec<Arc<Mailbox>> {
        let all: Vec<_> = self.mailboxes.lock().iter().filter_map(Weak::upgrade).collect();
        all.into_iter().filter(|one| one.backend.who.tenant == tenant).collect()
    }

    /// Refuses notifications for which a listener on this node has no room.
    fn check_room(&self, tenant: TenantId, notifications: &[Notification]) -> Result<()> {
        for listener in self.of_tenant(tenant) {
            let channels = listener.channels.lock();
            let wanted = notifications.iter().filter(|one| channels.contains(&one.channel));
            let bytes: usize = wanted.map(Notification::bytes).sum();
            if bytes > 0 && listener.heard.lock().bytes + bytes > WAITING_BYTES_MAX {
                let pid = listener.backend.pid();
                return Err(Error::new("54000", "too many notifications in the NOTIFY queue")
                    .detail(format!("The session with pid {pid} does not read its notifications."))
                    .hint("it must end its transaction, or be ended by pg_terminate_backend"));
            }
        }
        Ok(())
    }

    /// Hands the notifications of another node to a tenant's listeners that have room for them.
    pub(super) fn deliver(&self, tenant: TenantId, notifications: &[Notification]) {
        self.deliver_within(tenant, notifications, WAITING_BYTES_MAX);
    }

    fn deliver_within(&self, tenant: TenantId, notifications: &[Notification], bytes_max: usize) {
        for listener in self.of_tenant(tenant) {
            let channels = listener.channels.lock();
            let mut heard = listener.heard.lock();
            for one in notifications.iter().filter(|one| channels.contains(&one.channel)) {
                if heard.bytes + one.bytes() > bytes_max {
                    heard.dropped_count += 1;
                    continue;
                }
                heard.bytes += one.bytes();
                heard.notifications.push(one.clone());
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
    heard: Mutex<Unread>,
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
    /// 22023 for a name or a payload that is too long or empty, 54000 if a listener has no room.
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
            let told = vec![told];
            self.listeners.check_room(self.backend.who.tenant, &told)?;
            return self.deliver(told);
        }
        let mut untold = self.untold.lock();
        // As in PostgreSQL, the same is told once in a block.
        if !untold.contains(&told) {
            if untold.len() >= UNSENT_MAX {
                return Err(Error::new("54000", "too many notifications in a transaction"));
            }
            untold.push(told);
        }
        Ok(())
    }

    /// Checks before COMMIT that the listeners have room for the transaction's notifications.
    ///
    /// # Errors
    /// 54000.
    pub fn check_room(&self) -> Result<()> {
        let untold = self.untold.lock();
        if untold.is_empty() {
            return Ok(());
        }
        self.listeners.check_room(self.backend.who.tenant, &untold)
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
        // There was room. Senders that were checked at the same time may exceed it together.
        self.listeners.deliver_within(tenant, &told, usize::MAX);
        if let Some(relay) = self.listeners.relay.upgrade() {
            told.into_iter().for_each(|one| broadcast(&relay, tenant, one));
        }
        Ok(())
    }

    /// Returns what was heard since the last call.
    pub fn take_heard(&self) -> Vec<Notification> {
        let mut heard = self.heard.lock();
        heard.bytes = 0;
        std::mem::take(&mut heard.notifications)
    }

    /// Returns how many notifications of other nodes were dropped since the last call.
    pub fn take_dropped_count(&self) -> usize {
        std::mem::take(&mut self.heard.lock().dropped_count)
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
        let backend = Backend::new(Identity::of(model::UserId(1), TenantId(tenant)));
        Arc::new(Mailbox::new(Arc::clone(listeners), Arc::new(backend)))
    }

    #[test]
    fn a_listener_that_reads_nothing_counts_what_other_nodes_sent_in_vain() {
        let listeners = Arc::<Listeners>::default();
        let listener = mailbox(&listeners, 1);
        listener.listen("news").unwrap();
        let payload = "x".repeat(PAYLOAD_BYTES_MAX);
        let sent = [Notification { pid: 1, channel: "news".to_owned(), payload }];
        let room = WAITING_BYTES_MAX / sent[0].bytes();
        (0..room + 2).for_each(|_| listeners.deliver(TenantId(1), &sent));
        assert!(listener.backend.check().is_ok());
        assert_eq!((listener.take_heard().len(), listener.take_dropped_count()), (room, 2));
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
