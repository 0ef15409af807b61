//! The comments of a tenant, under the OIDs of what they are on.

use std::collections::BTreeMap;

use meta::Catalog;
use model::comments::Commented;

use crate::pg_catalog::objects::{Objects, PUBLIC, Relation, place};
use crate::pg_catalog::relations::{PG_CLASS, PG_CONSTRAINT, PG_NAMESPACE};

/// Comments by the OID of their object, the place of a column or 0, and the OID of the object's system table.
pub(crate) type Descriptions = BTreeMap<(i32, i32, i32), String>;

const PG_PROC: i32 = 1_255;

pub(super) fn descriptions(catalog: &Catalog, objects: &Objects) -> Descriptions {
    let mut all = Descriptions::new();
    for schema in &objects.namespaces {
        let Some(database) = schema.database.and_then(|id| catalog.database_by_id(id)) else {
            continue;
        };
        // Without it pg_dump writes a statement that removes the comment.
        let standard = (schema.name == PUBLIC).then(|| "standard public schema".to_owned());
        let own = database.comment.clone().or(standard);
        all.extend(own.map(|text| ((schema.oid, 0, PG_NAMESPACE), text)));
        let tables = catalog.relations(database.id).map(|table| (&table.name, &table.comments));
        let views = catalog.views(database.id).map(|view| (&view.name, &view.comments));
        for (name, comments) in tables.chain(views) {
            for (subject, text) in comments {
                let key = objects.relation(&schema.name, name).and_then(|one| key(one, subject));
                all.extend(key.map(|key| (key, text.clone())));
            }
        }
    }
    for one in &objects.functions {
        all.extend(one.defined.comment.clone().map(|text| ((one.oid, 0, PG_PROC), text)));
    }
    all
}

fn key(relation: &Relation, subject: &Commented) -> Option<(i32, i32, i32)> {
    let parts = &relation.parts;
    Some(match subject {
        Commented::Itself => (relation.oid, 0, PG_CLASS),
        Commented::Column(name) => {
            let at = relation.columns.iter().position(|column| column.name == *name)?;
            (relation.oid, place(at).into(), PG_CLASS)
        }
        Commented::Index(name) => {
            (parts.indexes.iter().find(|one| one.name == *name)?.oid, 0, PG_CLASS)
        }
        Commented::Constraint(name) => {
            (parts.constraints.iter().find(|one| one.name == *name)?.oid, 0, PG_CONSTRAINT)
        }
    })
}
