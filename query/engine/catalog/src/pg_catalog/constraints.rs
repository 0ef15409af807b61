//! The rows of `pg_index` and `pg_constraint`.

use model::ordinary::{Action, Timing};
use values::pg_type as pg;

use crate::pg_catalog::exported::Exported;
use crate::pg_catalog::objects::Relation;
use crate::pg_catalog::parts::{ConstraintKind, Key, Reference};
use crate::pg_catalog::relations::{BTREE, collation, default_collation};
use crate::pg_catalog::rows::{Cell, Rows};

/// The operator class of all arrays.
const ARRAY_OPS: i32 = 10_000;

/// Adds the indexes of relations.
pub(super) fn indexes(
    rows: &mut Rows<'_>,
    relations: &[Relation],
    exported: &Exported,
    is_dump: bool,
) {
    // OID, method, name, type, whether it is the default.
    let classes = exported.fields("pg_opclass", [0, 1, 2, 6, 7]);
    let classes: Vec<_> = classes.filter(|[_, method, ..]| method.parse() == Ok(BTREE)).collect();
    let class = |written: Option<&str>, type_oid: i32| {
        let type_oid = if matches!(type_oid, pg::VARCHAR | pg::JSON) { pg::TEXT } else { type_oid };
        let found = classes.iter().find(|[_, _, name, of, usual]| match written {
            Some(written) => name == written,
            None => usual == "t" && of.parse() == Ok(type_oid),
        });
        found.and_then(|[oid, ..]| oid.parse().ok()).unwrap_or(ARRAY_OPS)
    };
    for one in relations {
        for index in &one.parts.indexes {
            let keys = || index.keys.iter().take(index.keys.len() - index.included_count);
            let type_of = |key: &Key| one.column(key.place).map_or(pg::TEXT, |own| own.type_oid);
            let of_texts = default_collation(pg::TEXT);
            let collations = keys().map(|key| one.column(key.place).map_or(of_texts, collation));
            let classes = keys().map(|key| class(key.class.as_deref(), type_of(key)));
            rows.add([
                ("indexrelid", index.oid.into()),
                ("indrelid", one.oid.into()),
                ("indnatts", index.keys.len().into()),
                ("indnkeyatts", keys().len().into()),
                ("indisunique", index.is_unique.into()),
                ("indnullsnotdistinct", index.nulls_are_equal.into()),
                ("indisprimary", index.is_primary.into()),
                ("indisexclusion", one.parts.exclusion(index).is_some().into()),
                ("indimmediate", true.into()),
                // pg_dump would leave an invalid index out in silence.
                ("indisvalid", (is_dump || !index.has_duplicates).into()),
                ("indisready", true.into()),
                ("indislive", true.into()),
                ("indkey", Cell::vector(index.keys.iter().map(|key| key.place))),
                ("indcollation", Cell::vector(collations)),
                ("indclass", Cell::vector(classes)),
                ("indoption", Cell::vector(keys().map(|key| key.options))),
                ("indexprs", index.expressions().into()),
                ("indpred", index.predicate.as_ref().map(|text| &text.full).into()),
            ]);
        }
    }
}

/// Adds the constraints of a relation.
pub(super) fn constraints(rows: &mut Rows<'_>, one: &Relation) {
    for constraint in &one.parts.constraints {
        let letter = match constraint.kind {
            ConstraintKind::PrimaryKey => "p",
            ConstraintKind::Unique => "u",
            ConstraintKind::Exclusion(_) => "x",
            ConstraintKind::Check(_) => "c",
            ConstraintKind::ForeignKey(_) => "f",
        };
        let end = constraint.reference().map_or(&constraint.text.full, |key| &key.rest);
        let common = [
            ("oid", constraint.oid.into()),
            ("conname", (&constraint.name).into()),
            ("connamespace", one.schema.into()),
            ("contype", letter.into()),
            ("convalidated", (!end.ends_with(table_definitions::written::NOT_VALID)).into()),
            ("conrelid", one.oid.into()),
            ("conindid", constraint.index.into()),
            ("confupdtype", " ".into()),
            ("confdeltype", " ".into()),
            ("confmatchtype", " ".into()),
            ("conislocal", true.into()),
            ("connoinherit", constraint.condition().is_none().into()),
            ("conkey", Cell::array(&constraint.places)),
            ("conbin", constraint.condition().map(|text| &text.full).into()),
        ];
        rows.add(common.into_iter().chain(constraint.reference().into_iter().flat_map(referred)));
    }
}

/// Returns the cells of a foreign key. They replace those that all constraints have.
fn referred(reference: &Reference) -> [(&str, Cell<'_>); 7] {
    let letter = |action: Action| match action {
        Action::NoAction => "a",
        Action::Restrict => "r",
        Action::Cascade => "c",
        Action::SetNull => "n",
        Action::SetDefault => "d",
    };
    let key = &reference.key;
    [
        ("condeferrable", (key.timing != Timing::NotDeferrable).into()),
        ("condeferred", (key.timing == Timing::Deferred).into()),
        ("confrelid", reference.parent.into()),
        ("confkey", Cell::array(&reference.places)),
        ("confupdtype", letter(key.on_update).into()),
        ("confdeltype", letter(key.on_delete).into()),
        ("confmatchtype", if key.is_full { "f" } else { "s" }.into()),
    ]
}
