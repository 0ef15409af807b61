//! The select list: wildcards, the names of columns, and the calls that decide which rows there are.

use datafusion::arrow::datatypes::DataType;
use datafusion::sql::sqlparser::ast;
use model::sqlstate::INVALID_PARAMETER_VALUE;
use sql::ast::{REPAIRS, TOPS, call};
use sql::column_names::{column_name, postgresql_name};
use sql::parser::fold;
use values::error::{Error, Result};

use super::order::{SortKey, Sorting};
use super::select::Block;
use crate::analyzer::Analyzer;
use crate::catalog::Mention;
use crate::errors::{Located, refuse};
use crate::typed::Typed;

/// The most rows of `topk` and `bottom`.
const TOP_MAX: usize = 255;

pub(super) struct Item<'t> {
    pub(super) name: String,
    pub(super) value: Typed,
    /// As it is written, unless it comes of a wildcard.
    pub(super) tree: Option<&'t ast::Expr>,
}

impl Item<'_> {
    /// Returns an item that is not written as an expression.
    pub(super) fn of(name: String, value: Typed) -> Self {
        Self { name, value, tree: None }
    }
}

fn refuse_options(options: &ast::WildcardAdditionalOptions) -> Result<()> {
    let ast::WildcardAdditionalOptions {
        wildcard_token: _,
        opt_ilike,
        opt_exclude,
        opt_except,
        opt_replace,
        opt_rename,
        opt_alias,
    } = options;
    refuse(&[
        (opt_ilike.is_some(), "* ILIKE"),
        (opt_exclude.is_some(), "* EXCLUDE"),
        (opt_except.is_some(), "* EXCEPT"),
        (opt_replace.is_some(), "* REPLACE"),
        (opt_rename.is_some(), "* RENAME"),
        (opt_alias.is_some(), "an alias of *"),
    ])
}

/// Returns the name and the arguments of a plain call, or the name of a repair.
fn called(tree: &ast::Expr) -> Option<(String, Vec<&ast::Expr>)> {
    let ast::Expr::Function(function) = tree else { return None };
    call(function).or_else(|| {
        let name = function.name.to_string().to_lowercase();
        REPAIRS.contains(&name.as_str()).then(|| (name, Vec::new()))
    })
}

/// Returns the record of `(record).*`, which is read as a field of that name.
fn expanded_record(tree: &ast::Expr) -> Option<ast::Expr> {
    let ast::Expr::CompoundFieldAccess { root, access_chain } = tree else { return None };
    matches!(access_chain.as_slice(), [ast::AccessExpr::Dot(ast::Expr::Identifier(name))] if name.value == "*").then(|| root.as_ref().clone())
}

/// Returns the type as a name, and the text, of a literal in double quotes with which an expression ends.
fn quoted_literal(mut tree: &ast::Expr) -> Option<(ast::Ident, String)> {
    while let ast::Expr::BinaryOp { left: _, op: _, right: expr }
    | ast::Expr::UnaryOp { op: _, expr } = tree
    {
        tree = expr;
    }
    let ast::Expr::TypedString(literal) = tree else { return None };
    let ast::Value::DoubleQuotedString(text) = &literal.value.value else { return None };
    Some((ast::Ident::new(literal.data_type.to_string()), text.clone()))
}

impl Analyzer<'_> {
    /// `is_ordered` if the query has ORDER BY or LIMIT.
    pub(super) fn list<'t>(
        &mut self,
        list: &'t [ast::SelectItem],
        is_ordered: bool,
    ) -> Result<Block<'t>> {
        let mut block = Block::default();
        for item in list {
            let of_wildcard = match item {
                ast::SelectItem::UnnamedExpr(tree) => {
                    self.item(&mut block, None, tree, (list.len() == 1, is_ordered)).at(tree)?
                }
                ast::SelectItem::ExprWithAlias { expr, alias } => self
                    .item(&mut block, Some(fold(alias)), expr, (list.len() == 1, is_ordered))
                    .at(expr)?,
                ast::SelectItem::ExprWithAliases { .. } => {
                    return Err(Error::unsupported("several aliases of one item"));
                }
                ast::SelectItem::Wildcard(options) => {
                    refuse_options(options).and_then(|()| self.all_columns()).at(item)?
                }
                ast::SelectItem::QualifiedWildcard(of, options) => {
                    refuse_options(options)?;
                    match of {
                        ast::SelectItemQualifiedWildcardKind::ObjectName(name) => {
                            self.columns_of(name).at(name)?
                        }
                        ast::SelectItemQualifiedWildcardKind::Expr(record) => self
                            .expr(record)
                            .and_then(|value| self.named_fields(&value))
                            .at(record)?,
                    }
                }
            };
            block.items.extend(of_wildcard.into_iter().map(|(name, value)| Item::of(name, value)));
        }
        Ok(block)
    }

    fn all_columns(&self) -> Result<Vec<(String, Typed)>> {
        let Some(level) = self.context.levels.last().filter(|it| !it.scope.entries.is_empty())
        else {
            return Err(Error::syntax("SELECT * with no tables specified is not valid"));
        };
        let columns =
            level.scope.columns.iter().map(|named| self.mention(named, Mention::Wildcard));
        Ok(columns.map(|named| (named.name.clone(), self.reference(named, 0))).collect())
    }

    /// Adds an item to a list, or returns the columns that it stands for.
    fn item<'t>(
        &mut self,
        block: &mut Block<'t>,
        alias: Option<String>,
        tree: &'t ast::Expr,
        (is_alone, is_ordered): (bool, bool),
    ) -> Result<Vec<(String, Typed)>> {
        if let Some(record) = expanded_record(tree) {
            return self.before_field(&record).and_then(|record| self.named_fields(&record));
        }
        if alias.is_none()
            && let Some((name, value)) = self.with_quoted_alias(tree)?
        {
            block.items.push(Item::of(name, value));
            return Ok(Vec::new());
        }
        let called = called(tree);
        let value =
            match called.as_ref().map(|(name, arguments)| (name.as_str(), arguments.as_slice())) {
                Some((top, arguments)) if TOPS.contains(&top) => {
                    refuse(&[
                        (is_ordered, &format!("{top} with ORDER BY or LIMIT")),
                        (block.top.is_some(), "a second topk or bottom"),
                    ])?;
                    self.top(block, top, arguments)?
                }
                Some((repair, _)) if REPAIRS.contains(&repair) => {
                    refuse(&[(
                        !is_alone,
                        &format!("{repair} beside other columns: it makes rows of its own"),
                    )])?;
                    let pairs = self.expr(tree)?;
                    let pair = self.rows_of(pairs, repair)?;
                    return self.named_fields(&pair);
                }
                // The fields of a record become columns.
                Some(("unnest", [argument])) => {
                    let argument = self.expr(argument)?;
                    let points = self.unnested_summary(&argument)?;
                    if points.is_none()
                        && matches!(argument.ty.form, DataType::Struct(_))
                        && !crate::calls::sets::has_set(&argument.expr)
                    {
                        return self.named_fields(&argument);
                    }
                    let ty = argument.ty.unmodified();
                    let items = || self.function("unnest", vec![argument.with_type(ty)]);
                    points.map_or_else(items, Ok)?
                }
                _ => self.expr(tree)?,
            };
        let value = self.far_literal(value)?;
        let name = alias.or_else(|| postgresql_name(tree)).unwrap_or_else(|| column_name(tree));
        block.items.push(Item { tree: Some(tree), ..Item::of(name, value) });
        Ok(Vec::new())
    }

    /// Analyzes an item that ends in `date "Day"`, if `date` is a column. The parser takes the two for a literal.
    fn with_quoted_alias(&mut self, tree: &ast::Expr) -> Result<Option<(String, Typed)>> {
        let Some((column, alias)) = quoted_literal(tree) else { return Ok(None) };
        let name = ast::Expr::Identifier(column);
        if self.expr(&name).is_err() {
            return Ok(None);
        }
        let mut whole = tree.clone();
        let mut last = &mut whole;
        while let ast::Expr::BinaryOp { left: _, op: _, right: expr }
        | ast::Expr::UnaryOp { op: _, expr } = last
        {
            last = expr;
        }
        *last = name;
        Ok(Some((alias, self.expr(&whole)?)))
    }

    /// `topk(x, n)` is `x … ORDER BY x DESC LIMIT n`.
    fn top(
        &mut self,
        block: &mut Block<'_>,
        name: &str,
        arguments: &[&ast::Expr],
    ) -> Result<Typed> {
        let count = match arguments {
            [
                _,
                ast::Expr::Value(ast::ValueWithSpan {
                    value: ast::Value::Number(digits, _),
                    span: _,
                }),
            ] => digits.parse().ok(),
            _ => None,
        };
        let usage = || {
            Error::new(
                INVALID_PARAMETER_VALUE,
                format!("write {name}(column, n), n between 1 and {TOP_MAX}"),
            )
        };
        block.top = Some(count.filter(|count| (1..=TOP_MAX).contains(count)).ok_or_else(usage)?);
        let value = self.expr(arguments[0])?;
        let key = SortKey {
            value: value.clone(),
            is_ascending: name == "bottom",
            has_nulls_first: false,
        };
        block.order.push(Sorting { key, item: Some(block.items.len()) });
        Ok(value)
    }
}
