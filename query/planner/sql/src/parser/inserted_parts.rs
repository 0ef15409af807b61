//! Elements and fields in the column list of INSERT: `INSERT INTO t (a[1], r.x)`.
//!
//! The parser gets each as one marked name. [`with_whole_columns`] then assigns the parts to a NULL
//! of their column's type, as UPDATE assigns them to its value.

use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, SetExpr};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use values::error::{Error, Result};

use super::elements::{MARK_QUOTE, check_part_count, nesting};
use super::fold;
use super::insert::{is, list_start, text_of};
use crate::assignments::{is_default, numbered_column, select_of, width_of, with_part};
use crate::ast::cast_to;
use crate::written::read_expression;

/// A column, with the way to its part and the place of each value that it gets.
struct Target {
    column: ast::Ident,
    values: Vec<(Vec<ast::AccessExpr>, usize)>,
}

/// Marks the parts.
pub(super) fn mark(tokens: &mut [TokenWithSpan]) {
    let begins_part = |one: &TokenWithSpan| matches!(one.token, Token::LBracket | Token::Period);
    for start in 0..tokens.len() {
        let Some(open) = list_start(&tokens[start..]) else { continue };
        let (list, mut depth) = (&mut tokens[start + open + 1..], 0);
        let mut depth_after = |one: &TokenWithSpan| {
            depth += nesting(one);
            depth
        };
        let is_query =
            |one| ["SELECT", "VALUES", "WITH", "TABLE", "INSERT"].iter().any(|word| is(one, word));
        let end = list.iter().position(|one| depth_after(one) < 0 || is_query(one));
        let Some(end) = end.filter(|end| list[*end].token == Token::RParen) else { continue };
        for item in list[..end].split_mut(|one| depth_after(one) < 0 && one.token == Token::Comma) {
            if item.iter().any(begins_part) {
                let name = Token::make_word(text_of(item).trim(), Some(MARK_QUOTE));
                item.iter_mut().for_each(|one| one.token = Token::Whitespace(Whitespace::Space));
                item[0].token = name;
            }
        }
    }
}

/// Makes one column and one value of all parts of a column.
pub(super) fn with_whole_columns(
    mut insert: ast::Insert,
) -> Result<crate::tree::Tree<ast::Insert>> {
    let names = || insert.columns.iter().filter_map(|name| name.0.last()?.as_ident());
    let count = names().filter(|name| name.quote_style == Some(MARK_QUOTE)).count();
    let (1.., ast::TableObject::TableName(table), Some(source)) =
        (count, &insert.table, &mut insert.source)
    else {
        return Ok(insert.into());
    };
    check_part_count(count)?;
    let (targets, width) = (targets(names())?, insert.columns.len());
    let row_type = ast::DataType::Custom(table.clone(), Vec::new());
    let null_row = Expr::Nested(cast_to(Expr::value(ast::Value::Null), row_type).into());
    let whole = |row: &[Expr]| -> Result<Vec<Expr>> {
        if row.len() != width {
            return Err(Error::syntax("INSERT needs as many expressions as target columns"));
        }
        targets.iter().map(|target| target.value(&null_row, row)).collect()
    };
    if let SetExpr::Values(values) = source.body.as_mut() {
        for row in &mut values.rows {
            row.content = whole(&row.content)?;
        }
    } else {
        let row =
            (0..width_of(source).unwrap_or(width)).map(|at| Expr::Identifier(numbered_column(at)));
        let items = whole(&Vec::from_iter(row))?.into_iter().enumerate();
        let items =
            items.map(|(at, expr)| SelectItem::ExprWithAlias { expr, alias: numbered_column(at) });
        **source = select_of(source, width, items.collect());
    }
    insert.columns = targets.into_iter().map(|target| vec![target.column].into()).collect();
    Ok(insert.into())
}

fn targets<'a>(names: impl Iterator<Item = &'a ast::Ident>) -> Result<Vec<Target>> {
    let mut all = Vec::<Target>::new();
    for (at, name) in names.enumerate() {
        let invalid = || Error::syntax(format!("\"{}\" is no part of a column", name.value));
        let part = (name.quote_style == Some(MARK_QUOTE)).then(|| read_expression(&name.value));
        let (column, chain) = match part {
            None => (name.clone(), Vec::new()),
            Some(Ok(Expr::CompoundIdentifier(mut names))) => (
                names.remove(0),
                names.into_iter().map(Expr::Identifier).map(ast::AccessExpr::Dot).collect(),
            ),
            Some(Ok(Expr::CompoundFieldAccess { root, access_chain })) => match *root {
                Expr::Identifier(column) => (column, access_chain),
                _ => return Err(invalid()),
            },
            Some(_) => return Err(invalid()),
        };
        let has_parts =
            |one: &&mut Target| fold(&one.column) == fold(&column) && !one.values[0].0.is_empty();
        match all.iter_mut().find(has_parts).filter(|_| !chain.is_empty()) {
            Some(earlier) => earlier.values.push((chain, at)),
            None => all.push(Target { column, values: vec![(chain, at)] }),
        }
    }
    Ok(all)
}

impl Target {
    fn value(&self, null_row: &Expr, row: &[Expr]) -> Result<Expr> {
        let access_chain = vec![ast::AccessExpr::Dot(Expr::Identifier(self.column.clone()))];
        let null = Expr::CompoundFieldAccess { root: null_row.clone().into(), access_chain };
        self.values.iter().try_fold(null, |whole, (chain, at)| match row[*at].clone() {
            value if chain.is_empty() => Ok(value),
            value if is_default(&value) => Err(Error::unsupported("DEFAULT for an element")),
            value => Ok(with_part(whole, chain.clone(), value)),
        })
    }
}
