//! Evaluates a query: opens all its scans at one state of the data, then reads selector after selector on several threads.
//!
//! Storage tells an empty tag from a missing one, and PromQL does not. Empty tags are rare, so the first attempt assumes that
//! there is none. If it meets one, a second attempt gathers and merges all series that lack a tag.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use cluster::Scan;
use datafusion::execution::memory_pool::MemoryConsumer;
use execution::storage_error::storage_error;
use execution::table::context::ScanContext;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use promql::{Answer, Budget, Fold, Folder, Piece, Query, STALE, Source, Summary};
use values::error::{Error, Result};

use crate::cursor::{Cursor, Key, Samples};
use crate::history::Remarks;
use crate::metrics::Selected;
use crate::scans::{OPENED_AT_ONCE, Opened};
use crate::{Scope, error};

/// The most values of 8 bytes that a query holds at once, as in Prometheus.
const VALUES_MAX: usize = 50_000_000;
/// The most tables that the selectors of a query read together.
const TABLES_MAX: usize = 10_000;
/// Fewer rows are not worth another thread.
const THREAD_ROWS_MIN: usize = 65_536;
/// If most samples, or more than these, lie in windows that cross buckets, one thread merges the buckets as it reads them.
const EDGE_SAMPLES_MAX: f64 = 2e6;
const ALL_TIMES: RangeInclusive<i64> = i64::MIN..=i64::MAX;
const NO_TIMES: RangeInclusive<i64> = RangeInclusive::new(1, 0);

/// An answer. Its memory counts against the tenant until it is dropped.
pub struct Evaluated {
    answer: Answer,
    _memory: Memory,
}

impl Evaluated {
    /// Returns the answer.
    pub fn answer(&self) -> &Answer {
        &self.answer
    }
}

/// A budget within the tenant's memory. Dropping it cancels the work that uses it.
pub(super) struct Memory {
    budget: Arc<Budget>,
    /// The first error that stopped the work.
    failure: Arc<OnceLock<Error>>,
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.budget.cancel();
    }
}

impl Scope {
    /// Evaluates a query. Dropping the future stops the work.
    pub fn evaluate(&self, query: Arc<Query>) -> BoxFuture<'_, Result<Evaluated>> {
        Box::pin(async move {
            let (selected, context) = (self.select_all(&query)?, self.scan_context());
            if selected.iter().map(Vec::len).sum::<usize>() > 1 {
                context.view.expect_several_sets();
            }
            // The view limits the attempts.
            loop {
                let opened = self.open_all(&query, &selected, &context).await?;
                if context.view.confirm().await.map_err(storage_error)? {
                    return self.read(query, opened).await;
                }
            }
        })
    }

    /// Returns the tables of each selection.
    pub(super) fn select_all(&self, query: &Query) -> Result<Vec<Vec<Arc<Selected>>>> {
        self.database()?;
        let (mut all, mut count) = (Vec::new(), 0);
        for selection in query.selections() {
            let selected = self.select(&selection.matchers)?;
            count += selected.len();
            if count > TABLES_MAX {
                let message = format!("the query would read more than {TABLES_MAX} tables");
                return Err(Error::new("54000", message).hint("name the metrics more narrowly"));
            }
            all.push(selected.into_iter().map(Arc::new).collect());
        }
        Ok(all)
    }

    pub(super) async fn open_all(
        &self,
        query: &Query,
        selected: &[Vec<Arc<Selected>>],
        context: &ScanContext,
    ) -> Result<Vec<Vec<Opened>>> {
        let mut opening = Vec::new();
        for (selection, tables) in query.selections().iter().zip(selected) {
            for table in tables {
                opening.push(self.open((Arc::clone(table), true), &selection.times_ms, context));
            }
        }
        let opened: Vec<Opened> =
            stream::iter(opening).buffered(OPENED_AT_ONCE).try_collect().await?;
        let mut opened = opened.into_iter();
        Ok(selected.iter().map(|tables| opened.by_ref().take(tables.len()).collect()).collect())
    }

    /// Evaluates a query over the scans of its selections.
    pub(super) async fn read(
        &self,
        query: Arc<Query>,
        opened: impl AsRef<[Vec<Opened>]> + Send + 'static,
    ) -> Result<Evaluated> {
        let threads = self.instance.template().config().target_partitions();
        let (memory, remarks) = (self.memory(), Arc::<Mutex<Remarks>>::default());
        let (failure, noted) = (Arc::clone(&memory.failure), Arc::clone(&remarks));
        let evaluate = move |budget: &Budget| {
            let met_empty_tag = AtomicBool::new(false);
            let (query, opened, failure) = (&*query, opened.as_ref(), &*failure);
            let mut reader = Reader {
                query,
                opened,
                budget,
                threads,
                failure,
                remarks: &noted,
                merges_sparse: false,
                met_empty_tag: &met_empty_tag,
            };
            let first = query.evaluate(&mut reader, budget);
            if !met_empty_tag.swap(false, Ordering::Relaxed) {
                return first.map_err(error);
            }
            query.evaluate(&mut Reader { merges_sparse: true, ..reader }, budget).map_err(error)
        };
        let mut answer = self.blocking(&memory, evaluate).await?;
        let Remarks { warnings, infos } = std::mem::take(&mut *remarks.lock());
        answer.warnings.extend(warnings);
        answer.infos.extend(infos);
        Ok(Evaluated { answer, _memory: memory })
    }

    pub(super) fn memory(&self) -> Memory {
        let reservation = MemoryConsumer::new("PromQL").register(&self.pool);
        let failure = Arc::new(OnceLock::new());
        let noted = Arc::clone(&failure);
        let reserve = move |bytes| match reservation.try_grow(bytes) {
            Ok(()) => true,
            Err(refusal) => {
                noted.get_or_init(|| Error::from(refusal));
                false
            }
        };
        Memory { budget: Arc::new(Budget::new(VALUES_MAX, reserve)), failure }
    }

    /// Does work that blocks on disk, network or processor, on a thread of its own.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        memory: &Memory,
        work: impl FnOnce(&Budget) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let budget = Arc::clone(&memory.budget);
        let work = values::token::inherit_blocking(move || work(&budget));
        let done = self.instance.query_threads().spawn_blocking(work).await;
        done.map_err(Error::internal)?
            .map_err(|error| memory.failure.get().cloned().unwrap_or(error))
    }
}

/// One attempt to read the selections of a query.
#[derive(Clone, Copy)]
struct Reader<'a> {
    query: &'a Query,
    opened: &'a [Vec<Opened>],
    budget: &'a Budget,
    threads: usize,
    failure: &'a OnceLock<Error>,
    remarks: &'a Mutex<Remarks>,
    /// Whether series that lack a tag are gathered, so that they merge with those in which it is empty.
    merges_sparse: bool,
    met_empty_tag: &'a AtomicBool,
}

/// Scans of one table that one thread reads side by side. If there are several, they are in the order of their tags.
struct Job<'a> {
    selected: &'a Selected,
    scans: Vec<Scan>,
    /// Whether they yield window states.
    is_history: bool,
    /// The times in which no other job has rows of its series.
    complete_ms: RangeInclusive<i64>,
}

impl Source for Reader<'_> {
    fn read<'f>(
        &mut self,
        selection: usize,
        fold: &'f Fold<'f>,
    ) -> promql::Result<Vec<Folder<'f>>> {
        let (low_ms, high_ms) = self.query.selections()[selection].times_ms.clone().into_inner();
        let window_share = fold.window_ms() as f64 / (high_ms - low_ms + 1) as f64;
        let tables = self.opened[selection].iter();
        let mut jobs: Vec<Job<'_>> =
            tables.clone().flat_map(|table| self.jobs(table, window_share)).collect();
        jobs.extend(tables.flat_map(|table| self.history_jobs(table, fold)));
        let rows: usize = jobs.iter().flat_map(|job| &job.scans).map(rows_of).sum();
        let threads = (rows / THREAD_ROWS_MIN).min(self.threads).min(jobs.len()).max(1);
        // Jobs are dealt out in a fixed way, so that sums round alike each time.
        let mut shares: Vec<Vec<Job<'_>>> = (0..threads).map(|_| Vec::new()).collect();
        jobs.into_iter().enumerate().for_each(|(number, job)| shares[number % threads].push(job));
        let reader = *self;
        let work = move |jobs| reader.run(jobs, fold);
        let folders: Vec<Option<Folder<'f>>> = std::thread::scope(|scope| {
            let own = shares.pop().unwrap_or_default();
            let spawn = |jobs| scope.spawn(move || work(jobs));
            let others: Vec<_> = shares.into_iter().map(spawn).collect();
            let own = work(own);
            let join = |other: std::thread::ScopedJoinHandle<'_, _>| {
                other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            others.into_iter().map(join).chain([own]).collect()
        });
        folders.into_iter().collect::<Option<_>>().ok_or(promql::Error::Stopped)
    }

    fn has_summaries(&self, selection: usize) -> bool {
        self.opened[selection].iter().any(|table| !table.history.is_empty())
    }
}

fn rows_of(scan: &Scan) -> usize {
    scan.rows_expected().unwrap_or_else(|| scan.rows_about())
}

impl<'a> Reader<'a> {
    /// Divides the scans of a table. `window_share` is the length of a window as a share of all times that are read.
    fn jobs(&self, table: &'a Opened, window_share: f64) -> Vec<Job<'a>> {
        let Opened { selected, scans, history } = table;
        let borders = scans.chunk_by(|one, next| one.1 == next.1).count().saturating_sub(1);
        let rows: usize = scans.iter().map(|(scan, _)| rows_of(scan)).sum();
        let edge_share = (2.0 * window_share * borders as f64).min(1.0);
        let are_most = edge_share > 0.5 && rows > THREAD_ROWS_MIN;
        if (are_most || rows as f64 * edge_share > EDGE_SAMPLES_MAX)
            && history.is_empty()
            && scans.iter().all(|(scan, _)| scan.is_ordered())
        {
            let scans = scans.iter().map(|(scan, _)| scan.clone()).collect();
            return vec![Job { selected, scans, is_history: false, complete_ms: ALL_TIMES }];
        }
        let mut jobs = Vec::new();
        for (scan, complete_ms) in scans {
            for part in scan.clone().split((rows_of(scan) / THREAD_ROWS_MIN).min(self.threads)) {
                jobs.push(Job {
                    selected,
                    scans: vec![part],
                    is_history: false,
                    complete_ms: complete_ms.clone(),
                });
            }
        }
        jobs
    }

    fn history_jobs(&self, table: &'a Opened, fold: &Fold<'_>) -> Vec<Job<'a>> {
        let (selected, mut remarks) = (&*table.selected, self.remarks.lock());
        let jobs = table.history.iter().filter_map(|one| {
            let scans = vec![one.for_fold(selected, fold, &mut remarks)?];
            Some(Job { selected, scans, is_history: true, complete_ms: one.complete_ms.clone() })
        });
        jobs.collect()
    }

    /// Does the jobs of one thread. Returns `None` if it failed, or if the attempt must be repeated.
    fn run<'f>(&self, jobs: Vec<Job<'_>>, fold: &'f Fold<'f>) -> Option<Folder<'f>> {
        let (mut folder, mut samples) = (fold.folder(), Samples::default());
        for job in jobs {
            if let Err(error) = self.read_job(job, fold.summary(), &mut samples, &mut folder) {
                self.failure.get_or_init(|| error);
                self.budget.cancel();
                return None;
            }
        }
        (!self.met_empty_tag.load(Ordering::Relaxed)).then_some(folder)
    }

    fn read_job(
        &self,
        job: Job<'_>,
        summary: Option<Summary>,
        samples: &mut Samples,
        folder: &mut Folder<'_>,
    ) -> Result<()> {
        let Job { selected, scans, is_history, complete_ms } = job;
        let cursor = |scan| {
            Cursor::new(scan, summary.filter(|_| is_history), selected.tags.len(), self.budget)
        };
        let mut cursors = scans.into_iter().map(cursor).collect::<Result<Vec<_>>>()?;
        samples.native = selected.native.filter(|_| !is_history).map(|(_, metric)| metric);
        while let Some(key) = cursors.iter().filter_map(Cursor::key).min_by(key_order).cloned() {
            if !self.merges_sparse && key.iter().flatten().any(|value| value.is_empty()) {
                self.met_empty_tag.store(true, Ordering::Relaxed);
            }
            if self.met_empty_tag.load(Ordering::Relaxed) {
                break;
            }
            let is_kept = selected.keeps(&key);
            samples.reset(selected.metrics.len(), self.budget);
            for cursor in cursors.iter_mut().filter(|cursor| cursor.key() == Some(&key)) {
                cursor.advance(is_kept.then_some(&mut *samples))?;
            }
            if summary == Some(Summary::Count) && !is_history {
                samples.replace_by_ones(self.budget);
            }
            let is_sparse = || key.iter().any(|value| value.as_deref().is_none_or(str::is_empty));
            let has_twins = selected.is_ambiguous || (self.merges_sparse && is_sparse());
            if is_kept {
                let complete_ms = if has_twins { &NO_TIMES } else { &complete_ms };
                push(folder, (selected, &key), samples, complete_ms).map_err(error)?;
            }
        }
        if let Some(problem) = samples.problem.take() {
            let table = &selected.table.name;
            let warning =
                format!("invalid native histograms of \"{table}\" are left out: {problem}");
            self.remarks.lock().warnings.insert(warning);
        }
        Ok(())
    }
}

/// Orders series as scans do: by their tags, with NULL last.
fn key_order(one: &&Key, other: &&Key) -> std::cmp::Ordering {
    fn ranked(key: &Key) -> impl Iterator<Item = (bool, Option<&str>)> {
        key.iter().map(|value| (value.is_none(), value.as_deref()))
    }
    ranked(one).cmp(ranked(other))
}

/// Gives each metric of a stored series to the folder.
fn push(
    folder: &mut Folder<'_>,
    (selected, key): (&Selected, &Key),
    Samples { times_ms, columns, native, histograms, foreign_rows, .. }: &Samples,
    complete_ms: &RangeInclusive<i64>,
) -> promql::Result<()> {
    let has_markers = selected.has_markers();
    let is_marker = |row: &usize| has_markers && foreign_rows.binary_search(row).is_err();
    let are_all_markers = has_markers && foreign_rows.is_empty();
    let is_value = |value: &f64| value.to_bits() != STALE.to_bits();
    let neighbours = times_ms.iter().zip(times_ms.iter().skip(1));
    let is_ascending = neighbours.fold(true, |all, (one, next)| all & (one < next));
    for (at, (metric, values)) in selected.metrics.iter().zip(columns).enumerate() {
        let labels = selected.labels(metric, key);
        let histograms = if *native == Some(at) { histograms.as_slice() } else { &[] };
        let piece = Piece { times_ms, values, histograms };
        if is_ascending && (are_all_markers || values.iter().all(is_value)) {
            folder.push(labels, piece, complete_ms)?;
            continue;
        }
        // Of the samples within one millisecond the last counts.
        let mut rows: Vec<_> = (0..values.len())
            .rev()
            .filter(|row| is_value(&values[*row]) || is_marker(row))
            .collect();
        rows.sort_by_key(|row| times_ms[*row]);
        rows.dedup_by_key(|row| times_ms[*row]);
        piece.with_rows(&rows, |piece| folder.push(labels, piece, complete_ms))?;
    }
    Ok(())
}
