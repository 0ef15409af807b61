//! Replication slots. Each is a reader of all databases of its tenant, because a client names its
//! publications only when it starts to read. Only its creator and administrators may use it.

use std::sync::Arc;
use std::time::Duration;

use cluster::LockMode;
use execution::storage_error::storage_error;
use futures::future::BoxFuture;
use meta::{NewReader, Reader, ReaderKind, ReaderName};
use model::sqlstate;
use runtime::access::{Need, check_replicates};
use runtime::database::advisory_locks::{IfBusy, Owner, Until};
use runtime::database::slots::{Inheritance, Lsn, PLUGIN, SlotNote, lock_key};
use session::Session;
use session::state::notice::Notice;
use sql::statement::feeds::SlotCall;
use values::error::{Error, Result};

use crate::{duplicate, log, missing};

const KIND: &str = "replication slot";
const NAME_BYTES_MAX: usize = 63;
/// The last user of a slot may have left only just now.
pub const RELEASE_WAIT: Duration = Duration::from_secs(2);

/// How long a slot lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    UntilDropped,
    Connection,
}

/// A slot that no other session uses until this is dropped.
pub struct LockedSlot {
    pub reader: Reader,
    _lock: Owner,
}

/// Refuses a session that may not use slots.
pub fn check(session: &Session) -> Result<()> {
    check_replicates(&session.database().catalog(), session.identity())
}

/// Refuses a standby, whose slots only follow those of its primary.
pub fn check_no_standby(session: &Session) -> Result<()> {
    if session.database().catalog().standby().is_some() {
        return Err(storage_error(cluster::Error::ReadOnly)
            .hint("use the slot on the primary, or promote this standby"));
    }
    Ok(())
}

/// Creates a slot at the present. It replaces an inherited one that is unread.
pub async fn create(
    session: &Session,
    name: &str,
    plugin: &str,
    lifetime: Lifetime,
) -> Result<Reader> {
    check(session)?;
    let is_plain = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        let error = Error::new(
            sqlstate::INVALID_NAME,
            format!("replication slot name \"{name}\" is invalid"),
        );
        return Err(error.hint(format!(
            "use up to {NAME_BYTES_MAX} lower case letters, digits and underscores"
        )));
    }
    if plugin != PLUGIN {
        return Err(
            Error::unsupported(format!("the output plugin \"{plugin}\"")).hint("use pgoutput")
        );
    }
    if is_replaceable(session, name).await {
        remove(session, name, RELEASE_WAIT).await?;
    }
    let runtime = session.database();
    let note = SlotNote {
        owner: session.identity().user,
        database: session.tenant_name(),
        temporary: (lifetime == Lifetime::Connection)
            .then(|| (runtime.cluster().node(), runtime.started_ns())),
        ..SlotNote::default()
    };
    let new = NewReader {
        name: reader_name(session, name),
        databases: None,
        note: serde_json::json!(note).to_string(),
    };
    let reader = log(session).create_reader(new).await.map_err(|error| match error.kind() {
        model::ErrorKind::AlreadyExists => duplicate(KIND, name),
        _ => storage_error(error),
    })?;
    session.audit_event(&format!("CREATE_REPLICATION_SLOT {name}"), "ok");
    Ok(reader)
}

/// Takes a slot for this session alone.
pub async fn lock(session: &Session, name: &str, wait: Duration) -> Result<LockedSlot> {
    find(session, name).await?;
    let lock = session.actor.owner.another();
    match lock
        .lock(lock_key(name), LockMode::Exclusive, Until::BlockEnds, IfBusy::Wait(Some(wait)))
        .await
    {
        // Its last user may have moved it.
        Ok(_) => Ok(LockedSlot { reader: find(session, name).await?, _lock: lock }),
        Err(error) if error.sqlstate == sqlstate::LOCK_NOT_AVAILABLE => Err(Error::new(
            sqlstate::OBJECT_IN_USE,
            format!("replication slot \"{name}\" is active"),
        )),
        Err(error) => Err(error),
    }
}

/// Drops a slot that is not in use.
pub async fn remove(session: &Session, name: &str, wait: Duration) -> Result<()> {
    let slot = lock(session, name, wait).await?;
    log(session).drop_reader(&slot.reader.name).await.map_err(storage_error)?;
    session.audit_event(&format!("DROP_REPLICATION_SLOT {name}"), "ok");
    Ok(())
}

/// Runs a function for slots. Returns its row.
pub fn call<'a>(
    session: &'a Arc<Session>,
    call: &'a SlotCall,
) -> BoxFuture<'a, Result<Vec<String>>> {
    Box::pin(async move {
        match call {
            SlotCall::Drop { name } => {
                remove(session, name, RELEASE_WAIT).await.map(|()| vec![String::new()])
            }
            SlotCall::Create { name, plugin } => {
                let slot = match find(session, name).await {
                    // Its subscriber may have come back before the script that creates it again.
                    Ok(slot)
                        if !slot.is_lost()
                            && plugin == PLUGIN
                            && SlotNote::of(&slot).inherited.is_some() =>
                    {
                        let message = format!("{KIND} \"{name}\" goes on from the old primary");
                        session.notice(Notice::plain(message));
                        slot
                    }
                    _ => create(session, name, plugin, Lifetime::UntilDropped).await?,
                };
                Ok(vec![name.clone(), Lsn::after(slot.position).to_string()])
            }
        }
    })
}

/// Scripts for 0.3.0 create their slots again after a promotion.
async fn is_replaceable(session: &Session, name: &str) -> bool {
    let is_primary = !session.database().catalog().is_read_only();
    find(session, name)
        .await
        .is_ok_and(|slot| is_primary && SlotNote::of(&slot).inherited == Some(Inheritance::Unread))
}

async fn find(session: &Session, name: &str) -> Result<Reader> {
    check(session)?;
    check_no_standby(session)?;
    let found = log(session).reader(&reader_name(session, name)).await.map_err(storage_error)?;
    let reader = found.ok_or_else(|| missing(KIND, name))?;
    if SlotNote::of(&reader).owner != session.identity().user
        && session.check(Need::Administer).is_err()
    {
        return Err(Error::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            format!("replication slot \"{name}\" belongs to another user"),
        ));
    }
    Ok(reader)
}

fn reader_name(session: &Session, name: &str) -> ReaderName {
    ReaderName {
        tenant: Some(session.identity().tenant),
        kind: ReaderKind::Slot,
        name: name.to_owned(),
    }
}
