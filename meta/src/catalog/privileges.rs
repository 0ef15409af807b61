//! Sets of privileges, their shorthand, and the kinds of objects that have them.

use std::ops::{BitAnd, BitOr, Sub};

use serde::{Deserialize, Serialize};

/// A set of privileges. Bit `n` is entry `n` of [`Self::NAMES`].
// FORMAT: docs/formats/meta.md, version 6
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Privileges(u16);

#[allow(missing_docs, reason = "the constants have the names of SQL")]
impl Privileges {
    pub const NONE: Self = Self(0);
    pub const INSERT: Self = Self(1);
    pub const SELECT: Self = Self(1 << 1);
    pub const UPDATE: Self = Self(1 << 2);
    pub const DELETE: Self = Self(1 << 3);
    pub const TRUNCATE: Self = Self(1 << 4);
    pub const REFERENCES: Self = Self(1 << 5);
    pub const TRIGGER: Self = Self(1 << 6);
    pub const EXECUTE: Self = Self(1 << 7);
    pub const USAGE: Self = Self(1 << 8);
    pub const CREATE: Self = Self(1 << 9);
    pub const TEMPORARY: Self = Self(1 << 10);
    pub const CONNECT: Self = Self(1 << 11);
    /// Lets new rows add their table or their columns.
    pub const EXTEND: Self = Self(1 << 14);
    /// The rights of the owner, except to grant.
    pub const ALTER: Self = Self(1 << 15);
    /// The two that PostgreSQL lacks.
    pub const NONSTANDARD: Self = Self(Self::EXTEND.0 | Self::ALTER.0);
    /// INSERT, UPDATE and DELETE.
    pub const WRITE: Self = Self(Self::INSERT.0 | Self::UPDATE.0 | Self::DELETE.0);
    /// Those that can be granted on a column.
    pub const OF_COLUMNS: Self =
        Self(Self::SELECT.0 | Self::INSERT.0 | Self::UPDATE.0 | Self::REFERENCES.0);

    /// The letter and the name of each, in the order in which PostgreSQL writes them.
    pub const NAMES: [(char, &str); 16] = [
        ('a', "INSERT"),
        ('r', "SELECT"),
        ('w', "UPDATE"),
        ('d', "DELETE"),
        ('D', "TRUNCATE"),
        ('x', "REFERENCES"),
        ('t', "TRIGGER"),
        ('X', "EXECUTE"),
        ('U', "USAGE"),
        ('C', "CREATE"),
        ('T', "TEMPORARY"),
        ('c', "CONNECT"),
        ('s', "SET"),
        ('A', "ALTER_SYSTEM"),
        ('E', "EXTEND"),
        ('O', "ALTER"),
    ];

    /// Finds a privilege by its name in any case.
    pub fn named(name: &str) -> Option<Self> {
        let at = Self::NAMES.iter().position(|(_, own)| own.eq_ignore_ascii_case(name));
        at.map(|at| Self(1 << at)).or(name.eq_ignore_ascii_case("temp").then_some(Self::TEMPORARY))
    }

    /// Returns each of its privileges with its letter and its name.
    pub fn each(self) -> impl Iterator<Item = (Self, char, &'static str)> {
        let all = Self::NAMES
            .into_iter()
            .zip(0..)
            .map(|((letter, name), at)| (Self(1 << at), letter, name));
        all.filter(move |(one, ..)| self.contains(*one))
    }

    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    pub fn contains(self, other: Self) -> bool {
        self & other == other
    }

    pub fn intersects(self, other: Self) -> bool {
        !(self & other).is_empty()
    }

    /// Returns those of a schema or a tenant that hold for all its relations.
    #[must_use]
    pub fn on_relations(self) -> Self {
        self & Level::All.on(SecurableKind::Table)
    }

    /// Returns the privileges on sequences that go with these on tables.
    #[must_use]
    pub fn on_sequences(self) -> Self {
        let usage = if self.contains(Self::INSERT) { Self::USAGE } else { Self::NONE };
        (self & (Self::SELECT | Self::UPDATE)) | usage
    }
}

impl BitOr for Privileges {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Privileges {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

impl FromIterator<Self> for Privileges {
    fn from_iter<I: IntoIterator<Item = Self>>(all: I) -> Self {
        all.into_iter().fold(Self::NONE, BitOr::bitor)
    }
}

/// Shorthand for a set of privileges. Each level includes the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// To read rows.
    Read,
    /// To write and delete rows.
    Write,
    /// To create, change and drop objects.
    All,
}

impl Level {
    /// Returns its name in SQL.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::All => "ALL",
        }
    }

    /// Returns the privileges that it stands for on a kind of object.
    pub fn on(self, kind: SecurableKind) -> Privileges {
        use Privileges as P;
        let on_tables = match self {
            Self::Read => P::SELECT,
            Self::Write => P::SELECT | P::WRITE | P::TRUNCATE | P::EXTEND,
            Self::All => SecurableKind::Table.all() | P::NONSTANDARD,
        };
        match (kind, self) {
            (SecurableKind::Table, _) => on_tables,
            (SecurableKind::Schema, Self::All) => on_tables | kind.all(),
            (SecurableKind::Schema, _) => on_tables | P::USAGE,
            (SecurableKind::Database, _) => (on_tables - P::ALTER) | P::CONNECT,
            (SecurableKind::Sequence, _) => on_tables.on_sequences() | (on_tables & P::ALTER),
            (SecurableKind::Function | SecurableKind::Type, _) => P::NONE,
        }
    }

    /// Returns the highest level that some privileges on a kind of object include.
    pub fn within(privileges: Privileges, kind: SecurableKind) -> Option<Self> {
        [Self::All, Self::Write, Self::Read]
            .into_iter()
            .find(|one| !one.on(kind).is_empty() && privileges.contains(one.on(kind)))
    }
}

/// A kind of object that has an owner, in PostgreSQL's terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SecurableKind {
    /// A tenant.
    Database,
    /// A database of a tenant.
    Schema,
    /// A table or a view.
    Table,
    /// A sequence.
    Sequence,
    /// A function or a procedure.
    Function,
    /// An enum.
    Type,
}

impl SecurableKind {
    /// Returns what `ALL PRIVILEGES` means.
    pub fn all(self) -> Privileges {
        use Privileges as P;
        match self {
            Self::Database => P::CREATE | P::TEMPORARY | P::CONNECT,
            Self::Schema => P::USAGE | P::CREATE,
            Self::Table => P::SELECT | P::WRITE | P::TRUNCATE | P::REFERENCES | P::TRIGGER,
            Self::Sequence => P::SELECT | P::UPDATE | P::USAGE,
            Self::Function => P::EXECUTE,
            Self::Type => P::USAGE,
        }
    }

    /// Returns what `PUBLIC` has until that is revoked.
    pub fn public(self) -> Privileges {
        match self {
            Self::Database => Privileges::TEMPORARY | Privileges::CONNECT,
            Self::Function | Self::Type => self.all(),
            Self::Schema | Self::Table | Self::Sequence => Privileges::NONE,
        }
    }

    /// Returns the word that messages have for it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Schema => "schema",
            Self::Table => "table",
            Self::Sequence => "sequence",
            Self::Function => "function",
            Self::Type => "type",
        }
    }
}
