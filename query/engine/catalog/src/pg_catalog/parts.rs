//! The indexes, constraints and sequence of a relation, under their OIDs.
//!
//! Those of an ordinary table have ids of their own, and OIDs by the formula of relations: an index has the first of
//! its four, a constraint the last.

use std::sync::{Arc, OnceLock};

use model::ordinary::{ForeignKey, Sequence};
use model::{TableId, TableSchema};

use crate::pg_catalog::names::quoted;
use crate::pg_catalog::objects::{Attribute, Relation, object_oid};

/// What belongs to a relation besides its columns.
#[derive(Debug, Default)]
pub struct Parts {
    pub indexes: Vec<Index>,
    pub constraints: Vec<Constraint>,
    /// Whether it is on either side of a foreign key. Clients look for those only where `pg_class` has triggers.
    pub(crate) has_references: bool,
    pub(crate) is_ordinary: bool,
    pub(crate) is_partitioned: bool,
    /// The options of a hypertable.
    pub(crate) options: Vec<(String, String)>,
    pub sequence: Option<Numbering>,
    /// The columns of a view with the types that its query gives them, once they were asked for.
    pub(crate) typed_columns: OnceLock<Option<Vec<Attribute>>>,
}

/// SQL text with all parentheses, and as psql shows it.
#[derive(Clone, Debug, Default)]
pub struct Text {
    pub full: String,
    pub pretty: String,
}

/// An index that clients are shown.
#[derive(Debug)]
pub struct Index {
    pub oid: i32,
    pub name: String,
    pub(crate) is_unique: bool,
    pub(crate) is_primary: bool,
    pub(crate) nulls_are_equal: bool,
    /// The parts of its key, then the columns of INCLUDE.
    pub keys: Vec<Key>,
    pub(crate) included_count: usize,
    pub predicate: Option<Text>,
    /// The clause with its settings, unless they are the default ones.
    pub(crate) settings: Option<String>,
    pub(crate) has_duplicates: bool,
}

/// A part of an index's key.
#[derive(Debug)]
pub struct Key {
    /// The place of its column, from 1 on; 0 for an expression.
    pub(crate) place: i16,
    /// As `indoption` has them: 1 for DESC, and 2 for NULLS FIRST.
    pub(crate) options: i16,
    /// Its operator class, unless that is the default one.
    pub(crate) class: Option<String>,
    pub text: Text,
}

/// A constraint other than NOT NULL.
#[derive(Debug)]
pub struct Constraint {
    pub oid: i32,
    pub name: String,
    pub kind: ConstraintKind,
    /// The places of its columns, from 1 on.
    pub(crate) places: Vec<i16>,
    /// The OID of its index, which is the parent's for a foreign key; 0 for a CHECK.
    pub(crate) index: i32,
    /// Its definition. That of a foreign key ends before the name of the parent.
    pub text: Text,
}

/// What a constraint is.
#[derive(Debug)]
pub enum ConstraintKind {
    PrimaryKey,
    Unique,
    /// With the position of the key whose operator is `&&`.
    Exclusion(Option<usize>),
    /// With its condition.
    Check(Text),
    ForeignKey(Reference),
}

/// What a foreign key refers to.
#[derive(Debug)]
pub struct Reference {
    pub parent: i32,
    /// The places of the parent's columns, from 1 on.
    pub(crate) places: Vec<i16>,
    pub(crate) key: ForeignKey,
    /// The definition after the name of the parent.
    pub rest: String,
}

/// A sequence.
#[derive(Debug)]
pub struct Numbering {
    pub(crate) relation: Arc<TableSchema>,
    pub(crate) options: Sequence,
    pub(crate) type_oid: i32,
    /// The OID of the table and the place of the column that it is dropped with.
    pub owner: Option<(i32, i16)>,
    pub(crate) is_identity: bool,
}

impl Text {
    pub(super) fn same(text: String) -> Self {
        Self { full: text.clone(), pretty: text }
    }

    pub fn get(&self, is_pretty: bool) -> &str {
        if is_pretty { &self.pretty } else { &self.full }
    }
}

impl Index {
    /// Returns the list of its computed keys, as `indexprs` has it.
    pub(crate) fn expressions(&self) -> Option<String> {
        let computed = self.keys.iter().filter(|key| key.place == 0);
        let texts: Vec<&str> =
            computed.map(|key| sql::marks::unmarked(key.text.get(true))).collect();
        (!texts.is_empty()).then(|| texts.join(", "))
    }
}

impl Constraint {
    pub(crate) fn reference(&self) -> Option<&Reference> {
        match &self.kind {
            ConstraintKind::ForeignKey(reference) => Some(reference),
            _ => None,
        }
    }

    pub(crate) fn condition(&self) -> Option<&Text> {
        match &self.kind {
            ConstraintKind::Check(condition) => Some(condition),
            _ => None,
        }
    }
}

impl Parts {
    /// Returns the key of a series table as an index and a constraint.
    pub(super) fn of_key(one: &Relation) -> Self {
        let names: Vec<String> = one.key_columns().map(|key| quoted(&key.name)).collect();
        let list = names.join(", ");
        let key = |(place, name): (&i16, String)| Key {
            place: *place,
            options: 0,
            class: None,
            text: Text::same(name),
        };
        let index = Index {
            oid: one.key_index(),
            name: one.key_name.clone(),
            is_unique: true,
            is_primary: true,
            nulls_are_equal: false,
            included_count: 0,
            keys: one.key.iter().zip(names).map(key).collect(),
            predicate: None,
            settings: None,
            has_duplicates: false,
        };
        let constraint = Constraint {
            oid: one.key_constraint(),
            name: one.key_name.clone(),
            kind: ConstraintKind::PrimaryKey,
            places: one.key.clone(),
            index: index.oid,
            text: Text::same(format!("PRIMARY KEY ({list})")),
        };
        Self { indexes: vec![index], constraints: vec![constraint], ..Self::default() }
    }

    /// Returns the kind of the constraint that an index is, if that is an exclusion.
    pub(crate) fn exclusion(&self, index: &Index) -> Option<&ConstraintKind> {
        let mut kinds =
            self.constraints.iter().filter(|one| one.index == index.oid).map(|one| &one.kind);
        kinds.find(|kind| matches!(kind, ConstraintKind::Exclusion(_)))
    }

    pub fn index(&self, oid: i32) -> Option<&Index> {
        self.indexes.iter().find(|index| index.oid == oid)
    }

    pub fn constraint(&self, oid: i32) -> Option<&Constraint> {
        self.constraints.iter().find(|constraint| constraint.oid == oid)
    }

    /// Returns the conditions of CHECKs and of partial indexes.
    pub fn conditions(&self) -> impl Iterator<Item = &Text> {
        let checks = self.constraints.iter().filter_map(Constraint::condition);
        checks.chain(self.indexes.iter().flat_map(|index| &index.predicate))
    }
}

pub(super) fn constraint_oid(id: TableId) -> i32 {
    object_oid(id).saturating_add(3)
}
