//! Statements about backups. Written out, they have no CONNECTION, which may hold keys.

use std::fmt;

use values::quoting::{dotted, name, text};

use super::FileOptions;

/// A statement about the backups in one store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupStatement {
    /// What is done.
    pub action: BackupAction,
    /// The name of a store in the settings, a folder or a URL.
    pub store: String,
    /// How a cloud is reached.
    pub connection: FileOptions,
}

/// What is done with a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupAction {
    /// BACKUP of a database, or of everything; now, or regularly.
    Take(Option<String>, Option<Regularly>),
    /// SHOW BACKUPS.
    Show,
    /// SHOW RESTORE POINTS.
    ShowPoints,
    /// VERIFY BACKUP of a name, or of the newest.
    Verify(Option<String>),
    /// DROP BACKUP.
    Drop {
        /// Which.
        backup: String,
        /// Whether it need not exist.
        if_exists: bool,
    },
    /// RESTORE from the backup of a name, or from the newest that has it.
    Restore(Restored, Option<String>, Option<RestoreTarget>),
}

/// How far a restore follows the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreTarget {
    /// `TO TIME`, as it was written.
    Time(String),
    /// `TO CUT`.
    Cut(u64),
    /// `TO LATEST`.
    Latest,
    /// `FOLLOW`: the cluster becomes a standby.
    Follow,
}

/// How a cluster is made the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion {
    /// `ALTER SYSTEM PROMOTE`.
    Fenced,
    /// `ALTER SYSTEM PROMOTE FORCE`.
    Forced,
    /// `SELECT pg_promote()`, which sets the fence too.
    Function,
}

/// `EVERY … KEEP … LOG …`, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Regularly {
    /// The interval.
    pub every_ns: i64,
    /// How long a backup is kept; `None`: until it is dropped.
    pub keep_ns: Option<i64>,
    /// How often the change log is archived, if it is.
    pub log_ns: Option<i64>,
}

/// What is restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restored {
    /// Everything.
    All,
    /// A database: its name in the backup, and its new one.
    Database(String, String),
    /// A table: its name in the backup, and its new one.
    Table(Vec<String>, Vec<String>),
}

impl BackupAction {
    /// Returns the statement's first words.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Take(..) => "BACKUP",
            Self::Show => "SHOW BACKUPS",
            Self::ShowPoints => "SHOW RESTORE POINTS",
            Self::Verify(_) => "VERIFY BACKUP",
            Self::Drop { .. } => "DROP BACKUP",
            Self::Restore(..) => "RESTORE",
        }
    }

    /// Returns whether it changes neither the store nor the cluster.
    pub fn only_reads(&self) -> bool {
        matches!(self, Self::Show | Self::ShowPoints | Self::Verify(_))
    }
}

impl fmt::Display for BackupStatement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Other programs take keys in URLs, so people may write them there.
        let store = text(if self.store.contains(['@', '?']) { "…" } else { &self.store });
        f.write_str(self.action.tag())?;
        match &self.action {
            BackupAction::Take(database, regularly) => {
                let what =
                    database.as_ref().map_or("ALL".into(), |one| format!("DATABASE {}", name(one)));
                write!(f, " {what} TO {store}{}", regularly.map_or("", |_| " EVERY …"))
            }
            BackupAction::Show | BackupAction::ShowPoints | BackupAction::Verify(None) => {
                write!(f, " FROM {store}")
            }
            BackupAction::Verify(Some(backup)) | BackupAction::Drop { backup, .. } => {
                write!(f, " {} FROM {store}", text(backup))
            }
            BackupAction::Restore(what, backup, target) => {
                match what {
                    Restored::All => f.write_str(" ALL"),
                    Restored::Database(old, new) => {
                        write!(f, " DATABASE {} AS {}", name(old), name(new))
                    }
                    Restored::Table(old, new) => {
                        write!(f, " TABLE {} AS {}", dotted(old), dotted(new))
                    }
                }?;
                write!(f, " FROM {store}")?;
                backup.iter().try_for_each(|backup| write!(f, " BACKUP {}", text(backup)))?;
                match target {
                    None => Ok(()),
                    Some(RestoreTarget::Time(time)) => write!(f, " TO TIME {}", text(time)),
                    Some(RestoreTarget::Cut(cut)) => write!(f, " TO CUT {cut}"),
                    Some(RestoreTarget::Latest) => f.write_str(" TO LATEST"),
                    Some(RestoreTarget::Follow) => f.write_str(" FOLLOW"),
                }
            }
        }
    }
}
