//! TABLESAMPLE. Both methods read the whole table, and choose each row by itself.

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, TableSampleKind, TableSampleMethod};
use values::error::{Error, Result};
use values::pg_type::FLOAT8;

use super::Source;
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::query::select::filtered;
use crate::scope::{Clause, Level};

const INVALID_TABLESAMPLE_ARGUMENT: &str = "2202H";

impl Analyzer<'_> {
    pub(super) fn sampled(
        &mut self,
        table: Source,
        sample: Option<&TableSampleKind>,
    ) -> Result<Source> {
        let Some(
            TableSampleKind::AfterTableAlias(sample) | TableSampleKind::BeforeTableAlias(sample),
        ) = sample
        else {
            return Ok(table);
        };
        let ast::TableSample {
            modifier: ast::TableSampleModifier::TableSample,
            name: Some(TableSampleMethod::Bernoulli | TableSampleMethod::System),
            quantity: Some(ast::TableSampleQuantity { parenthesized: true, value, unit: None }),
            seed: None,
            bucket: None,
            offset: None,
        } = sample.as_ref()
        else {
            return Err(Error::unsupported("this form of TABLESAMPLE")
                .hint("write TABLESAMPLE BERNOULLI (percent), without REPEATABLE"));
        };
        let is_query = table.scope.entries.iter().any(|entry| entry.is_view);
        refuse(&[(is_query, "TABLESAMPLE of a view")])?;
        let (percent, _) = self.within(Level::empty(Clause::From), |own| own.expr(value))?;
        let percent = self.convert(percent, &self.usual(FLOAT8))?;
        self.is_specific = true;
        if !matches!(
            self.constant(&percent.expr)?,
            None | Some(ScalarValue::Float64(Some(0.0..=100.0)))
        ) {
            return Err(Error::new(
                INVALID_TABLESAMPLE_ARGUMENT,
                "sample percentage must be between 0 and 100",
            ));
        }
        let is_chosen = self.expand("random() * 100 < $1", vec![percent])?.expr;
        Ok(Source { plan: filtered(table.plan, Some(is_chosen))?, scope: table.scope })
    }
}
