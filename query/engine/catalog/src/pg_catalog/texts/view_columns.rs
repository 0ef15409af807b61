//! The types of the columns of views.
//!
//! A view stores only their Arrow forms, which do not tell `text` from `jsonb`, `uuid` or an enum.

use typing::SqlType;
use values::pg_type as pg;

use super::Texts;
use super::lookup::Lookup;
use crate::pg_catalog::enums::ARRAY_OFFSET;
use crate::pg_catalog::objects::{Attribute, Relation};

impl Texts<'_> {
    /// Returns the columns of a relation. A view's are typed once for each version of the catalog.
    pub(crate) fn columns<'r>(&self, relation: &'r Relation) -> &'r [Attribute] {
        let Some(view) = relation.view.as_ref().filter(|one| one.snapshot.is_none()) else {
            return &relation.columns;
        };
        let typed = relation.parts.typed_columns.get_or_init(|| {
            let types = Lookup::of_view(self, view).view_types(relation.oid, view)?;
            Some(relation.columns.iter().zip(types).map(|(column, ty)| typed(column, ty)).collect())
        });
        typed.as_ref().unwrap_or(&relation.columns)
    }
}

fn typed(column: &Attribute, ty: SqlType) -> Attribute {
    let type_oid = if ty.labels.is_some() {
        ty.base + ARRAY_OFFSET * i32::from(ty.is_array())
    } else {
        ty.oid()
    };
    // Any other form tells its type.
    if !deparser::is_supported(&ty)
        || ![pg::TEXT, pg::TEXT_ARRAY, type_oid].contains(&column.type_oid)
    {
        return column.clone();
    }
    Attribute { type_oid, modifier: ty.modifier, ..column.clone() }
}
