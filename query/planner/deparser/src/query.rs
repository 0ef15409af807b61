//! Whole queries: set operations, VALUES, and the clauses that end a query.

use datafusion::sql::sqlparser::ast::{self, SetExpr};
use typing::SqlType;
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::keys::{direction, named_column};
use crate::layout::{Piece, STEP, Text, text};
use crate::select::Select;
use crate::types::{common, or_text};
use crate::value::{Shape, Value};

/// A query that is walked, but not yet written.
pub(crate) struct Query {
    pub(crate) columns: Vec<(String, SqlType)>,
    with: Text,
    body: Body,
    /// LIMIT and its like, and the ORDER BY of a set operation.
    end: Text,
    /// Whether it has WITH, ORDER BY or LIMIT, and so needs parentheses in a set operation.
    has_clauses: bool,
}

enum Body {
    Select(Select),
    Values(Text),
    SetOperation(String, Box<[Query; 2]>),
}

/// How the columns of a query are named.
#[derive(Clone, Copy)]
pub(crate) struct Titles<'a> {
    /// Replace their own names.
    pub(crate) given: &'a [String],
    /// Whether anything reads the names. Otherwise `?column?` is left out.
    pub(crate) are_read: bool,
}

impl<'a> Titles<'a> {
    pub(crate) const OWN: Self = Self::of_view(&[]);

    pub(crate) const fn of_view(given: &'a [String]) -> Self {
        Self { given, are_read: true }
    }
}

impl Query {
    fn new(body: Body, columns: Vec<(String, SqlType)>) -> Self {
        Self { columns, with: Text::default(), body, end: Text::default(), has_clauses: false }
    }

    /// Returns the operator of a set operation that has no clauses of its own.
    fn operator(&self) -> Option<&str> {
        match &self.body {
            Body::SetOperation(words, _) if !self.has_clauses => Some(words),
            _ => None,
        }
    }
}

impl Deparser<'_> {
    pub(crate) fn query(&mut self, query: &ast::Query) -> Option<Query> {
        self.query_of(query, false)
    }

    /// The first term of a query of WITH RECURSIVE declares the columns that the second reads.
    #[recursive::recursive]
    pub(crate) fn query_of(&mut self, query: &ast::Query, is_recursive: bool) -> Option<Query> {
        let ast::Query {
            with,
            body,
            order_by,
            limit_clause,
            fetch,
            locks,
            for_clause: None,
            settings: None,
            format_clause: None,
            pipe_operators,
        } = query
        else {
            return None;
        };
        require(pipe_operators.is_empty() && locks.is_empty())?;
        let order: &[ast::OrderByExpr] = match order_by {
            Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), interpolate: None }) => {
                keys
            }
            Some(_) => return None,
            None => &[],
        };
        self.enter();
        let with = match with {
            Some(with) => self.with(with)?,
            None => Text::default(),
        };
        let limit = self.limit(limit_clause.as_ref(), fetch.as_ref())?;
        let mut query = self.body(body, order, is_recursive)?;
        self.scopes.pop();
        if !(with.is_empty() && order.is_empty() && limit.is_empty()) {
            require(!query.has_clauses)?;
            query = Query { with, end: query.end.then(limit), has_clauses: true, ..query };
        }
        Some(query)
    }

    /// Writes a query within an expression, and returns the types of its columns.
    pub(crate) fn subquery(&mut self, query: &ast::Query) -> Option<(Text, Vec<SqlType>)> {
        let query = self.query(query)?;
        let types = query.columns.iter().map(|(_, ty)| or_text(ty)).collect();
        Some((self.query_text(query, Titles { given: &[], are_read: false })?.enclosed(), types))
    }

    #[recursive::recursive]
    fn body(
        &mut self,
        body: &SetExpr,
        order: &[ast::OrderByExpr],
        is_recursive: bool,
    ) -> Option<Query> {
        let mut query = match body {
            SetExpr::Select(select) => {
                let select = self.select(select, order)?;
                let columns = select
                    .items
                    .iter()
                    .map(|(name, value)| (name.clone(), value.ty.clone()))
                    .collect();
                return Some(Query::new(Body::Select(select), columns));
            }
            SetExpr::Query(inner) => self.query_of(inner, is_recursive)?,
            SetExpr::Values(values) => self.values(values)?,
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let words = match set_quantifier {
                    ast::SetQuantifier::All => format!("{op} ALL"),
                    ast::SetQuantifier::Distinct | ast::SetQuantifier::None => op.to_string(),
                    _ => return None,
                };
                let left = self.term(left)?;
                if is_recursive {
                    self.declare_recursion(&left.columns)?;
                }
                let right = self.term(right)?;
                self.set_operation(words, [left, right])?
            }
            _ => return None,
        };
        let key = |key: &ast::OrderByExpr| {
            Some(format!("{}{}", named_column(&key.expr, &query.columns)? + 1, direction(key)?))
        };
        let keys: Vec<String> = order.iter().map(key).collect::<Option<_>>()?;
        query.end.push(Text::list(keys).after(text![Piece::Clause(2), "ORDER BY "]));
        Some(query)
    }

    fn term(&mut self, body: &SetExpr) -> Option<Query> {
        self.enter();
        let query = self.body(body, &[], false);
        self.scopes.pop();
        query
    }

    fn set_operation(&self, words: String, mut terms: [Query; 2]) -> Option<Query> {
        let [left, right] = [&terms[0].columns, &terms[1].columns];
        require(left.len() == right.len())?;
        let pairs = left.iter().zip(right);
        let columns = pairs.map(|((name, left), (_, right))| {
            Some((name.clone(), common(&[left.clone(), right.clone()])?))
        });
        let columns: Vec<(String, SqlType)> = columns.collect::<Option<_>>()?;
        for term in &mut terms {
            let Body::Select(select) = &mut term.body else { continue };
            for ((_, value), (_, ty)) in select.items.iter_mut().zip(&columns) {
                *value = self.assigned(value.clone(), ty)?;
            }
        }
        Some(Query::new(Body::SetOperation(words, Box::new(terms)), columns))
    }

    fn values(&mut self, values: &ast::Values) -> Option<Query> {
        let ast::Values { explicit_row: _, value_keyword: _, rows } = values;
        let rows: Vec<Vec<Value>> =
            rows.iter().map(|row| self.exprs(&row.content)).collect::<Option<_>>()?;
        let width = rows.first()?.len();
        require(rows.iter().all(|row| row.len() == width))?;
        require(rows.iter().flatten().all(|value| value.shape != Shape::WholeRow))?;
        let column = |at: usize| {
            let types: Vec<SqlType> = rows.iter().map(|row| row[at].ty.clone()).collect();
            Some((format!("column{}", at + 1), common(&types)?))
        };
        let columns: Vec<(String, SqlType)> = (0..width).map(column).collect::<Option<_>>()?;
        let mut written = Vec::new();
        for row in rows {
            let row =
                row.into_iter().zip(&columns).map(|(value, (_, ty))| self.assigned(value, ty));
            written.push(Text::joined(",", row.collect::<Option<Vec<_>>>()?).enclosed());
        }
        Some(Query::new(Body::Values(text!["VALUES ", Text::list(written)]), columns))
    }

    fn limit(
        &mut self,
        limit: Option<&ast::LimitClause>,
        fetch: Option<&ast::Fetch>,
    ) -> Option<Text> {
        let (count, offset) = match limit {
            Some(ast::LimitClause::LimitOffset { limit, offset, limit_by })
                if limit_by.is_empty() =>
            {
                (limit.as_ref(), offset.as_ref().map(|ast::Offset { value, rows: _ }| value))
            }
            Some(_) => return None,
            None => (None, None),
        };
        let count = match fetch {
            None => self.optional(count, pg::INT8)?.after("LIMIT "),
            Some(ast::Fetch { with_ties, percent: false, quantity }) if count.is_none() => {
                let count =
                    self.expr_as(quantity.as_ref().unwrap_or(&sql::ast::number(1)), pg::INT8)?;
                if *with_ties {
                    text!["FETCH FIRST ", count, " ROWS WITH TIES"]
                } else {
                    text!["LIMIT ", count]
                }
            }
            Some(_) => return None,
        };
        let offset = self.optional(offset, pg::INT8)?.after("OFFSET ");
        Some(text![offset.after(Piece::Clause(1)), count.after(Piece::Clause(1))])
    }

    #[recursive::recursive]
    pub(crate) fn query_text(&self, query: Query, titles: Titles<'_>) -> Option<Text> {
        let Query { columns, with, body, end, has_clauses: _ } = query;
        let body = match body {
            Body::SetOperation(words, terms) => {
                return Some(text![with, self.set_operation_text(&words, *terms, titles)?, end]);
            }
            Body::Select(select) => self.select_text(select, titles)?,
            Body::Values(rows)
                if columns.iter().zip(titles.given).all(|((own, _), given)| own == given) =>
            {
                text![" ", rows]
            }
            // Only a select list can give other names.
            Body::Values(rows) => {
                let item = |(name, ty): (String, SqlType)| {
                    let text = text!["\"*VALUES*\".", name.as_str()];
                    (name, Value::new(text, ty, Shape::Column(None)))
                };
                let items = columns.into_iter().map(item).collect();
                let clauses = text![Piece::Clause(3), "FROM (", rows, ") \"*VALUES*\""];
                self.select_text(Select { distinct: Text::default(), items, clauses }, titles)?
            }
        };
        Some(text![with, body.then(end).indented(STEP)])
    }

    fn set_operation_text(
        &self,
        words: &str,
        [left, right]: [Query; 2],
        titles: Titles<'_>,
    ) -> Option<Text> {
        let term = |query: Query, titles: Titles<'_>| {
            let has_clauses = query.has_clauses;
            Some(self.query_text(query, titles)?.enclosed_if(has_clauses))
        };
        let block =
            |text: Text| text![text![Piece::Line, text].indented(STEP), Piece::Line].enclosed();
        let left = match left.operator().is_some_and(|own| own != words) {
            true => block(term(left, titles)?).then(" "),
            false => term(left, titles)?.then(Piece::Line),
        };
        let titles = Titles { are_read: false, ..titles };
        let right = match right.operator().is_some() {
            true => block(term(right, titles)?).after(" "),
            false => term(right, titles)?.after(Piece::Line),
        };
        Some(text![left, words, right])
    }
}
