//! The statements that define publications, and subscriptions with destinations.

use super::FileOptions;

/// CREATE, ALTER or DROP of one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedStatement {
    CreatePublication {
        name: String,
        if_not_exists: bool,
        objects: Vec<PublishedObject>,
        options: FileOptions,
    },
    AlterPublication {
        name: String,
        action: PublicationAction,
    },
    DropPublications {
        names: Vec<String>,
        if_exists: bool,
    },
    Subscription {
        name: String,
        database: String,
        action: SubscriptionAction,
    },
}

/// APPLY REJECTS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyRejects {
    pub database: String,
    /// `None` for all tables.
    pub table: Option<String>,
    /// Whether it also takes the rejects that later changes may have outdated.
    pub is_forced: bool,
    /// Whether rows past the TTL are added to the downsampled windows of their table.
    pub downsamples: bool,
}

/// What a publication lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishedObject {
    AllTables,
    /// `None` for the session's.
    Database(Option<String>),
    Table {
        name: Vec<String>,
        columns: Vec<String>,
        filter: Option<String>,
    },
}

/// What ALTER PUBLICATION does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublicationAction {
    Add(Vec<PublishedObject>),
    Replace(Vec<PublishedObject>),
    Remove(Vec<PublishedObject>),
    Set(FileOptions),
    Rename(String),
    /// `None` for the session's user.
    Owner(Option<String>),
}

/// What is done with a subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionAction {
    Create { clauses: SubscriptionClauses, if_not_exists: bool },
    Redefine(SubscriptionClauses),
    Set(FileOptions),
    Reset(Vec<String>),
    Drop { if_exists: bool },
}

/// The clauses of a subscription from DESTINATIONS on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionClauses {
    pub is_any: bool,
    pub destinations: Vec<String>,
    pub table: Option<String>,
    pub columns: Vec<String>,
    pub filter: Option<String>,
    pub options: FileOptions,
}

/// A query that only calls a function for replication slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotCall {
    Create { name: String, plugin: String },
    Drop { name: String },
}

impl FeedStatement {
    /// Returns its command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::CreatePublication { .. } => "CREATE PUBLICATION",
            Self::AlterPublication { .. } => "ALTER PUBLICATION",
            Self::DropPublications { .. } => "DROP PUBLICATION",
            Self::Subscription { action: SubscriptionAction::Create { .. }, .. } => {
                "CREATE SUBSCRIPTION"
            }
            Self::Subscription { action: SubscriptionAction::Drop { .. }, .. } => {
                "DROP SUBSCRIPTION"
            }
            Self::Subscription { .. } => "ALTER SUBSCRIPTION",
        }
    }

    /// Returns the names of its objects, for the audit log.
    pub fn subject(&self) -> String {
        match self {
            Self::CreatePublication { name, .. } | Self::AlterPublication { name, .. } => {
                name.clone()
            }
            Self::DropPublications { names, .. } => names.join(", "),
            Self::Subscription { name, database, .. } => format!("{name} ON {database}"),
        }
    }

    /// Returns whether it changes readers of the log, which no rollback undoes.
    pub fn changes_readers(&self) -> bool {
        matches!(self, Self::Subscription { .. })
    }
}

impl SlotCall {
    /// Returns the columns of its result.
    pub fn columns(&self) -> &'static [&'static str] {
        match self {
            Self::Create { .. } => &["slot_name", "lsn"],
            Self::Drop { .. } => &["pg_drop_replication_slot"],
        }
    }
}
