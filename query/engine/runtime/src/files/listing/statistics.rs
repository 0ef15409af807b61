//! Hides from a Parquet scan the statistics of row groups that DataFusion would misread.
//!
//! It takes a missing count of NULLs for zero, and trusts bounds that early writers found by comparing signed bytes,
//! or that are NaN. A chunk without statistics is always read.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::Result as PlanResult;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{
    FileScanConfigBuilder, ParquetFileReaderFactory, ParquetSource,
};
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures::future::BoxFuture;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::basic::{SortOrder, Type};
use parquet::errors::Result;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::statistics::Statistics;

/// Returns a scan that sees only reliable statistics. Scans of other formats stay as they are.
pub(super) fn hide_unreliable(scan: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    let files = scan.downcast_ref::<DataSourceExec>();
    if let Some((config, source)) =
        files.and_then(|one| one.downcast_to_file_source::<ParquetSource>())
        && let Some(readers) = source.parquet_file_reader_factory()
    {
        let readers = Arc::new(ReaderFactory(Arc::clone(readers)));
        let source = Arc::new(source.clone().with_parquet_file_reader_factory(readers));
        let config = FileScanConfigBuilder::from(config.clone()).with_source(source);
        return DataSourceExec::from_data_source(config.build());
    }
    scan
}

#[derive(Debug)]
struct ReaderFactory(Arc<dyn ParquetFileReaderFactory>);

impl ParquetFileReaderFactory for ReaderFactory {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        size_hint: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> PlanResult<Box<dyn AsyncFileReader + Send>> {
        Ok(Box::new(Reader(self.0.create_reader(partition, file, size_hint, metrics)?)))
    }
}

struct Reader(Box<dyn AsyncFileReader + Send>);

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.0.get_bytes(range)
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        self.0.get_byte_ranges(ranges)
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        Box::pin(async move { without_unreliable(self.0.get_metadata(options).await?) })
    }
}

fn without_unreliable(footer: Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
    if !footer.row_groups().iter().flat_map(|group| group.columns()).any(is_unreliable) {
        return Ok(footer);
    }
    let mut footer = Arc::unwrap_or_clone(footer).into_builder();
    let mut groups = footer.take_row_groups();
    for chunk in groups.iter_mut().flat_map(|group| group.columns_mut()) {
        if is_unreliable(chunk) {
            *chunk = chunk.clone().into_builder().clear_statistics().build()?;
        }
    }
    Ok(Arc::new(footer.set_row_groups(groups).build()))
}

fn is_unreliable(chunk: &ColumnChunkMetaData) -> bool {
    let Some(statistics) = chunk.statistics() else { return false };
    let column = chunk.column_descr();
    let hides_nulls = column.max_def_level() > 0 && statistics.null_count_opt().is_none();
    let has_bytes = matches!(column.physical_type(), Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY);
    let has_wrong_order = statistics.is_min_max_deprecated()
        && statistics.min_bytes_opt().is_some()
        && (has_bytes || column.sort_order() != SortOrder::SIGNED);
    let has_nan = match statistics {
        Statistics::Float(own) => {
            own.min_opt().into_iter().chain(own.max_opt()).any(|x| x.is_nan())
        }
        Statistics::Double(own) => {
            own.min_opt().into_iter().chain(own.max_opt()).any(|x| x.is_nan())
        }
        _ => false,
    };
    hides_nulls || has_wrong_order || has_nan
}
