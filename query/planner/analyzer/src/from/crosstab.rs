//! tablefunc's `crosstab(source [, categories])`, whose arguments are the texts of queries.
//!
//! They become subqueries. As in PostgreSQL they have the privileges and the search path of the
//! session, also within a view.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use expressions::functions::array_of::ARRAY_OF;
use expressions::functions::crosstab::CROSSTAB;
use expressions::walk::Walk;
use model::sqlstate::{INVALID_PARAMETER_VALUE, UNDEFINED_FUNCTION};
use values::error::{Error, Result};

use crate::analyzer::{Analyzer, Context, Nested};
use crate::expr::subqueries::subquery;
use crate::query::{Rows, project};
use crate::typed::Typed;

impl Analyzer<'_> {
    pub(super) fn crosstab(
        &mut self,
        arguments: &[Typed],
        columns: &[(String, ast::DataType)],
    ) -> Result<Rows> {
        self.is_specific = true;
        let mut all = match arguments {
            [source, categories] if !categories.ty.form.is_integer() => {
                vec![
                    self.texts_of(source, |width| width >= 3)?,
                    self.texts_of(categories, |width| width == 1)?,
                ]
            }
            // A number of columns is ignored.
            [source] | [source, _] => {
                vec![self.texts_of(source, |width| width == 3)?, Typed::null()]
            }
            _ => return Err(Error::new(UNDEFINED_FUNCTION, "crosstab takes one or two queries")),
        };
        all.push(Typed::literal(columns.len() as i64));
        self.typed_rows(self.implementation(CROSSTAB, all)?.expr, columns)
    }

    /// Returns the rows of a query's text, as an array of arrays of strings.
    fn texts_of(&mut self, text: &Typed, is_width: fn(usize) -> bool) -> Result<Typed> {
        let text = self.text_of(text.clone())?.expr;
        if text.exists(|part| Ok(matches!(part, Expr::Placeholder(_))))? {
            // The statement is only described.
            return Ok(Typed::null());
        }
        let text = self.evaluated(&text)?;
        let text = text.as_ref().and_then(ScalarValue::try_as_str).flatten().ok_or_else(|| {
            Error::unsupported("crosstab of a text that is NULL or no constant")
                .hint("pass it as a parameter")
        })?;
        let rows = self.nested(Nested::Views, |own| {
            own.apart(Context::default(), |own| own.query_of_text(text))
        })?;
        if !is_width(rows.columns.len()) {
            let message = format!("a query of crosstab returns {} columns", rows.columns.len());
            let hint =
                "the first returns a name, a category and a value; the second only categories";
            return Err(Error::new(INVALID_PARAMETER_VALUE, message).hint(hint));
        }
        let cells = rows.values().into_iter().map(|one| self.cast(one, &ast::DataType::Text));
        let cells = cells.collect::<Result<_>>()?;
        let row = self.implementation("make_array", cells)?;
        let rows = Expr::ScalarSubquery(subquery(project(rows.plan, [("cells", row.expr)])?));
        self.implementation(ARRAY_OF, vec![Typed::new(rows, row.ty)])
    }

    fn query_of_text(&mut self, text: &str) -> Result<Rows> {
        let statement = sql::parser::parse_one(text)?;
        let query =
            statement.as_ref().and_then(sql::locking::tree).filter(|query| query.locks.is_empty());
        self.query(
            query.ok_or_else(|| {
                Error::unsupported("crosstab of a statement that is no plain query")
            })?,
        )
    }
}
