//! Parquet's INT96 times, which Spark, Hive and Impala write: nanoseconds of any year, and instants without a zone.
//!
//! No type of Arrow holds them all. Nanoseconds end in 2262, and the reader lets a later time wrap around, such as the
//! usual 9999-12-31 of an open end. So a sample of the values chooses the unit.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::datasource::file_format::parquet::ParquetFormat;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use parquet::basic::Type;
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::Int96Type;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::serialized_reader::SerializedPageReader;

use crate::database::threads::beside_the_network;

/// So much of each column is sampled where its type is inferred.
pub(super) const INFERRING_BYTES_MAX: u64 = 32 << 20;
/// So much is sampled for each query of a table whose types are known. It covers a dictionary and a page.
pub(super) const READING_BYTES_MAX: u64 = 4 << 20;
/// So many rows are decoded at once.
const BATCH_ROWS: usize = 8_192;

/// What the INT96 times of a file were seen to have.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    has_times: bool,
    has_nanoseconds: bool,
    /// Times before 1678 or after 2262.
    has_far_times: bool,
}

impl Sample {
    /// Samples a file. What cannot be read is skipped, because the scan reports it.
    pub(super) async fn of(store: &dyn ObjectStore, file: &ObjectMeta, bytes_max: u64) -> Self {
        let mut sample = Self::default();
        let Ok(metadata) = DFParquetMetadata::new(store, file).fetch_metadata().await else {
            return sample;
        };
        let columns = metadata.file_metadata().schema_descr().columns().iter().enumerate();
        for (at, _) in columns.filter(|(_, column)| column.physical_type() == Type::INT96) {
            let mut bytes_left = bytes_max;
            for chunk in metadata.row_groups().iter().filter_map(|group| group.columns().get(at)) {
                let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
                let length = u64::try_from(chunk.compressed_size()).unwrap_or(0).min(bytes_left);
                let (Ok(start), 1..) = (u64::try_from(start), length) else { continue };
                bytes_left -= length;
                if let Ok(pages) = store.get_range(&file.location, start..start + length).await
                    && let Err(error) = beside_the_network(|| sample.add(chunk, pages))
                {
                    tracing::debug!(%error, "the sample of a column ends within a page");
                }
            }
        }
        sample
    }

    /// Adds the values in the first pages of a chunk.
    fn add(&mut self, chunk: &ColumnChunkMetaData, pages: Bytes) -> parquet::errors::Result<()> {
        let moved = chunk.clone().into_builder().set_dictionary_page_offset(None);
        let moved = moved.set_data_page_offset(0).set_total_compressed_size(pages.len() as i64);
        let pages = SerializedPageReader::new(Arc::new(pages), &moved.build()?, 0, None)?;
        let mut column =
            ColumnReaderImpl::<Int96Type>::new(chunk.column_descr_ptr(), Box::new(pages));
        loop {
            let (mut defined, mut repeated, mut times) = (Vec::new(), Vec::new(), Vec::new());
            let (.., levels) = column.read_records(
                BATCH_ROWS,
                Some(&mut defined),
                Some(&mut repeated),
                &mut times,
            )?;
            if levels == 0 || values::token::check().is_err() {
                return Ok(());
            }
            for time in times {
                let whole = time.to_micros().checked_mul(1_000);
                self.has_times = true;
                self.has_far_times |= whole.is_none();
                self.has_nanoseconds |= whole.is_some_and(|whole| whole != time.to_nanos());
            }
        }
    }

    /// Returns the format that infers the types of columns.
    pub(super) fn inferring(self) -> ParquetFormat {
        format(self.has_far_times)
    }

    /// Returns the format that reads rows. Microseconds are cast to their column's type, so that a far time beyond the
    /// sample is an error.
    pub(super) fn reading(self) -> ParquetFormat {
        format(self.has_far_times || (self.has_times && !self.has_nanoseconds))
    }
}

fn format(in_microseconds: bool) -> ParquetFormat {
    let format = ParquetFormat::new().with_force_view_types(false);
    let mut options = format.options().clone();
    options.global.coerce_int96 = Some(if in_microseconds { "us" } else { "ns" }.to_owned());
    options.global.coerce_int96_tz = Some("UTC".to_owned());
    format.with_options(options)
}
