//! Ordinary tables and sequences as relations.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use meta::Catalog;
use model::ordinary::{
    self as defined, ColumnDefault, ColumnType, IndexKey, IndexKind, OrdinaryColumn, OrdinaryTable,
    Sequence,
};
use model::{ColumnId, TableId, TableSchema};
use table_definitions::written::dump::column_kind;
use table_definitions::written::dump::hypertable_options;
use table_definitions::written::{Writer, columns_in, generation, listed_type, referred_columns};
use typing::{SqlType, TypeModifier};
use values::pg_type as pg;

use crate::pg_catalog::enums::column_oid;
use crate::pg_catalog::names::is_plain;
use crate::pg_catalog::objects::{
    Attribute, Relation, RelationKind, object_oid, place, relation_oid, schema_oid, table_oid,
};
use crate::pg_catalog::parts::{
    Constraint, ConstraintKind, Index, Key, Numbering, Parts, Reference, Text, constraint_oid,
};
use runtime::access::Object;

/// Returns the ordinary tables, the hypertables and the sequences of a database.
pub(super) fn relations(catalog: &Catalog, database: &meta::Database) -> Vec<Relation> {
    let tables = catalog.referring_databases(database.id).flat_map(|one| catalog.relations(one));
    let tables = tables.filter_map(|one| one.definition());
    let parents: HashSet<TableId> =
        tables.flat_map(|table| &table.foreign_keys).map(|key| key.parent).collect();
    let relation = |one: &Arc<TableSchema>| {
        let (kind, columns, parts) = if let Some(table) = one.definition() {
            let columns = table
                .columns
                .iter()
                .map(|column| attribute(catalog, database, table, column))
                .collect();
            let options = one
                .hypertable()
                .filter(|_| table.partitioning.is_none())
                .map(hypertable_options)
                .unwrap_or_default();
            let has_references = parents.contains(&one.id)
                || !table.foreign_keys.is_empty()
                || !table.triggers.is_empty();
            (
                RelationKind::Table,
                columns,
                Parts {
                    has_references,
                    options,
                    is_partitioned: table.partitioning.is_some(),
                    ..parts(catalog, table)
                },
            )
        } else {
            let sequence = Some(numbering(catalog, one, one.sequence()?));
            (RelationKind::Sequence, sequence_columns(), Parts { sequence, ..Parts::default() })
        };
        Some(Relation {
            oid: table_oid(one),
            schema: schema_oid(database.id),
            schema_name: database.name.clone(),
            name: one.name.clone(),
            kind,
            object: Some(Object::table(database.id, one.id)),
            columns,
            key: Vec::new(),
            key_name: String::new(),
            definition: None,
            view: None,
            parts,
        })
    };
    catalog.relations(database.id).filter_map(relation).collect()
}

/// Returns the OID of a type outside of its database, where enums are texts.
pub(super) fn type_oid(column_type: &ColumnType) -> i32 {
    let ty = SqlType::of_stored(column_type);
    let is_plain = ty.labels.is_some() || matches!(column_type, ColumnType::Native(_));
    if is_plain { pg::type_oid(&Field::new("", ty.form, true)) } else { ty.oid() }
}

pub(super) fn attribute(
    catalog: &Catalog,
    database: &meta::Database,
    table: &OrdinaryTable,
    column: &OrdinaryColumn,
) -> Attribute {
    let (ty, stored) = (SqlType::of_definition(column), &column.column_type);
    let default = column.own_default();
    let user_oid = |own: &ColumnType| {
        let home = match &own.enum_type()?.database {
            Some(name) => catalog.database(database.tenant, name)?.id,
            None => database.id,
        };
        column_oid(home, own).filter(|_| home != model::DatabaseId::TEMPORARY)
    };
    let is_borrowed_enum =
        stored.enum_type().is_some() && database.id == model::DatabaseId::TEMPORARY;
    let writer = Writer { table, is_plain, is_pretty: false };
    Attribute {
        name: column.name.clone(),
        domain_oid: column.domain.as_ref().and_then(|_| user_oid(&column.declared_type())),
        type_oid: user_oid(stored)
            .unwrap_or_else(|| if ty.is(pg::TEXT) { pg::TEXT } else { type_oid(stored) }),
        modifier: match ty.modifier {
            _ if ty.form == DataType::UInt64 => TypeModifier::of_form(&ty.form),
            TypeModifier::None => SqlType::of_stored(&listed_type(stored)).modifier,
            own => own,
        },
        collation: column.collation.clone(),
        not_null: column.not_null,
        is_generated: column.generated().is_some(),
        reads: places(
            table,
            column.generated().into_iter().flat_map(|text| columns_in(table, text)),
        ),
        has_exact_type: !(is_borrowed_enum || matches!(column.column_type, ColumnType::Native(_))),
        default: match default {
            Some(ColumnDefault::Generated(text)) => Some(writer.expression(text)),
            Some(ColumnDefault::Expression(text)) => {
                Some(writer.default(text, &column.column_type))
            }
            _ => None,
        },
        sequence: default.and_then(ColumnDefault::sequence).map(|id| relation_oid(catalog, id)),
        generation: default.and_then(generation),
        own: (column_kind(table, column), String::new()),
    }
}

/// Writes a part of a table in both forms.
fn text(table: &OrdinaryTable, write: impl Fn(Writer<'_>) -> String) -> Text {
    let [full, pretty] =
        [false, true].map(|is_pretty| write(Writer { table, is_plain, is_pretty }));
    Text { full, pretty }
}

fn places(table: &OrdinaryTable, ids: impl IntoIterator<Item = ColumnId>) -> Vec<i16> {
    ids.into_iter().filter_map(|id| table.position(id)).map(place).collect()
}

pub(super) fn checks(table: &OrdinaryTable) -> impl Iterator<Item = Constraint> {
    table.own_checks().map(move |check| Constraint {
        oid: constraint_oid(check.id),
        name: check.name.clone(),
        kind: ConstraintKind::Check(text(table, |writer| writer.expression(&check.condition))),
        places: places(table, columns_in(table, &check.condition)),
        index: 0,
        text: text(table, |writer| writer.check(check)),
    })
}

fn parts(catalog: &Catalog, table: &OrdinaryTable) -> Parts {
    let shown = || table.indexes.iter().filter(|index| index.kind != IndexKind::Hidden);
    let writer = Writer { table, is_plain, is_pretty: false };
    let keys = shown().filter_map(|index| {
        Some(Constraint {
            oid: constraint_oid(index.id),
            name: index.name.clone(),
            kind: match index.kind {
                IndexKind::PrimaryKey => ConstraintKind::PrimaryKey,
                IndexKind::Exclusion(overlap) => ConstraintKind::Exclusion(overlap),
                _ => ConstraintKind::Unique,
            },
            places: index.keys.iter().map(|key| key_place(table, key)).collect(),
            index: object_oid(index.id),
            text: Text::same(writer.key_constraint(index)?),
        })
    });
    let foreign_keys = table.foreign_keys.iter().filter_map(|key| {
        let parent = catalog.table_by_id(key.parent)?.definition()?;
        let [start, rest] = writer.foreign_key(key, parent);
        let reference = Reference {
            parent: relation_oid(catalog, key.parent),
            places: places(parent, referred_columns(key, parent)),
            key: key.clone(),
            rest,
        };
        Some(Constraint {
            oid: constraint_oid(key.id),
            name: key.name.clone(),
            kind: ConstraintKind::ForeignKey(reference),
            places: places(table, key.columns.iter().copied()),
            index: object_oid(key.parent_index),
            text: Text::same(start),
        })
    });
    Parts {
        indexes: shown().map(|one| index(table, one)).collect(),
        constraints: keys.chain(checks(table)).chain(foreign_keys).collect(),
        is_ordinary: true,
        ..Parts::default()
    }
}

fn key_place(table: &OrdinaryTable, key: &IndexKey) -> i16 {
    match key {
        IndexKey::Column(id, _) => table.position(*id).map_or(0, place),
        IndexKey::Expression(_) => 0,
    }
}

fn index(table: &OrdinaryTable, index: &defined::Index) -> Index {
    let key = |(at, (key, order)): (usize, (&IndexKey, defined::KeyOrder))| Key {
        class: index.class(at).map(str::to_owned),
        place: key_place(table, key),
        options: i16::from(order.is_descending) + 2 * i16::from(order.has_nulls_first),
        text: text(table, |writer| writer.key(key)),
    };
    let unordered = defined::KeyOrder { is_descending: false, has_nulls_first: false };
    let included: Vec<_> = index.included.iter().map(|id| IndexKey::Column(*id, false)).collect();
    let keys = index.ordered_keys().chain(included.iter().map(|key| (key, unordered)));
    let condition = |stored: &String| text(table, |writer| writer.expression(stored));
    Index {
        oid: object_oid(index.id),
        name: index.name.clone(),
        is_unique: index.is_unique(),
        is_primary: index.kind == IndexKind::PrimaryKey,
        nulls_are_equal: index.nulls_are_equal,
        keys: keys.enumerate().map(key).collect(),
        included_count: index.included.len(),
        predicate: index.predicate.as_ref().map(condition),
        settings: table_definitions::written::index_settings(index),
        has_duplicates: index.has_duplicates(),
    }
}

fn numbering(catalog: &Catalog, relation: &Arc<TableSchema>, options: &Sequence) -> Numbering {
    let owner = options.owner.and_then(|(id, column)| {
        let table = catalog.table_by_id(id)?.definition()?;
        let at = table.position(column)?;
        Some((id, at, table.columns[at].default.as_ref()))
    });
    let is_identity = matches!(
        owner,
        Some((_, _, Some(ColumnDefault::Identity { sequence, .. }))) if *sequence == relation.id
    );
    Numbering {
        relation: Arc::clone(relation),
        options: options.clone(),
        type_oid: type_oid(&options.column_type),
        owner: owner.map(|(id, at, _)| (relation_oid(catalog, id), place(at))),
        is_identity,
    }
}

fn sequence_columns() -> Vec<Attribute> {
    let columns = [("last_value", pg::INT8), ("log_cnt", pg::INT8), ("is_called", pg::BOOL)];
    let column = |(name, type_oid): (&str, i32)| Attribute {
        name: name.to_owned(),
        type_oid,
        not_null: true,
        ..Attribute::default()
    };
    columns.map(column).into()
}
