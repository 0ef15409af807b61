//! Gives a COPY FROM its rows as Arrow batches instead of bytes, with the casts of a Parquet file.

use datafusion::arrow::record_batch::RecordBatch;
use futures::future::BoxFuture;
use intake::options::Options;
use intake::times::TimeReader;
use model::Points;
use values::error::{Error, Result};

use super::{CopyIn, Destination, SeriesCopy};
use crate::write::import::batches::{converted, with_row};
use runtime::database::threads::beside_the_network;

/// A COPY FROM that takes batches.
pub struct BatchCopy {
    copy: CopyIn,
    /// Remembers the unit that it has detected in times that are numbers.
    times: Option<TimeReader>,
}

impl BatchCopy {
    /// Wraps a COPY that has got no bytes.
    pub fn new(copy: CopyIn) -> Self {
        Self { copy, times: None }
    }

    /// Takes rows that have the statement's columns, in its order.
    ///
    /// # Errors
    /// A bad value, with its column.
    pub fn push<'a>(&'a mut self, batch: &'a RecordBatch) -> BoxFuture<'a, Result<()>> {
        match &mut self.copy.0 {
            Destination::Ordinary(copy) => Box::pin(copy.push_batch(batch)),
            Destination::File(..) => {
                Box::pin(async { Err(Error::internal("a file takes no batches")) })
            }
            Destination::Series(copy) => {
                let times = self.times.get_or_insert_with(|| {
                    TimeReader::of_file(copy.builder.target().calendar(), &Options::default())
                });
                Box::pin(copy.push_batch(batch, times))
            }
        }
    }

    /// Returns how many rows have replaced another of this load.
    pub fn replaced_count(&self) -> u64 {
        let Destination::Series(copy) = &self.copy.0 else { return 0 };
        copy.replaced.lock().count()
    }

    /// Waits until all rows are stored, and returns their number.
    ///
    /// # Errors
    /// As [`BatchCopy::push`].
    pub fn finish(self) -> BoxFuture<'static, Result<u64>> {
        self.copy.finish()
    }
}

impl SeriesCopy {
    /// Converts a batch while the one before it is stored, then begins to store it.
    async fn push_batch(&mut self, batch: &RecordBatch, times: &mut TimeReader) -> Result<()> {
        let points = beside_the_network(|| self.points_of(batch, times));
        self.settle().await?;
        self.begin_storing(points?).await?;
        self.rows += batch.num_rows() as u64;
        if let Some(progress) = &self.progress {
            progress.add_rows(batch.num_rows() as u64);
        }
        Ok(())
    }

    fn points_of(&self, batch: &RecordBatch, times: &mut TimeReader) -> Result<Vec<Points>> {
        self.running.as_ref().map_or(Ok(()), |running| running.check())?;
        let target = self.builder.target();
        let arrays = converted(target, batch, times)
            .map_err(|error| with_row(error, target, batch, times, self.rows))?;
        let points = target.new_points(&arrays, self.session.database().now_ns())?;
        points.iter().for_each(|points| self.replaced.lock().add(points));
        Ok(points)
    }
}
