//! Files that hold columns, read by DataFusion's own readers, one file and one thread at a time: so a row
//! that is refused has a number.

use std::sync::Arc;

use blob_store::Location;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Float64Type, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::datasource::provider_as_source;
use datafusion::execution::cache::cache_manager::CacheManagerConfig;
use datafusion::execution::object_store::DefaultObjectStoreRegistry;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlanBuilder;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use intake::folders::FolderValue;
use intake::names::Destination;
use intake::report::Report;
use intake::times::TimeReader;
use model::ColumnKind;
use object_store::ObjectMeta;
use values::error::{Error, Result};

use crate::state::Session;
use crate::write::import::Import;
use crate::write::points::Target;
use crate::write::points::convert;
use runtime::files::format::FileForm;
use runtime::files::listing::Listing;
use writer::in_column;

impl Import {
    /// Reads a file of columns.
    pub(super) async fn batches(
        &self,
        mut batches: SendableRecordBatchStream,
        file: &ObjectMeta,
        to: &Destination,
        report: &mut Report,
    ) -> Result<u64> {
        let places = to.place_schema(&batches.schema(), report)?;
        let folders: Vec<&FolderValue> = to.folder_values(&places).collect();
        let all = places.iter().flatten().chain(folders.iter().map(|folder| &folder.place));
        let target = self.target(all.map(|place| &to.columns[*place]))?;
        let loaded: Vec<usize> = (0..places.len()).filter(|at| places[*at].is_some()).collect();
        let mut times = TimeReader::of_file(to.calendar.clone(), &report.options);
        let mut rows = 0;
        while let Some(batch) = batches.next().await {
            let batch = with_folders(&batch?.project(&loaded)?, &folders, to)?;
            let points = converted(&target, &batch, &mut times)
                .map_err(|error| with_row(error, &target, &batch, &mut times, rows))
                .and_then(|arrays| target.new_points(&arrays, self.session.now_ns()))?;
            self.store_points(&target, points).await?;
            rows += batch.num_rows() as u64;
            self.progress.add_rows(batch.num_rows() as u64);
        }
        times.report(report);
        // Its readers take parts of it in any order.
        self.progress.add_bytes(file.size);
        Ok(rows)
    }
}

/// Adds a column of texts for each value in the names of the file's folders.
pub(crate) fn with_folders(
    batch: &RecordBatch,
    folders: &[&FolderValue],
    to: &Destination,
) -> Result<RecordBatch> {
    if folders.is_empty() {
        return Ok(batch.clone());
    }
    let (mut fields, mut arrays) = (batch.schema().fields().to_vec(), batch.columns().to_vec());
    for folder in folders {
        let values = std::iter::repeat_n(folder.value.as_deref(), batch.num_rows());
        arrays.push(Arc::new(values.collect::<StringArray>()));
        fields.push(Arc::new(Field::new(&to.columns[folder.place].name, DataType::Utf8, true)));
    }
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)?)
}

/// Reads one file of columns.
pub(crate) async fn scan_file(
    session: &Session,
    (location, form): (&Location, &FileForm),
    file: &ObjectMeta,
) -> Result<SendableRecordBatchStream> {
    let state = state(session)?;
    let location = Location { path: file.location.clone(), ..location.clone() };
    let listing = Listing { location, form: form.clone(), partitions: Vec::new() };
    let table = listing.open(&state, "file", None).await?;
    let source = provider_as_source(Arc::new(table));
    let plan = LogicalPlanBuilder::scan("file", source, None)?.build()?;
    let plan = state.create_physical_plan(&plan).await?;
    let batches = execute_stream(plan, state.task_ctx())?;
    let schema = batches.schema();
    // A small file can repeat a long value for a whole batch, and each later step copies that.
    let checked = batches.map(|batch| {
        let batch = batch?;
        let sizes = batch.columns().iter().map(|array| array.to_data().get_slice_memory_size());
        values::token::check_room(sizes.flatten().sum())?;
        Ok(batch)
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, checked)))
}

/// Returns a state with stores and caches of its own.
fn state(session: &Session) -> Result<SessionState> {
    let template = session.database().template();
    let runtime = RuntimeEnvBuilder::from_runtime_env(&session.runtime())
        .with_object_store_registry(Arc::new(DefaultObjectStoreRegistry::new()))
        .with_cache_manager(CacheManagerConfig::default())
        .build_arc()?;
    let mut config = template.config().clone().with_target_partitions(1);
    config.options_mut().execution.time_zone = Some(session.zone().arrow().to_owned());
    let state = SessionStateBuilder::new_from_existing(template.clone());
    Ok(state.with_config(config).with_runtime_env(runtime).build())
}

pub(crate) fn converted(
    target: &Target,
    batch: &RecordBatch,
    times: &mut TimeReader,
) -> Result<Vec<ArrayRef>> {
    let columns = batch.columns().iter().zip(target.columns.iter());
    columns
        .map(|(array, column)| {
            if column.kind == ColumnKind::Time
                && let Some(read) =
                    times.read_array(array).map_err(|error| in_column(error.into(), column))?
            {
                return Ok(read);
            }
            let converted =
                check_whole(array, column).and_then(|()| convert(array, column, target));
            converted.map_err(|error| in_column(error, column))
        })
        .collect()
}

/// Refuses fractions for a column of whole numbers: a file says what it holds.
fn check_whole(array: &ArrayRef, column: &model::Column) -> Result<()> {
    if !values::declared::field(column).data_type().is_integer() || !array.data_type().is_floating()
    {
        return Ok(());
    }
    let numbers = cast(array, &DataType::Float64)?;
    match numbers.as_primitive::<Float64Type>().iter().flatten().find(|one| one.fract() != 0.0) {
        Some(number) => Err(Error::new("22P02", format!("{number} is no whole number"))),
        None => Ok(()),
    }
}

/// Adds to an error which row it is about: the first that is refused alone.
pub(crate) fn with_row(
    error: Error,
    target: &Target,
    batch: &RecordBatch,
    times: &mut TimeReader,
    before: u64,
) -> Error {
    let refused = |row: &usize| converted(target, &batch.slice(*row, 1), times).is_err();
    let mut error = error;
    if let Some(row) = (0..batch.num_rows()).find(refused) {
        error.message = format!("{}, row {}", error.message, before + row as u64 + 1);
    }
    error
}
