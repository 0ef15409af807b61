//! Binds RETURNING. Its columns have the names and types that they would have in a query.

use std::sync::Arc;

use analyzer::{Analyzed, Parameters, cast_parameters};
use catalog::pg_catalog::objects::row_type_oid;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SessionState;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use model::extension_type::ExtensionType;
use sql::ast::{name_of, parts, quoted, select_from, table_as};
use sql::normalize::is_still;
use sql::parser::fold;
use sql::statement::Statement;
use values::error::{Error, Result};
use values::named::reads_otherwise;
use values::pg_type;
use values::sql_type::{Detail, SqlType};
use writer::Table;
use writer::bound::{DIVIDER, Projection, Returning};
use writer::expression::{BoundExpression, CompiledExpression, Input};

use super::Binder;
use super::describe::mentioned;
use super::inputs::is_small;
use super::projection::{NamedSchema, item_value};
use super::subplans::ReturningQuery;

/// Columns of the changed table, under the names that RETURNING gives them.
pub(super) struct PlainColumns {
    positions: Vec<usize>,
    pub(super) schema: SchemaRef,
}

impl Binder<'_> {
    /// Binds items over the `target` rows, and over the relations of `others` that the source carries.
    pub(super) async fn bind_returning(
        &self,
        table: &Table<'_>,
        target: NamedSchema,
        others: &[ast::TableWithJoins],
        items: &[SelectItem],
    ) -> Returning {
        let mut names = vec![target.0.clone()];
        others.iter().for_each(|other| add_names(other, &mut names));
        let is_padded = |at: &usize| {
            let ty = SqlType::of_field(table.columns.field(*at));
            matches!(ty.detail, Detail::Width(_))
        };
        if !table.schema.is_series()
            && let Some(PlainColumns { positions, schema }) =
                PlainColumns::of(table, &target.0, items, names.len() > 1)
            && !positions.iter().any(is_padded)
        {
            return Returning::Columns { positions, schema };
        }
        let reads_sequence = !self.sequences_read(Some(items)).is_empty();
        let mut items = items.to_vec();
        cast_parameters(&mut items, &self.cast_types());
        let compiled = if names.len() == 1 {
            Box::pin(self.compile_items(target, items.clone())).await
        } else {
            None
        };
        let (expressions, schema) = compiled.unzip();
        let mut row_types = vec![Some(row_type_oid(table.schema))];
        row_types.extend(names[1..].iter().map(|name| self.find_row_type(others, name)));
        let subplan = Arc::new(ReturningQuery { session: self.link(), names, row_types, items });
        let schema = schema.unwrap_or_else(|| Arc::new(Schema::empty()));
        Returning::Computed {
            projection: Projection { expressions, subplan },
            schema,
            reads_sequence,
        }
    }

    /// Analyzes a query for the types of the parameters.
    pub(super) async fn analyze(&self, state: &SessionState, query: Statement) -> Result<Analyzed> {
        let Statement::Query(query) = query else {
            return Err(Error::internal("a query was expected"));
        };
        let types: Vec<_> = self.parameter_types.iter().cloned().map(Some).collect();
        Box::pin(self.session.analyze(state, &query, Parameters::Types(&types))).await
    }

    /// Returns `None` if only a query can compute the items, or tell what is wrong with them.
    async fn compile_items(
        &self,
        target: NamedSchema,
        items: Vec<SelectItem>,
    ) -> Option<(Vec<BoundExpression>, SchemaRef)> {
        if !items.iter().filter_map(item_value).all(is_small) || !is_still(&items) {
            return None;
        }
        // The inputs are numbered as the parameters are. Those that it does not read stay NULL.
        let mut inputs = Vec::new();
        for position in mentioned(&items) {
            self.parameter_types.get(position).filter(|form| !form.is_nested())?;
            inputs.resize(inputs.len().max(position + 1), Input::Constant(ScalarValue::Null));
            inputs[position] = Input::Parameter(position);
        }
        let ((alias, schema), state) = (target, Box::new(self.session.state().ok()?));
        let rows = self
            .session
            .hold(RecordBatch::new_empty(catalog::in_zone(&schema, &self.session.zone())))
            .ok()?;
        let from =
            ast::TableWithJoins { relation: table_as(rows.name(), alias), joins: Vec::new() };
        let Analyzed { plan, columns, is_specific, .. } =
            self.analyze(&state, select_from(from, None, items)).await.ok()?;
        if is_specific
            || columns.fields().iter().any(|column| reads_otherwise(pg_type::type_oid(column)))
        {
            return None;
        }
        let list = CompiledExpression::compile_list(plan, &columns, inputs.len(), &state)?;
        let bind = |code| BoundExpression::new(Arc::new(code), inputs.clone());
        Some((list.into_iter().map(bind).collect(), columns))
    }

    /// Returns the row type of the item of FROM that has a name, if that is a table.
    fn find_row_type(&self, from: &[ast::TableWithJoins], alias: &ast::Ident) -> Option<i32> {
        let mut items = from
            .iter()
            .flat_map(|item| item.joins.iter().map(|join| &join.relation).chain([&item.relation]));
        let item = items.find(|item| name_of(item).as_ref() == Some(alias))?;
        let ast::TableFactor::Table { name, args: None, .. } = item else { return None };
        self.session.relation_named(&parts(name).ok()?).as_deref().map(row_type_oid)
    }
}

impl PlainColumns {
    /// Returns `None` if an item is anything else. `has_others`: whether `*` means other tables too.
    pub(super) fn of(
        table: &Table<'_>,
        alias: &ast::Ident,
        items: &[SelectItem],
        has_others: bool,
    ) -> Option<Self> {
        let (mut positions, mut fields) = (Vec::new(), Vec::new());
        for item in items {
            let (columns, name) = match item {
                SelectItem::UnnamedExpr(expr) => {
                    (vec![plain_column(table, alias, expr, has_others)?], None)
                }
                SelectItem::ExprWithAlias { expr, alias: name } => {
                    (vec![plain_column(table, alias, expr, has_others)?], Some(fold(name)))
                }
                SelectItem::Wildcard(_) if !has_others => (table.listed(&[]).ok()?, None),
                SelectItem::QualifiedWildcard(
                    ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) if parts(name).ok()? == [fold(alias)] => (table.listed(&[]).ok()?, None),
                _ => return None,
            };
            for at in columns {
                // Only a query writes these as the session shows them.
                if table.definition.columns[at]
                    .column_type
                    .extension_type()
                    .is_some_and(ExtensionType::has_instants)
                    || values::column_types::composite_of(table.columns.field(at)).is_some()
                {
                    return None;
                }
                let field = table.columns.field(at);
                let named = field.clone().with_name(name.as_ref().unwrap_or(field.name()));
                // Without it, JDBC cannot bound the size of a row, and sends a Sync after each of a batch.
                fields.push(pg_type::with_modifier(named, SqlType::of_column(field).modifier));
                positions.push(at);
            }
        }
        Some(Self { positions, schema: Arc::new(Schema::new(fields)) })
    }
}

/// Returns the position of the column that an expression is. A bare name is ambiguous if there are other tables.
pub(super) fn plain_column(
    table: &Table<'_>,
    alias: &ast::Ident,
    expression: &Expr,
    has_others: bool,
) -> Option<usize> {
    let name = match expression {
        Expr::Identifier(name) if !has_others => name,
        Expr::CompoundIdentifier(names) => match names.as_slice() {
            [relation, name] if fold(relation) == fold(alias) => name,
            _ => return None,
        },
        _ => return None,
    };
    table.definition.column(&fold(name)).map(|(at, _)| at)
}

/// Adds the names of the relations in an item of FROM.
pub(super) fn add_names(tables: &ast::TableWithJoins, names: &mut Vec<ast::Ident>) {
    for factor in
        std::iter::once(&tables.relation).chain(tables.joins.iter().map(|join| &join.relation))
    {
        match factor {
            ast::TableFactor::Table { alias: Some(alias), .. }
            | ast::TableFactor::Derived { alias: Some(alias), .. }
            | ast::TableFactor::Function { alias: Some(alias), .. }
            | ast::TableFactor::Pivot { alias: Some(alias), .. }
            | ast::TableFactor::Unpivot { alias: Some(alias), .. }
            | ast::TableFactor::UNNEST { alias: Some(alias), .. }
            | ast::TableFactor::NestedJoin { alias: Some(alias), .. } => {
                names.push(alias.name.clone())
            }
            ast::TableFactor::Table { name, .. } => {
                names.extend(name.0.last().and_then(|part| part.as_ident()).cloned())
            }
            ast::TableFactor::NestedJoin { table_with_joins, .. } => {
                add_names(table_with_joins, names)
            }
            _ => {}
        }
    }
}

/// Returns whether the relations of an item of FROM have all its columns, under the same names.
pub(super) fn can_be_carried(tables: &ast::TableWithJoins) -> bool {
    use ast::JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    let merges_no_columns = |join: &ast::Join| match &join.join_operator {
        Join(on) | Inner(on) | Left(on) | LeftOuter(on) => matches!(on, ast::JoinConstraint::On(_)),
        other => matches!(other, CrossJoin(_)),
    };
    let mut names = Vec::new();
    add_names(tables, &mut names);
    names.len() == tables.joins.len() + 1 && tables.joins.iter().all(merges_no_columns)
}

/// Returns the items of a query that [`writer::bound::divide`] takes out again.
pub(super) fn carried_items(names: &[ast::Ident]) -> impl Iterator<Item = SelectItem> {
    names.iter().enumerate().flat_map(|(at, name)| {
        let (expr, alias) =
            (Expr::value(ast::Value::Boolean(true)), quoted(&format!("{DIVIDER}{at}")));
        let name = ast::SelectItemQualifiedWildcardKind::ObjectName(vec![name.clone()].into());
        [
            SelectItem::ExprWithAlias { expr, alias },
            SelectItem::QualifiedWildcard(name, Default::default()),
        ]
    })
}
