//! Reads the rows of one measurement, in parts of bounded size.
//!
//! Storage has another order than Flux. So a part is read whole and then sorted; no scan stays open while
//! tables are sent. If all rows are too many for one part, the series are listed, and read some at a time.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::rc::Rc;

use influxql::{Filter, Operator, Read, TagTest};

use super::points::Points;
use super::series::{Series, SeriesSet};
use crate::error::{ErrorKind, Result};
use crate::meter::Meter;
use crate::source::{Measurement, Shape};

const PART_BYTES_MAX: usize = 64 << 20;
/// Each series of a part is a value in a list of its query.
const PART_SERIES_MAX: usize = 1_000;
/// The factor by which a part shrinks after it was too large, and may grow after it was small.
const RESIZE: usize = 4;
/// With this much work, the meter hands freed memory back, so that a scan can have it.
const SCAN_WORK: usize = usize::MAX;

/// The reads of one measurement.
#[derive(Clone)]
pub(super) struct Scans {
    pub measurement: Rc<dyn Measurement>,
    pub reads: Vec<Read>,
    pub pushes_down: bool,
    pub meter: Meter,
}

/// Whether the fields of a series may come in several parts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fields {
    Apart,
    Together,
}

pub(super) struct Parts {
    scans: Scans,
    fields: Fields,
    /// The series that are not read yet, the last first; `None` before the first part.
    remaining: Option<Vec<Series<()>>>,
    /// The fields that are left of the next series, if it is read field by field; the last first.
    remaining_fields: Vec<String>,
    series_count: usize,
    bytes_max: usize,
}

impl Scans {
    pub(super) fn series_set<T>(&self) -> SeriesSet<'_, T> {
        SeriesSet::new(self.measurement.schema(), &self.meter)
    }

    /// Returns the same scans of fewer fields.
    pub(super) fn of_fields(&self, is_wanted: impl Fn(&String) -> bool) -> Self {
        let mut scans = self.clone();
        scans.reads.iter_mut().for_each(|read| read.fields.retain(&is_wanted));
        scans.reads.retain(|read| !read.fields.is_empty());
        scans
    }

    /// Adds rows to a set, and breaks once that has more than `bytes_max`. Storage also gets `narrowing`.
    pub(super) fn collect(
        &self,
        set: &mut SeriesSet<'_, Points>,
        shape: Shape,
        narrowing: &[Filter],
        bytes_max: usize,
    ) -> Result<ControlFlow<()>> {
        self.meter.work(SCAN_WORK)?;
        let types = &self.measurement.schema().fields;
        for read in &self.reads {
            let (fields, mut sent) = (set.fields_of(read), read.clone());
            let own = self.pushes_down.then(|| read.filter.clone());
            sent.filter = Filter::joined(Operator::And, narrowing.iter().cloned().chain(own));
            let flow = self.measurement.scan(&sent, shape, &mut |batch| {
                let mut rows = Vec::new();
                for run in set.runs(read, batch, &read.filter)? {
                    let passes =
                        |row: &usize| run.filter.holds(&[], &|field| batch.value(field, *row));
                    rows.clear();
                    match run.filter.as_constant() {
                        Some(_) => rows.extend(run.rows.clone()),
                        None => rows.extend(run.rows.clone().filter(passes)),
                    }
                    let mut bytes = 0;
                    for (column, field) in fields.iter().enumerate() {
                        let first =
                            rows.iter().position(|row| !batch.value(column, *row).is_null());
                        let Some(first) = first else { continue };
                        let points = set.series[run.series].fields.entry(*field);
                        let points = points.or_insert_with(|| Points::new(types[*field].1));
                        let times = batch.times();
                        bytes += points.extend(
                            rows[first..]
                                .iter()
                                .map(|row| (times[*row], batch.value(column, *row))),
                        );
                    }
                    set.grow(run.series, bytes)?;
                }
                Ok(if set.bytes > bytes_max { Break(()) } else { Continue(()) })
            })?;
            if flow.is_break() {
                return Ok(flow);
            }
        }
        Ok(Continue(()))
    }

    /// Lists the series that have rows.
    pub(super) fn list(&self) -> Result<Vec<Series<()>>> {
        self.meter.work(SCAN_WORK)?;
        let mut set = self.series_set();
        for read in &self.reads {
            let mut sent = read.clone();
            if !self.pushes_down || !read.filter.tests_only_tags() {
                sent.filter = Filter::constant(true);
            }
            sent.fields.clear();
            self.measurement
                .scan(&sent, Shape::LastRows, &mut |batch| {
                    for run in set.runs(read, batch, &read.filter)? {
                        set.series[run.series].fields.insert(0, ());
                    }
                    Ok(Continue(()))
                })
                .map(drop)?;
        }
        Ok(set.sorted())
    }
}

impl Parts {
    pub(super) fn new(scans: Scans, fields: Fields) -> Self {
        Self {
            scans,
            fields,
            remaining: None,
            remaining_fields: Vec::new(),
            series_count: 0,
            bytes_max: PART_BYTES_MAX,
        }
    }

    /// Returns the next series, in order.
    pub(super) fn next_part(&mut self) -> Result<Option<Vec<Series<Points>>>> {
        let mut remaining = match self.remaining.replace(Vec::new()) {
            Some(remaining) => remaining,
            None => {
                if let Some(all) = self.attempt(None)? {
                    return Ok(Some(all));
                }
                let listed = self.scans.list()?;
                self.series_count = listed.len() / RESIZE / RESIZE;
                listed.into_iter().rev().collect()
            }
        };
        while !remaining.is_empty() {
            let count = self.series_count.clamp(1, PART_SERIES_MAX.min(remaining.len()));
            let first = remaining.len() - count;
            let wanted = &remaining[first..];
            let part = if let Some(field) = self.remaining_fields.pop() {
                read_whole(&self.scans.of_fields(|name| *name == field), wanted)?
            } else if let Some(part) = self.attempt(Some(wanted))? {
                part
            } else if count > 1 {
                continue;
            } else if self.fields == Fields::Together {
                read_whole(&self.scans, wanted)?
            } else {
                let fields: BTreeSet<_> =
                    self.scans.reads.iter().flat_map(|read| &read.fields).collect();
                self.remaining_fields = fields.into_iter().rev().cloned().collect();
                continue;
            };
            if self.remaining_fields.is_empty() {
                remaining.truncate(first);
            }
            self.remaining = Some(remaining);
            return Ok(Some(part));
        }
        Ok(None)
    }

    /// Reads some series or all, unless they are too large, and adapts the size of the next part.
    fn attempt(&mut self, wanted: Option<&[Series<()>]>) -> Result<Option<Vec<Series<Points>>>> {
        let (mut set, count) = (self.scans.series_set(), wanted.map_or(0, <[_]>::len));
        wanted.map(|wanted| set.close_with(wanted)).transpose()?;
        let narrowing = wanted.map(narrowing).unwrap_or_default();
        match self.scans.collect(&mut set, Shape::Rows, &narrowing, self.bytes_max) {
            Ok(Continue(())) => {
                let fitting = count * (self.bytes_max / 2) / set.bytes.max(1);
                self.series_count = fitting.min(count * RESIZE);
                return Ok(Some(set.sorted()));
            }
            Ok(Break(())) => {}
            // The steps that follow need memory too.
            Err(error) if error.kind() == ErrorKind::Memory => self.bytes_max = set.bytes / 2,
            Err(error) => return Err(error),
        }
        self.series_count = count / RESIZE;
        Ok(None)
    }
}

fn read_whole(scans: &Scans, wanted: &[Series<()>]) -> Result<Vec<Series<Points>>> {
    let mut set = scans.series_set();
    set.close_with(wanted)?;
    scans.collect(&mut set, Shape::Rows, &narrowing(wanted), usize::MAX).map(|_| set.sorted())
}

/// Returns tests that some series pass, and few others.
fn narrowing(series: &[Series<()>]) -> Vec<Filter> {
    let test = |tag: usize| {
        let values: BTreeSet<&str> = series.iter().map(|one| &*one.tags[tag]).collect();
        let test = TagTest::OneOf(values.into_iter().map(str::to_owned).collect());
        Filter::Tag { tag, test, negated: false }
    };
    (0..series.first().map_or(0, |one| one.tags.len())).map(test).collect()
}
