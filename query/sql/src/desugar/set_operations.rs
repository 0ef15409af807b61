//! `EXCEPT ALL` and `INTERSECT ALL`: every copy of a row has a number, and rows are compared with it.

use datafusion::sql::sqlparser::ast::{self, SetExpr, SetOperator, SetQuantifier};
use values::error::{Error, Result};

use crate::ast::template;
use crate::fragment::Fragment;
use crate::parser::fold;

/// Rewrites the operations of a query.
pub(super) fn copies(body: &mut SetExpr) -> Result<()> {
    let SetExpr::SetOperation { op, set_quantifier, left, right } = body else { return Ok(()) };
    copies(left)?;
    copies(right)?;
    let op = *op;
    if !matches!(set_quantifier, SetQuantifier::All)
        || !matches!(op, SetOperator::Except | SetOperator::Intersect)
    {
        return Ok(());
    }
    let Some(names) = names(left) else {
        let hint = "name the columns instead of *";
        return Err(Error::unsupported(format!("{op} ALL of SELECT *")).hint(hint));
    };
    let columns = Fragment::names(names);
    let copy = Fragment::fill("{0}, row_number() OVER (PARTITION BY {0}) AS __copy", &[&columns]);
    let numbered = |side: &mut SetExpr, alias: &'static str| {
        let side = std::mem::replace(side, *template().body);
        select_of(&copy, side, &Fragment::fill(alias, &[&columns])).map(Box::new)
    };
    let set = SetExpr::SetOperation {
        op,
        set_quantifier: SetQuantifier::None,
        left: numbered(left, "__left({0})")?,
        right: numbered(right, "__right({0})")?,
    };
    *body = select_of(&columns, set, &Fragment::sql("__copies"))?;
    Ok(())
}

/// Selects columns from the rows of `inner`, which is put in as it was parsed.
fn select_of(columns: &Fragment, inner: SetExpr, alias: &Fragment) -> Result<SetExpr> {
    let query = Fragment::fill("SELECT {0} FROM (SELECT 1) AS {1}", &[columns, alias]);
    let mut body = *query.query()?.body;
    if let SetExpr::Select(select) = &mut body
        && let [from] = select.from.as_mut_slice()
        && let ast::TableFactor::Derived { subquery, .. } = &mut from.relation
    {
        *subquery.body = inner;
        return Ok(body);
    }
    Err(Error::internal("a query was made"))
}

/// Returns the names of the columns of a query; `None` where only the planner knows them.
fn names(body: &SetExpr) -> Option<Vec<String>> {
    match body {
        SetExpr::SetOperation { left, .. } => names(left),
        SetExpr::Query(query) => names(&query.body),
        SetExpr::Values(values) => {
            let width = values.rows.first()?.content.len();
            Some((1..=width).map(|at| format!("column{at}")).collect())
        }
        SetExpr::Select(select) => {
            let mut names: Vec<String> = Vec::new();
            for (at, item) in select.projection.iter().enumerate() {
                let name = match item {
                    ast::SelectItem::ExprWithAlias { alias, .. } => fold(alias),
                    ast::SelectItem::UnnamedExpr(ast::Expr::Identifier(name)) => fold(name),
                    ast::SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(parts)) => {
                        fold(parts.last()?)
                    }
                    ast::SelectItem::UnnamedExpr(_) => format!("?column {}?", at + 1),
                    _ => return None,
                };
                let is_taken = names.contains(&name);
                names.push(if is_taken { format!("?column {}?", at + 1) } else { name });
            }
            Some(names)
        }
        _ => None,
    }
}
