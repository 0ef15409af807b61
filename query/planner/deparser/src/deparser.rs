//! The entries of the crate, and the state of one walk over a syntax tree.

use datafusion::sql::sqlparser::ast;
use sql::locking::tree;
use sql::parser::{fold, parse_one};
use sql::written::{exact_text, read_expression};
use typing::SqlType;
use values::quoting;

use crate::catalog::{Catalog, TableColumn};
use crate::layout::{Text, text};
use crate::names::Names;
use crate::query::{Query, Titles};
use crate::scope::{Entry, Field, Scope};
use crate::types::or_text;
use crate::value::{Shape, Value};

/// How a text is laid out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    /// Whether most parentheses that change nothing are left out.
    pub is_pretty: bool,
    /// The column after which lists go on in a new line; negative for none.
    pub wrap_column: i32,
}

/// Where a stored expression stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A condition, a default or a generated value of a table.
    Row,
    /// A key of an index, which has parentheses unless it is a call.
    IndexKey,
    /// The condition of a trigger, which reads `old` and `new`.
    Trigger,
    /// The default of a function's parameter.
    Parameter(SqlType),
}

/// Writes the stored query of a view, given the names of its columns.
pub fn view(
    catalog: &dyn Catalog,
    stored: &str,
    columns: &[String],
    style: Style,
) -> Option<String> {
    let (deparser, query) = walk_view(catalog, stored, style)?;
    require(query.columns.len() == columns.len())?;
    let text = text![deparser.query_text(query, Titles::of_view(columns))?, ";"];
    deparser.finish(&text).filter(|text| parse_one(text).is_ok())
}

/// Returns the types of the columns of such a view.
pub fn view_types(catalog: &dyn Catalog, stored: &str) -> Option<Vec<SqlType>> {
    let (_, query) = walk_view(catalog, stored, Style::default())?;
    Some(query.columns.iter().map(|(_, ty)| or_text(ty)).collect())
}

/// Writes a stored expression over some columns.
pub fn expression(
    catalog: &dyn Catalog,
    stored: &str,
    columns: &[TableColumn],
    place: Place,
    style: Style,
) -> Option<String> {
    let mut deparser = Deparser::new(catalog, style);
    let fields = |prefix: &str| {
        let field = |column: &TableColumn| {
            let text = text![prefix, catalog.quoted(&column.name)];
            let value = column.ty.clone().map(|ty| Value::new(text, ty, Shape::Column(None)));
            Field { name: column.name.clone(), column: 0, value }
        };
        columns.iter().map(field).collect()
    };
    deparser.enter();
    let visible = &mut deparser.scope().visible;
    if place == Place::Trigger {
        visible.entries.extend(["old", "new"].map(|name| Entry {
            name: name.to_owned(),
            fields: fields(&format!("{name}.")),
            row: Some(Value::whole_row(name)),
        }));
    } else {
        visible.fields = fields("");
    }
    let read = |text: &str| read_expression(&format!("({text})")).ok();
    let value = deparser.expr(&read(stored)?)?;
    let text = match (&place, &value.shape) {
        (_, Shape::Row) => return None,
        (Place::Row | Place::Parameter(_), Shape::Constant(text))
            if !value.ty.is(typing::UNKNOWN) =>
        {
            deparser.constant(text.as_deref(), &value.ty)?.text
        }
        (Place::Parameter(ty), _) => deparser.assigned(value, ty)?.text,
        (Place::Row | Place::Trigger, _) | (Place::IndexKey, Shape::Call | Shape::KeywordCall) => {
            value.text
        }
        (Place::IndexKey, _) => value.text.enclosed(),
    };
    deparser.finish(&text).filter(|text| read(text).is_some())
}

/// Gives the text up unless a condition holds.
pub(crate) fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

pub(crate) struct Deparser<'a> {
    pub(crate) catalog: &'a dyn Catalog,
    pub(crate) style: Style,
    pub(crate) names: Names,
    /// The queries around the present place, the innermost last.
    pub(crate) scopes: Vec<Scope>,
}

impl<'a> Deparser<'a> {
    fn new(catalog: &'a dyn Catalog, style: Style) -> Self {
        Self { catalog, style, names: Names::default(), scopes: Vec::new() }
    }

    pub(crate) fn name_list(&self, names: &[String]) -> Text {
        Text::list(names.iter().map(|name| self.catalog.quoted(name)))
    }

    fn finish(mut self, text: &Text) -> Option<String> {
        self.names.choose();
        text.laid_out(&self.names, self.catalog, self.style.wrap_column)
    }
}

fn walk_view<'a>(
    catalog: &'a dyn Catalog,
    stored: &str,
    style: Style,
) -> Option<(Deparser<'a>, Query)> {
    let statement = parse_one(stored).ok()??;
    let whole = tree(&statement)?;
    let walk = |query: &ast::Query| {
        let mut deparser = Deparser::new(catalog, style);
        let query = deparser.query(query)?;
        Some((deparser, query))
    };
    let as_defined = wrapped(whole).and_then(|(inner, names)| {
        walk(inner).filter(|(_, query)| query.columns.iter().map(|(name, _)| name).eq(&names))
    });
    as_defined.or_else(|| walk(whole))
}

/// CREATE VIEW wraps a query with `*` into one that names its columns. Returns it and those names.
fn wrapped(query: &ast::Query) -> Option<(&ast::Query, Vec<String>)> {
    let from = &query.body.as_select()?.from.first()?.relation;
    let ast::TableFactor::Derived { lateral: _, subquery, alias, sample: _ } = from else {
        return None;
    };
    let names = sql::column_names::names(&query.body)?;
    let list: Vec<String> = names.iter().map(|name| quoting::name(name)).collect();
    let (inner, alias) = (exact_text(&**subquery), quoting::name(&fold(&alias.as_ref()?.name)));
    let is_wrapper = sql::ast::selects_all(&subquery.body)
        && exact_text(query) == format!("SELECT {} FROM ({inner}) AS {alias}", list.join(", "));
    is_wrapper.then_some((&**subquery, names))
}
