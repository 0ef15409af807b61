//! Finds the table and the column that a column of a result comes from. Drivers ask the catalog about them: whether the
//! column may be NULL, which key identifies a row that the user edits.

use std::sync::Arc;

use catalog::pg_catalog::enums::{ARRAY_OFFSET, enum_oid};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan};
use values::enums;
use values::pg_type::{self, type_oid, with_modifier, with_origin};
use values::sql_type::{SqlType, TypeModifier};

use crate::state::Session;
use catalog::pg_catalog::objects::relation_oid;

impl Session {
    /// Returns the OID that clients are told for a column of an enum. The dialect `cnosdb` sends a text.
    pub fn enum_oid(&self, column: &Field) -> Option<i32> {
        self.labels_oid(column).filter(|_| !column.data_type().is_nested())
    }

    /// Returns the OIDs that clients are told for an array, if the form of its elements does not tell them.
    pub fn array_oids(&self, column: &Field) -> Option<pg_type::ArrayOids> {
        if !column.data_type().is_nested() {
            return None;
        }
        if let Some(element) = self.labels_oid(column) {
            return Some(pg_type::ArrayOids { element, array: element + ARRAY_OFFSET });
        }
        let exact = SqlType::of_field(column).array_oids();
        let exact = exact.filter(|_| self.dialect() == model::Dialect::Postgresql);
        exact.or_else(|| pg_type::ArrayOids::of_array(type_oid(column)))
    }

    fn labels_oid(&self, column: &Field) -> Option<i32> {
        let definition = enums::definition_of(column)
            .filter(|_| self.dialect() == model::Dialect::Postgresql)?;
        let (catalog, tenant) = (self.catalog(), self.identity().tenant);
        let own = self.database_of_enum(&[enums::name(definition).to_owned()]);
        own.iter().chain(catalog.databases(tenant)).find_map(|database| {
            let found = database.enums.iter().find(|one| enums::definition(one) == definition)?;
            Some(enum_oid(database.id, found))
        })
    }
}

/// Notes the origins and the type modifiers in the columns of a plan's result.
pub(super) fn noted(session: &Session, plan: &LogicalPlan, schema: &Schema) -> SchemaRef {
    let fields =
        schema.fields().iter().enumerate().map(|(at, field)| match origin(session, plan, at) {
            Some((origin, modifier)) => {
                Arc::new(with_modifier(with_origin(field, origin), modifier))
            }
            None => Arc::clone(field),
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Notes the type modifiers alone, which the rows of a result carry. The dialect `cnosdb` tells no others.
pub(super) fn with_modifiers(session: &Session, plan: &LogicalPlan, schema: &Schema) -> SchemaRef {
    let fields =
        schema.fields().iter().enumerate().map(|(at, field)| match origin(session, plan, at) {
            None | Some((_, TypeModifier::None)) => Arc::clone(field),
            Some((_, modifier)) => Arc::new(with_modifier(Field::clone(field), modifier)),
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Returns the table and the place of a column, and its type modifier. Returns none for the inner side of an outer join:
/// drivers would take its columns for NOT NULL.
fn origin(session: &Session, plan: &LogicalPlan, at: usize) -> Option<((i32, i16), TypeModifier)> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            let (catalog, parts) = (session.catalog(), scan.table_name.to_vec());
            let (database, table) = session.locate(&parts).ok()?;
            let table = catalog.relation(session.user_database(&database).ok()?.id, table)?;
            let field = scan.projected_schema.fields().get(at)?;
            let place = match table.definition() {
                Some(table) => table.column(field.name())?.0,
                None => table.columns.iter().position(|column| column.name == *field.name())?,
            };
            let modifier = SqlType::of_column(field, model::Dialect::Postgresql).modifier;
            Some(((relation_oid(table.id), i16::try_from(place + 1).ok()?), modifier))
        }
        LogicalPlan::Projection(node) => {
            let mut expr = node.expr.get(at)?;
            while let Expr::Alias(alias) = expr {
                expr = &alias.expr;
            }
            origin(
                session,
                &node.input,
                node.input.schema().maybe_index_of_column(expr.try_as_col()?)?,
            )
        }
        LogicalPlan::Join(node) => {
            match (at.checked_sub(node.left.schema().fields().len()), node.join_type) {
                (None, JoinType::Inner | JoinType::Left) => origin(session, &node.left, at),
                (Some(at), JoinType::Inner | JoinType::Right) => origin(session, &node.right, at),
                _ => None,
            }
        }
        LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::SubqueryAlias(_) => origin(session, plan.inputs().first()?, at),
        _ => None,
    }
}
