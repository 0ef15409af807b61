//! CSV and JSON files as a source of DataFusion's listing table, which finds the files and prunes partitions. The
//! crate `intake` reads them.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use blob_store::Location;
use bytes::Bytes;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::Session as Planning;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as PlanResult, Statistics};
use datafusion::datasource::file_format::FileFormat;
use datafusion::datasource::file_format::file_compression_type::FileCompressionType;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{
    FileOpenFuture, FileOpener, FileScanConfig, FileSource,
};
use datafusion::datasource::projection::{ProjectionOpener, SplitProjection};
use datafusion::datasource::source::DataSourceExec;
use datafusion::datasource::table_schema::TableSchema;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::physical_plan::projection::ProjectionExprs;
use datafusion::physical_plan::{ExecutionPlan, PhysicalExpr, apply_expression_roots};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use intake::batches::{Batches, TextKind, TextTable};
use intake::input::{Input, SAMPLE_BYTES};
use intake::workbook::{self, WORKBOOK_BYTES_MAX};
use model::calendar::Calendar;
use model::sqlstate;
use object_store::path::Path;
use object_store::{
    GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStore, ObjectStoreExt,
};
use tokio::io::AsyncReadExt;
use tokio_util::io::ReaderStream;
use values::error::{Error, Result};
use values::time_zone::Zone;

use crate::database::running::CopyProgress;
use crate::files::format::FileForm;
use crate::files::location::files_error;

/// What is read of an object at once, and how many such pieces are on their way.
const PIECE_BYTES: usize = 8 << 20;
const PIECES_AHEAD: usize = 2;
const DISK_PIECE_BYTES: usize = 256 << 10;

/// The bytes of a file, unpacked.
pub struct FileBytes(pub BoxStream<'static, PlanResult<Bytes>>);

impl FileBytes {
    /// Opens a file, and counts its bytes as they are read.
    pub async fn open(
        location: &Location,
        file: &ObjectMeta,
        form: &FileForm,
        progress: Option<Arc<CopyProgress>>,
    ) -> Result<Self> {
        let compression = form.compression(file.location.as_ref());
        let bytes = Self::open_compressed(location, file, compression, progress).await?;
        match &form.workbook {
            Some(workbook) => bytes.sheet_as_csv(workbook.sheet.clone(), form).await,
            None => Ok(bytes),
        }
    }

    async fn sheet_as_csv(mut self, sheet: Option<String>, form: &FileForm) -> Result<Self> {
        let (mut whole, options) = (Vec::new(), form.reading.clone());
        while let Some(piece) = self.0.try_next().await? {
            whole.extend_from_slice(&piece);
            if whole.len() > WORKBOOK_BYTES_MAX {
                return Err(workbook::too_large("has more than 64 MiB").into());
            }
        }
        let convert =
            move || workbook::to_csv(&whole, sheet.as_deref(), &options, values::token::check_room);
        let csv = Bytes::from(
            tokio::task::spawn_blocking(values::token::inherit_blocking(convert))
                .await
                .map_err(Error::internal)??,
        );
        let starts = (0..csv.len()).step_by(DISK_PIECE_BYTES);
        let pieces = starts.map(move |at| Ok(csv.slice(at..csv.len().min(at + DISK_PIECE_BYTES))));
        Ok(Self(futures::stream::iter(pieces).boxed()))
    }

    /// Opens a file whose compression is known.
    pub async fn open_compressed(
        location: &Location,
        file: &ObjectMeta,
        compression: FileCompressionType,
        progress: Option<Arc<CopyProgress>>,
    ) -> Result<Self> {
        let sent = match location.folder {
            Some(_) => match location.store.get(&file.location).await.map_err(files_error)? {
                GetResult { payload: GetResultPayload::File(handle, _), range, .. } => {
                    let reader = tokio::fs::File::from_std(handle).take(range.end);
                    ReaderStream::with_capacity(reader, DISK_PIECE_BYTES).err_into().boxed()
                }
                other => other.into_stream().err_into().boxed(),
            },
            None => pieces(Arc::clone(&location.store), file.clone()),
        };
        let counted = sent.inspect_ok(move |piece| {
            if let Some(progress) = &progress {
                progress.add_bytes(piece.len() as u64);
            }
        });
        Ok(Self(compression.convert_stream(counted.boxed())?))
    }

    /// Reads as much as is examined.
    pub async fn sample(&mut self, form: &FileForm) -> Result<Input> {
        let mut input = Input::of_file(form.reading.encoding);
        while !input.holds(SAMPLE_BYTES) {
            self.feed(&mut input).await?;
        }
        Ok(input)
    }

    /// Passes the next piece on, or the end. Returns false if the input had ended before.
    pub async fn feed(&mut self, input: &mut Input) -> Result<bool> {
        if input.has_ended() {
            return Ok(false);
        }
        match self.0.next().await {
            Some(piece) => input.feed(&piece?)?,
            None => input.end()?,
        }
        Ok(true)
    }
}

/// Reads an object piece by piece, so that no request takes long. An object that changes meanwhile is an error.
fn pieces(store: Arc<dyn ObjectStore>, file: ObjectMeta) -> BoxStream<'static, PlanResult<Bytes>> {
    let size = file.size;
    let read = move |range: Range<u64>| {
        let (store, file) = (Arc::clone(&store), file.clone());
        async move {
            let options = GetOptions::new().with_range(Some(range)).with_if_match(file.e_tag);
            store.get_opts(&file.location, options).await?.bytes().await
        }
    };
    // Nothing is read ahead of the sample, which may be all that is wanted.
    let sample = size.min(SAMPLE_BYTES as u64);
    let first = futures::stream::iter((size > 0).then_some(0..sample)).then(read.clone());
    let starts = (sample..size).step_by(PIECE_BYTES);
    let rest = starts.map(move |start| read(start..size.min(start + PIECE_BYTES as u64)));
    let all = first.chain(futures::stream::iter(rest).buffered(PIECES_AHEAD));
    all.map_err(|error| files_error(error).into()).boxed()
}

/// Adds to an error which file it is about.
pub fn in_file(mut error: Error, path: &Path) -> Error {
    if error.sqlstate == sqlstate::INTERNAL_ERROR {
        // What a reader makes of a damaged file is no fault of the server.
        error.sqlstate = "22P04";
    }
    error.message = format!("file \"{}\": {}", blob_store::key_of(path), error.message);
    error
}

/// Returns the calendar of a column. It does not depend on the session, so a file means the same to all.
pub fn calendar(zone: Option<&str>) -> Calendar {
    let now_ns = chrono::Utc::now().timestamp_nanos_opt().unwrap_or_default();
    zone.and_then(Zone::named).unwrap_or_default().calendar(now_ns, 1)
}

/// The format of text files whose columns are known.
#[derive(Clone, Debug)]
pub(crate) struct TextFormat {
    pub kind: TextKind,
    pub form: FileForm,
    pub location: Location,
}

#[async_trait]
impl FileFormat for TextFormat {
    fn get_ext(&self) -> String {
        self.form.ending()
    }

    fn get_ext_with_compression(&self, _: &FileCompressionType) -> PlanResult<String> {
        Ok(self.form.ending())
    }

    fn compression_type(&self) -> Option<FileCompressionType> {
        None
    }

    async fn infer_schema(
        &self,
        _: &dyn Planning,
        _: &Arc<dyn ObjectStore>,
        _: &[ObjectMeta],
    ) -> PlanResult<SchemaRef> {
        Err(Error::internal("text files were opened without their columns").into())
    }

    async fn infer_stats(
        &self,
        _: &dyn Planning,
        _: &Arc<dyn ObjectStore>,
        schema: SchemaRef,
        _: &ObjectMeta,
    ) -> PlanResult<Statistics> {
        Ok(Statistics::new_unknown(&schema))
    }

    async fn create_physical_plan(
        &self,
        _: &dyn Planning,
        scan: FileScanConfig,
    ) -> PlanResult<Arc<dyn ExecutionPlan>> {
        Ok(DataSourceExec::from_data_source(scan))
    }

    fn file_source(&self, schema: TableSchema) -> Arc<dyn FileSource> {
        let (projection, metrics) = (SplitProjection::unprojected(&schema), Default::default());
        Arc::new(TextSource { format: self.clone(), schema, projection, metrics })
    }
}

#[derive(Clone)]
struct TextSource {
    format: TextFormat,
    schema: TableSchema,
    projection: SplitProjection,
    metrics: ExecutionPlanMetricsSet,
}

impl FileSource for TextSource {
    fn create_file_opener(
        &self,
        _: Arc<dyn ObjectStore>,
        _: &FileScanConfig,
        _: usize,
    ) -> PlanResult<Arc<dyn FileOpener>> {
        let opener = Arc::new(self.clone());
        ProjectionOpener::try_new(self.projection.clone(), opener, self.schema.file_schema())
    }

    fn table_schema(&self) -> &TableSchema {
        &self.schema
    }

    fn with_batch_size(&self, _: usize) -> Arc<dyn FileSource> {
        Arc::new(self.clone())
    }

    fn projection(&self) -> Option<&ProjectionExprs> {
        Some(&self.projection.source)
    }

    fn try_pushdown_projection(
        &self,
        outer: &ProjectionExprs,
    ) -> PlanResult<Option<Arc<dyn FileSource>>> {
        let merged = self.projection.source.try_merge(outer)?;
        let projection = SplitProjection::new(self.schema.file_schema(), &merged);
        Ok(Some(Arc::new(Self { projection, ..self.clone() })))
    }

    fn metrics(&self) -> &ExecutionPlanMetricsSet {
        &self.metrics
    }

    fn file_type(&self) -> &str {
        if self.format.kind == TextKind::Csv { "csv" } else { "json" }
    }

    /// A row may span lines, so a file cannot be entered in the middle.
    fn supports_repartitioning(&self) -> bool {
        false
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> PlanResult<TreeNodeRecursion>,
    ) -> PlanResult<TreeNodeRecursion> {
        apply_expression_roots(self.projection.source.iter(), visit)
    }
}

impl FileOpener for TextSource {
    fn open(&self, file: PartitionedFile) -> PlanResult<FileOpenFuture> {
        let (opener, path) = (self.clone(), file.object_meta.location.clone());
        Ok(Box::pin(async move {
            let file =
                opener.begin(&file.object_meta).await.map_err(|error| in_file(error, &path))?;
            let batches = futures::stream::try_unfold(file, OpenFile::next);
            Ok(batches.map_err(move |error| in_file(error, &path).into()).boxed())
        }))
    }
}

impl TextSource {
    async fn begin(&self, file: &ObjectMeta) -> Result<OpenFile> {
        let Self { format: TextFormat { kind, form, location }, schema, projection, .. } = self;
        let mut bytes = FileBytes::open(location, file, form, None).await?;
        let input = bytes.sample(form).await?;
        let table = TextTable { kind: *kind, options: form.reading.clone(), calendar };
        let batches =
            Box::new(table.open(input, schema.file_schema(), &projection.file_indices)?);
        Ok(OpenFile { bytes, batches })
    }
}

struct OpenFile {
    bytes: FileBytes,
    batches: Box<Batches>,
}

impl OpenFile {
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        loop {
            if let Some(batch) = self.batches.next_batch()? {
                return Ok(Some((batch, self)));
            }
            if !self.bytes.feed(self.batches.input()).await? {
                return Ok(None);
            }
        }
    }
}
