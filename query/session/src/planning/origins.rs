//! Finds the table and the column that a column of a result comes from. Drivers ask the catalog about them: whether the
//! column may be NULL, which key identifies a row that the user edits.

use std::sync::Arc;

use catalog::pg_catalog::enums::{ARRAY_OFFSET, enum_oid};
use datafusion::arrow::datatypes::{Field, FieldRef, Schema, SchemaRef};
use datafusion::common::Column;
use datafusion::logical_expr::{Distinct, Expr, JoinType, LogicalPlan};
use values::enums;
use values::pg_type::{self, modifier, type_oid, with_modifier, with_origin};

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
        let noted =
            pg_type::element(column).filter(|_| self.dialect() == meta::Dialect::Postgresql);
        noted.map_or_else(
            || pg_type::ArrayOids::of_array(type_oid(column)),
            pg_type::ArrayOids::of_element,
        )
    }

    fn labels_oid(&self, column: &Field) -> Option<i32> {
        let definition =
            enums::definition_of(column).filter(|_| self.dialect() == meta::Dialect::Postgresql)?;
        let (catalog, tenant) = (self.catalog(), self.identity().tenant);
        let own = catalog.database(tenant, &self.database_name());
        own.into_iter().chain(catalog.databases(tenant)).find_map(|database| {
            let found = database.enums.iter().find(|one| enums::definition(one) == definition)?;
            Some(enum_oid(database.id, found))
        })
    }
}

/// Notes the origins and the type modifiers in the columns of a plan's result.
pub(super) fn noted(session: &Session, plan: &LogicalPlan, schema: &Schema) -> SchemaRef {
    let fields =
        schema.fields().iter().enumerate().map(|(at, field)| match origin(session, plan, at) {
            Some((origin, None)) => Arc::new(with_origin(field, origin)),
            Some((origin, Some(modifier))) => {
                Arc::new(with_modifier(&with_origin(field, origin), modifier))
            }
            None => with_length(session, field, plan, at),
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Notes the type modifiers alone, which the rows of a result carry.
pub(super) fn with_modifiers(session: &Session, plan: &LogicalPlan, schema: &Schema) -> SchemaRef {
    let fields =
        schema.fields().iter().enumerate().map(|(at, field)| match origin(session, plan, at) {
            Some((_, Some(modifier))) => Arc::new(with_modifier(field, modifier)),
            _ => with_length(session, field, plan, at),
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Gives a `char(n)` without an origin the length that its plan has carried along.
fn with_length(session: &Session, told: &FieldRef, plan: &LogicalPlan, at: usize) -> FieldRef {
    let is_padded =
        type_oid(told) == pg_type::BPCHAR && session.dialect() == meta::Dialect::Postgresql;
    let length = if is_padded { length(plan, at) } else { None };
    length.map_or_else(|| Arc::clone(told), |length| Arc::new(with_modifier(told, length)))
}

/// Returns the modifier of a `char(n)`. A union carries none, so its inputs must agree.
fn length(plan: &LogicalPlan, at: usize) -> Option<i32> {
    let (relation, field) = plan.schema().qualified_field(at);
    let column = match plan {
        _ if modifier(field).is_some() => return modifier(field),
        LogicalPlan::Union(node) => {
            let mut lengths = node.inputs.iter().map(|input| length(input, at));
            return lengths.next()?.filter(|first| lengths.all(|other| other == Some(*first)));
        }
        LogicalPlan::SubqueryAlias(node) => return length(&node.input, at),
        LogicalPlan::Projection(node) => node.expr.get(at)?.clone().unalias().try_as_col()?.clone(),
        _ => Column::new(relation.cloned(), field.name()),
    };
    plan.inputs()
        .into_iter()
        .find_map(|input| length(input, input.schema().maybe_index_of_column(&column)?))
}

/// Returns the table and the place of a column, and its type modifier. Returns none for the inner side of an outer join:
/// drivers would take its columns for NOT NULL.
fn origin(session: &Session, plan: &LogicalPlan, at: usize) -> Option<((i32, i16), Option<i32>)> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            let (catalog, parts) = (session.catalog(), scan.table_name.to_vec());
            let (database, table) = session.split_table(&parts).ok()?;
            let table = catalog.relation(session.user_database(&database).ok()?.id, table)?;
            let name = scan.projected_schema.fields().get(at)?.name();
            let (place, modifier) = match table.definition() {
                Some(table) => {
                    let (place, column) = table.column(name)?;
                    let digits = column.second_digits.map(i32::from);
                    (place, values::column_types::modifier(&column.column_type).or(digits))
                }
                None => {
                    let place = table.columns.iter().position(|column| column.name == *name)?;
                    (
                        place,
                        table.columns[place]
                            .exact_type
                            .as_ref()
                            .and_then(values::column_types::modifier),
                    )
                }
            };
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
