//! Variances, covariances, correlations and regressions by PostgreSQL's method: E. A. Youngs and E. M. Cramer, "Some
//! Results Relevant to Choice of Sum and Sum-of-Product Algorithms", Technometrics 13 (1971).
//!
//! DataFusion's running means and raw squares lose the digits of large values that lie close together, such as times or
//! the readings of a meter. Partial results keep its columns, because nodes of 0.2.0 send them.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, UInt64Array};
use datafusion::arrow::datatypes::{Float64Type, UInt64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, Expr, GroupsAccumulator};

use crate::functions::moving::{FEW, FloatSummary, Statistic, Summary};
use crate::registry::Measure;

/// The spread of rows, and how their two values vary together: `y` is the first argument, `x` the second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moments {
    count: f64,
    x: Values,
    y: Values,
    /// The sum of the products of the distances to the means.
    sxy: f64,
}

/// The values of one argument, as distances to the first one, so that equal values have no spread.
#[derive(Clone, Copy, Debug, Default)]
struct Values {
    origin: f64,
    distances: f64,
    /// The sum of the squared distances to the mean.
    squares: f64,
}

impl Summary for Moments {
    const IN_ORDER_ROWS: usize = FEW;

    #[inline]
    fn join(self, later: Self) -> Self {
        if self.count == 0.0 || later.count == 0.0 {
            return if self.count == 0.0 { later } else { self };
        }
        let count = self.count + later.count;
        let weight = 1.0 / (self.count * later.count * count);
        let join = |own: Values, other: Values| {
            let added = (other.origin - own.origin) * later.count + other.distances;
            let gap = added * self.count - own.distances * later.count;
            let squares = own.squares + (other.squares + gap * (gap * weight));
            (Values { origin: own.origin, distances: own.distances + added, squares }, gap)
        };
        let ((x, gap_x), (y, gap_y)) = (join(self.x, later.x), join(self.y, later.y));
        Self { count, x, y, sxy: self.sxy + (later.sxy + gap_x * (gap_y * weight)) }
    }
}

impl FloatSummary for Moments {
    #[inline]
    fn of(first: f64, second: f64) -> Self {
        // No spread, or NaN where one is not finite.
        Self::of_parts(1.0, [second, first, second * 0.0, first * 0.0, second * 0.0 + first * 0.0])
    }

    fn finish(self, statistic: Statistic) -> Option<f64> {
        let (count, [x, y, sxx, syy, sxy]) = (self.count, self.parts());
        let ratio = |of: f64, to: f64| (to != 0.0).then(|| of / to);
        let sample = |sum: f64| (count > 1.0).then(|| sum / (count - 1.0));
        let result = match statistic {
            Statistic::VarSamp => sample(syy),
            Statistic::VarPop => ratio(syy, count),
            Statistic::StddevSamp => sample(syy).map(f64::sqrt),
            Statistic::StddevPop => ratio(syy, count).map(f64::sqrt),
            Statistic::CovarSamp => sample(sxy),
            Statistic::CovarPop => ratio(sxy, count),
            Statistic::Corr if (sxx * syy).is_normal() => ratio(sxy, (sxx * syy).sqrt()),
            Statistic::Corr => ratio(sxy, sxx.sqrt() * syy.sqrt()),
            Statistic::Slope => ratio(sxy, sxx),
            Statistic::Intercept => ratio(sxy, sxx).map(|slope| y - slope * x),
            Statistic::R2 if syy == 0.0 => ratio(sxx, sxx),
            Statistic::R2 => ratio(sxy * sxy, sxx * syy),
            Statistic::MeanX => (count > 0.0).then_some(x),
            Statistic::MeanY | Statistic::Mean => (count > 0.0).then_some(y),
            Statistic::Sxx => (count > 0.0).then_some(sxx),
            Statistic::Syy => (count > 0.0).then_some(syy),
            Statistic::Sxy => (count > 0.0).then_some(sxy),
            Statistic::Sum => (count > 0.0).then_some(y * count),
        };
        // A computed NaN may have a sign, by which Arrow would sort it below all numbers.
        result.map(|result| if result.is_nan() { f64::NAN } else { result })
    }
}

/// The places of the means, the squares and the products in [`Moments::parts`].
const X: usize = 0;
const Y: usize = 1;
const SXX: usize = 2;
const SYY: usize = 3;
const SXY: usize = 4;
/// The aggregates whose results are those parts.
const PART_AGGREGATES: [&str; 5] = ["regr_avgx", "regr_avgy", "regr_sxx", "regr_syy", "regr_sxy"];

impl Moments {
    #[inline]
    fn of_parts(count: f64, parts: [f64; 5]) -> Self {
        let values = |origin, squares| Values { origin, distances: 0.0, squares };
        let (x, y) = (values(parts[X], parts[SXX]), values(parts[Y], parts[SYY]));
        Self { count, x, y, sxy: parts[SXY] }
    }

    fn parts(self) -> [f64; 5] {
        let mean = |values: Values| values.origin + values.distances / self.count.max(1.0);
        // Adding 0 turns -0 into 0.
        [mean(self.x), mean(self.y), self.x.squares + 0.0, self.y.squares + 0.0, self.sxy + 0.0]
    }
}

impl Statistic {
    pub(super) fn accumulator(self) -> Box<dyn Accumulator> {
        Box::new(OneGroup { statistic: self, moments: Moments::default() })
    }

    pub(super) fn groups_accumulator(self) -> Box<dyn GroupsAccumulator> {
        Box::new(ManyGroups { statistic: self, moments: Vec::new() })
    }

    /// Returns the parts that follow the count in a partial result.
    fn state_parts(self) -> &'static [usize] {
        match self {
            Self::VarSamp | Self::VarPop | Self::StddevSamp | Self::StddevPop => &[Y, SYY],
            Self::CovarSamp | Self::CovarPop => &[Y, X, SXY],
            Self::Corr => &[Y, SYY, X, SXX, SXY],
            _ => &[X, Y, SXX, SYY, SXY],
        }
    }

    /// Returns the aggregates whose results are the columns of a partial result.
    // FORMAT: docs/formats/sealed.md, v1
    pub(crate) fn measures(self, arguments: &[Expr]) -> Vec<Measure> {
        let (count, pair) = match arguments {
            [_] => ("count", [arguments, arguments].concat()),
            _ => ("regr_count", arguments.to_vec()),
        };
        let parts = self.state_parts().iter().map(|at| Measure::new(PART_AGGREGATES[*at], &pair));
        std::iter::once(Measure::new(count, arguments)).chain(parts).collect()
    }

    fn of_group(self, moments: Moments) -> Option<f64> {
        // The analyzer makes a NaN of it.
        let parts = moments.parts();
        let is_unknown = self == Self::Corr && parts[X].is_nan() != parts[Y].is_nan();
        moments.finish(self).filter(|_| !is_unknown)
    }

    fn write_states(self, groups: &[Moments]) -> Vec<ArrayRef> {
        let counts = UInt64Array::from_iter_values(groups.iter().map(|one| one.count as u64));
        let column = |part: &usize| -> ArrayRef {
            Arc::new(Float64Array::from_iter_values(groups.iter().map(|one| one.parts()[*part])))
        };
        let counts: ArrayRef = Arc::new(counts);
        std::iter::once(counts).chain(self.state_parts().iter().map(column)).collect()
    }

    fn read_states(self, states: &[ArrayRef]) -> impl Iterator<Item = Moments> {
        let columns: Vec<&Float64Array> = states[1..].iter().map(AsArray::as_primitive).collect();
        states[0].as_primitive::<UInt64Type>().iter().enumerate().map(move |(row, count)| {
            let mut parts = [0.0; 5];
            for (part, column) in self.state_parts().iter().zip(&columns) {
                parts[*part] = column.value(row);
            }
            Moments::of_parts(count.unwrap_or(0) as f64, parts)
        })
    }
}

/// Returns the number and the moments of each row that has no NULL and passes the filter.
fn counted(
    values: &[ArrayRef],
    filter: Option<&BooleanArray>,
) -> impl Iterator<Item = (usize, Moments)> {
    let passes = move |row| filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
    let first = values[0].as_primitive::<Float64Type>();
    let second = values.get(1).map_or(first, |second| second.as_primitive::<Float64Type>());
    let rows = first.iter().zip(second).enumerate().filter(move |(row, _)| passes(*row));
    rows.filter_map(|(row, (first, second))| Some((row, Moments::of(first?, second?))))
}

#[derive(Debug)]
struct OneGroup {
    statistic: Statistic,
    moments: Moments,
}

impl Accumulator for OneGroup {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.moments = counted(values, None).fold(self.moments, |all, (_, row)| all.join(row));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.moments = self.statistic.read_states(states).fold(self.moments, Moments::join);
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let columns = self.statistic.write_states(&[self.moments]);
        columns.iter().map(|column| ScalarValue::try_from_array(column, 0)).collect()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.statistic.of_group(self.moments)))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}

struct ManyGroups {
    statistic: Statistic,
    moments: Vec<Moments>,
}

impl GroupsAccumulator for ManyGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.moments.resize(total, Moments::default());
        for (row, moments) in counted(values, filter) {
            let group = &mut self.moments[groups[row]];
            *group = group.join(moments);
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.moments.resize(total, Moments::default());
        for (moments, group) in self.statistic.read_states(states).zip(groups) {
            self.moments[*group] = self.moments[*group].join(moments);
        }
        Ok(())
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        let mut rows = vec![Moments::default(); values[0].len()];
        counted(values, filter).for_each(|(row, moments)| rows[row] = moments);
        Ok(self.statistic.write_states(&rows))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(self.statistic.write_states(&emit_to.take_needed(&mut self.moments)))
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let groups = emit_to.take_needed(&mut self.moments).into_iter();
        Ok(Arc::new(groups.map(|one| self.statistic.of_group(one)).collect::<Float64Array>()))
    }

    fn size(&self) -> usize {
        self.moments.capacity() * size_of::<Moments>()
    }
}
