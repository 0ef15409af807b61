//! The rows of `pg_depend`, by which `pg_dump` orders its statements.

use meta::{Catalog, Dependent, Part, Used};

use super::enums::{ARRAY_OFFSET, enum_oid, is_array};
use super::objects::{Objects, Relation, place, relation_oid};
use super::parts::{Numbering, Reference};
use super::relations::{PG_CLASS, PG_CONSTRAINT, PG_NAMESPACE, default_oid};
use super::routines::function_oid;
use super::rows::Rows;

const PG_TYPE: i32 = 1_247;
const PG_PROC: i32 = 1_255;
const PG_ATTRDEF: i32 = 2_604;
const PG_REWRITE: i32 = 2_618;
const PG_TRIGGER: i32 = 2_620;

/// The OIDs of a system table and of an object in it.
type Address = (i32, i32);
/// The same, and the place of a column or 0.
type Target = (i32, i32, i16);

pub(super) fn add(rows: &mut Rows<'_>, catalog: &Catalog, objects: &Objects) {
    let mut add = |from: Address, to: Target, kind: &str| {
        rows.add([
            ("classid", from.0.into()),
            ("objid", from.1.into()),
            ("refclassid", to.0.into()),
            ("refobjid", to.1.into()),
            ("refobjsubid", to.2.into()),
            ("deptype", kind.into()),
        ]);
    };
    objects.relations.iter().for_each(|one| of_structure(one, &mut add));
    of_partitions(objects, &mut add);
    of_types(objects, &mut add);
    let relations = objects.relations.iter().filter_map(|one| one.object?.table);
    let databases = objects.namespaces.iter().filter_map(|one| one.database);
    for dependent in relations.map(Dependent::Relation).chain(databases.map(Dependent::Functions)) {
        let uses = crate::uses::of(catalog, dependent);
        for (part, object) in &uses.objects {
            let Some(from) = address(catalog, objects, dependent, part) else { continue };
            // As in PostgreSQL, the columns that are read stand for their table.
            let is_column = |(_, one): &(_, Used)| matches!(one, Used::Column(of, _) if Used::Rows(*of) == *object);
            if !(matches!(object, Used::Rows(_)) && uses.objects.iter().any(is_column)) {
                target(catalog, objects, *object).into_iter().for_each(|to| add(from, to, "n"));
            }
            // Window states need the tags, which a restored table has only once it has its key.
            if let Used::Rows(id) = object
                && catalog.view_of(dependent).is_some_and(|view| view.materialized.is_some())
                && let Some(table) =
                    objects.by_oid(relation_oid(catalog, *id)).filter(|it| !it.key.is_empty())
            {
                add(from, (PG_CONSTRAINT, table.key_constraint(), 0), "n");
            }
        }
    }
}

/// Makes domains and composite types depend on the users' types within them.
fn of_types(objects: &Objects, add: &mut dyn FnMut(Address, Target, &str)) {
    for one in &objects.enums {
        for inner in
            one.columns.iter().filter_map(|column| objects.enum_by_oid(column.listed_type().0))
        {
            let element = inner.oid - if is_array(inner.oid) { ARRAY_OFFSET } else { 0 };
            add((PG_TYPE, one.oid), (PG_TYPE, element, 0), "n");
        }
    }
}

/// Makes partitions, their indexes and their keys depend on those of their partitioned tables.
fn of_partitions(objects: &Objects, add: &mut dyn FnMut(Address, Target, &str)) {
    let key_of =
        |index: i32| objects.owning(index)?.parts.constraints.iter().find(|key| key.index == index);
    for (&own, &parent) in &objects.parents {
        add(
            (PG_CLASS, own),
            (PG_CLASS, parent, 0),
            if objects.by_oid(own).is_some() { "a" } else { "P" },
        );
        if let Some((own, parent)) = key_of(own).zip(key_of(parent)) {
            add((PG_CONSTRAINT, own.oid), (PG_CONSTRAINT, parent.oid, 0), "P");
        }
    }
}

/// Adds what the definition of a relation has as ids.
fn of_structure(one: &Relation, add: &mut dyn FnMut(Address, Target, &str)) {
    add((PG_CLASS, one.oid), (PG_NAMESPACE, one.schema, 0), "n");
    for constraint in &one.parts.constraints {
        let own = (PG_CONSTRAINT, constraint.oid);
        constraint.places.iter().for_each(|place| add(own, (PG_CLASS, one.oid, *place), "a"));
        if let Some(Reference { parent, places, .. }) = constraint.reference() {
            add(own, (PG_CLASS, constraint.index, 0), "n");
            places.iter().for_each(|place| add(own, (PG_CLASS, *parent, *place), "n"));
        }
    }
    for index in &one.parts.indexes {
        let own = (PG_CLASS, index.oid);
        let mut keys = one.parts.constraints.iter().filter(|key| key.reference().is_none());
        match keys.find(|key| key.index == index.oid) {
            Some(key) => add(own, (PG_CONSTRAINT, key.oid, 0), "i"),
            None => index.keys.iter().for_each(|key| add(own, (PG_CLASS, one.oid, key.place), "a")),
        }
    }
    for (at, column) in one.columns.iter().enumerate() {
        let Some(sequence) = column.serial() else { continue };
        add((PG_ATTRDEF, default_oid(one, at)), (PG_CLASS, one.oid, place(at)), "a");
        add((PG_ATTRDEF, default_oid(one, at)), (PG_CLASS, sequence, 0), "n");
    }
    if let Some(Numbering { owner: Some((table, place)), is_identity, .. }) = &one.parts.sequence {
        add((PG_CLASS, one.oid), (PG_CLASS, *table, *place), if *is_identity { "i" } else { "a" });
    }
    if one.definition.is_some() {
        add((PG_REWRITE, one.view_rule()), (PG_CLASS, one.oid, 0), "i");
    }
}

fn address(
    catalog: &Catalog,
    objects: &Objects,
    dependent: Dependent,
    part: &Part,
) -> Option<Address> {
    let one = match (dependent, part) {
        (Dependent::Relation(id), _) => objects.by_oid(relation_oid(catalog, id))?,
        (Dependent::Functions(of), Part::Function(number)) => {
            return Some((PG_PROC, target(catalog, objects, Used::Function(of, *number))?.1));
        }
        _ => return None,
    };
    Some(match part {
        Part::Default(name) | Part::Generated(name) => {
            (PG_ATTRDEF, default_oid(one, one.columns.iter().position(|it| it.name == *name)?))
        }
        Part::Check(name) => {
            (PG_CONSTRAINT, one.parts.constraints.iter().find(|it| it.name == *name)?.oid)
        }
        Part::Option(_) | Part::Policy(_) => (PG_CLASS, one.oid),
        Part::Index(name) => (PG_CLASS, objects.oid_of(&one.schema_name, name)?),
        Part::Trigger(name) => {
            let mut own = objects.triggers.iter().filter(|it| it.table == one.oid);
            (PG_TRIGGER, own.find(|it| it.defined.name == *name)?.oid)
        }
        Part::Whole | Part::Function(_) => (PG_REWRITE, one.view_rule()),
    })
}

fn target(catalog: &Catalog, objects: &Objects, object: Used) -> Option<Target> {
    Some(match object {
        Used::Rows(id) | Used::Relation(id) => (PG_CLASS, relation_oid(catalog, id), 0),
        Used::Column(id, column) => {
            let (table, name) =
                (objects.by_oid(relation_oid(catalog, id))?, catalog.column_name(id, column)?);
            (PG_CLASS, table.oid, place(table.columns.iter().position(|it| it.name == name)?))
        }
        Used::Key(id) => {
            let key = catalog.table_by_id(id)?.definition()?.primary_key()?;
            let own = &objects.by_oid(relation_oid(catalog, id))?.parts.constraints;
            (PG_CONSTRAINT, own.iter().find(|it| it.name == key.name)?.oid, 0)
        }
        Used::Enum(of, number) => (PG_TYPE, enum_oid(of, catalog.enum_type(of, number)?), 0),
        Used::Function(of, number) => {
            (PG_PROC, function_oid(catalog.database_by_id(of)?, catalog.function(of, number)?), 0)
        }
    })
}
