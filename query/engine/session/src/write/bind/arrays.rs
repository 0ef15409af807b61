//! Binds an INSERT whose rows are the elements of arrays, so that these need no plan.
//!
//! Drivers write that as `SELECT * FROM unnest($1, $2)`, as `SELECT a, b FROM unnest($1, $2) t (a, b)`,
//! or as `SELECT unnest($1), unnest($2)`. Django sends literals in the place of the parameters.

use std::sync::Arc;

use datafusion::arrow::array::StringArray;
use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem};
use model::ordinary::OrdinaryColumn;
use sql::ast::{bare, element_type, literal_text};
use sql::parser::fold;
use values::array::parse_array;
use values::column_types::arrow_type;
use values::types::{pg_name, short_name};
use writer::bound::{BoundArray, BoundDefault, InsertTargets, SequenceUse};
use writer::{Table, is_text};

use super::Binder;
use super::constants::is_own_type;
use super::describe::parameter;
use super::insert::{Insert, is_plain};
use super::projection::item_value;
use super::sequence_order::use_of;

impl Binder<'_> {
    /// Returns the array of each column; `None` if the source needs a plan, or the rows must be
    /// completed one by one.
    pub(super) fn bind_arrays<'d>(
        &self,
        insert: &Insert<'_>,
        source: &ast::Query,
        targets: &InsertTargets,
        defaults: impl Iterator<Item = &'d BoundDefault> + Clone,
    ) -> Option<Vec<(usize, BoundArray)>> {
        let Insert { table, statement, .. } = *insert;
        let arrays = unnested(source).filter(|all| all.len() == targets.columns.len())?;
        let (own, returning) = (use_of(defaults.clone()), statement.returning.as_deref());
        if self.insert_sees_writes(table, statement, Vec::new(), defaults, false)
            || self.shows_order(table, &SequenceUse::default(), &own, returning)
        {
            return None;
        }
        let bind = |(array, at): (&Expr, &usize)| {
            targets.takes_values(table, *at).ok()?.then_some(())?;
            Some((*at, self.bind_array(array, table, *at)?))
        };
        arrays.into_iter().zip(&targets.columns).map(bind).collect()
    }

    /// Binds an array whose cast, if it has one, does nothing that the assignment of its elements would not.
    fn bind_array(&self, array: &Expr, table: &Table<'_>, at: usize) -> Option<BoundArray> {
        let column = &table.definition.columns[at];
        let (uncast, cast) = match bare(array) {
            Expr::Cast { expr, data_type: ast::DataType::Array(element), .. } => {
                (bare(expr), Some(element_type(element)?))
            }
            other => (other, None),
        };
        let has_own_type = cast.is_some_and(|cast| is_own_type(cast, &column.column_type));
        let series = table.cast_column(at);
        let reads_strings = has_own_type && series.is_none_or(|stored| stored.declared.is_none());
        let Some(position) = parameter(uncast) else {
            return reads_strings.then(|| elements(uncast, column))?;
        };
        let DataType::List(element) = self.parameter_types.get(position)? else { return None };
        let (given, wanted) = (element.data_type(), arrow_type(&column.column_type));
        let fits = match cast {
            _ if given.is_nested() || wanted.is_nested() => false,
            None => true,
            Some(cast) if is_named(cast, given) => true,
            Some(_) if *given == DataType::Utf8 => reads_strings,
            Some(_) => {
                has_own_type && series.is_none() && given.is_numeric() && wanted.is_numeric()
            }
        };
        fits.then_some(BoundArray::Parameter(position))
    }
}

/// Returns the arrays of a query that only lists their elements side by side.
fn unnested(source: &ast::Query) -> Option<Vec<&Expr>> {
    let select = source.body.as_select().filter(|_| is_plain(source) && source.with.is_none())?;
    let is_ungrouped =
        matches!(&select.group_by, ast::GroupByExpr::Expressions(by, _) if by.is_empty());
    let is_whole = select.selection.is_none()
        && select.top.is_none()
        && select.distinct.is_none()
        && select.having.is_none()
        && select.qualify.is_none();
    match select.from.as_slice() {
        _ if !is_ungrouped || !is_whole => None,
        [] => select.projection.iter().map(argument_of_unnest).collect(),
        [ast::TableWithJoins { relation, joins }] if joins.is_empty() => match relation {
            ast::TableFactor::UNNEST {
                array_exprs,
                alias,
                with_ordinality: false,
                with_offset: false,
                ..
            } if selects_all(&select.projection, alias.as_ref(), array_exprs.len()) => {
                Some(array_exprs.iter().collect())
            }
            _ => None,
        },
        _ => None,
    }
}

fn argument_of_unnest(item: &SelectItem) -> Option<&Expr> {
    let Expr::Function(call) = item_value(item)? else { return None };
    match sql::ast::call(call)? {
        (name, arguments) if name == "unnest" && arguments.len() == 1 => Some(arguments[0]),
        _ => None,
    }
}

/// Returns whether a select list has all of so many columns, in their order.
fn selects_all(items: &[SelectItem], alias: Option<&ast::TableAlias>, count: usize) -> bool {
    if let [only @ SelectItem::Wildcard(_)] = items {
        return only.to_string() == "*";
    }
    let names = alias.map_or(&[][..], |alias| &alias.columns).iter().map(|one| fold(&one.name));
    let selected = items.iter().map(|item| match item_value(item)? {
        Expr::Identifier(name) => Some(fold(name)),
        _ => None,
    });
    items.len() == count && selected.eq(names.map(Some))
}

/// Returns whether a written type is that of a physical one.
fn is_named(written: &ast::DataType, form: &DataType) -> bool {
    short_name(&written.to_string().to_lowercase()) == short_name(pg_name(form))
}

/// Returns the elements of an array literal, which may be cast to the column's type or to integers.
fn elements(mut literal: &Expr, column: &OrdinaryColumn) -> Option<BoundArray> {
    while let Expr::Cast { expr, data_type: ast::DataType::Array(inner), .. } = literal {
        let inner = element_type(inner)?;
        let is_integer = [DataType::Int16, DataType::Int32, DataType::Int64]
            .iter()
            .any(|it| is_named(inner, it));
        // As an integer, `007` is spelled `7`.
        let keeps_value = is_integer && !is_text(&column.column_type);
        literal = (keeps_value || is_own_type(inner, &column.column_type)).then(|| bare(expr))?;
    }
    Some(BoundArray::Elements(Arc::new(StringArray::from(parse_array(literal_text(literal)?)?))))
}
