//! Aggregates and functions of arrays that test values for equality, where those values need keys.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::lit;
use expressions::functions::arrays::WITHOUT;
use expressions::functions::keys::ByKey;
use values::error::Result;

use super::Clauses;
use super::aggregates::without_nulls;
use crate::analyzer::Analyzer;
use crate::errors::refuse;
use crate::expr::keys::by_key;
use crate::query::order::SortKey;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Prepares the arguments of a function that looks for a value in an array.
    pub(super) fn with_sought_keys(&mut self, name: &str, arguments: &mut [Typed]) -> Result<()> {
        let finds = matches!(name, "array_position" | "array_positions");
        let Some(pair) = arguments.get_mut(..2).filter(|pair| {
            pair[0].ty.is_array()
                && !pair[1].ty.is_array()
                && (finds || matches!(name, "array_replace_all" | WITHOUT))
        }) else {
            return Ok(());
        };
        let Some(mut both) = self.with_keyed_elements(pair)? else { return Ok(()) };
        if finds {
            both = self.element_keys(both)?;
        } else {
            both[0].expr = by_key(
                ByKey::Aligned,
                both.iter().map(|one| one.expr.clone()).collect(),
                &both[0].ty,
            );
        }
        pair.swap_with_slice(&mut both);
        Ok(())
    }

    /// `sum(DISTINCT x)` or `avg(DISTINCT x)` of intervals.
    pub(super) fn of_distinct_spans(
        &mut self,
        name: &str,
        span: &Typed,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let all = self.aggregate("array_agg", vec![span.clone()], &without_nulls(clauses, span))?;
        let sum = self.time_call(
            expressions::wide_times::Kernel::Sum,
            vec![all.expr.clone()],
            span.ty.form.clone(),
        )?;
        if name == "sum" {
            Ok(sum)
        } else {
            self.expand("$1 / nullif(cardinality($2), 0)", vec![sum, all])
        }
    }

    /// `percentile_disc` of an enum, by the places of its labels.
    pub(super) fn keyed_percentile(
        &mut self,
        share: &Typed,
        key: SortKey,
        clauses: &Clauses,
    ) -> Result<Typed> {
        let ty = key.value.ty.clone();
        refuse(&[(
            ty.oid() != typing::ENUM || share.ty.is_array(),
            &format!("this percentile of type {}", ty.name()),
        )])?;
        let value = Typed::of_form(self.sort_key(key.value)?, DataType::Int32);
        let rank = self.percentile("percentile_disc", share, SortKey { value, ..key }, clauses)?;
        self.label_at(rank, &ty)
    }

    /// `mode() WITHIN GROUP`.
    pub(super) fn most_frequent(&mut self, key: &SortKey, clauses: &Clauses) -> Result<Typed> {
        let all = self.library_aggregate(
            "array_agg",
            vec![key.value.clone()],
            &without_nulls(clauses, &key.value),
        )?;
        let ty = key.value.ty.clone();
        Ok(Typed::new(
            by_key(ByKey::Mode, vec![all.expr, lit(key.is_ascending), lit(false)], &ty),
            ty,
        ))
    }
}
