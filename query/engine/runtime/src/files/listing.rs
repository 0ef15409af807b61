//! Files as a table: readers over a store, under a name that nothing else is registered by.
//!
//! | module       | holds                                                  |
//! |--------------|--------------------------------------------------------|
//! | `columns`    | the NULLs, zones and NaN of files as a query sees them |
//! | `pruning`    | the conditions that Parquet's bounds may decide        |
//! | `statistics` | the statistics of Parquet that must not be used        |

pub mod columns;
mod pruning;
mod statistics;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use blob_store::{FilteredStore, Location, key_of};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session as Planning, TableProvider};
use datafusion::common::DataFusionError;
use datafusion::datasource::file_format::FileFormat;
use datafusion::datasource::file_format::avro::AvroFormat;
use datafusion::datasource::listing::{
    ListingOptions, ListingTable, ListingTableConfig, ListingTableUrl,
};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_expr_adapter::{
    DefaultPhysicalExprAdapterFactory, PhysicalExprAdapter, PhysicalExprAdapterFactory,
};
use datafusion::physical_plan::ExecutionPlan;
use futures::{StreamExt, TryStreamExt};
use intake::batches::TextKind;
use intake::report::Report;
use intake::types::Inference;
use model::schema::TIME_ZONE;
use model::sqlstate;
use object_store::ObjectMeta;
use object_store::path::Path;
use values::error::{Error, Result};

use crate::database::threads::beside_the_network;
use crate::files::format::{FileForm, FileKind};
use crate::files::int96;
use crate::files::listing::pruning::GuardingAdapter;
use crate::files::location::files_error;
use crate::files::text::{FileBytes, TextFormat, calendar, in_file};

/// The most files whose columns are looked at when a table is made.
const SAMPLED_FILES_MAX: usize = 1_000;
/// So many files of Parquet or Avro are asked for their columns at once.
const SCHEMAS_AT_ONCE: usize = 16;

/// Numbers the stores that are registered for one plan.
static NEXT_STORE: AtomicU64 = AtomicU64::new(1);

/// Files that are read as a table.
#[derive(Clone, Debug)]
pub struct Listing {
    pub location: Location,
    pub form: FileForm,
    /// Columns that the names of folders hold, as `year=2024`.
    pub partitions: Vec<String>,
}

/// Makes the adapters of a table's scans.
///
/// A scan looks its store up only when it starts, and optimizer rules rebuild it. Its adapter factory is the part
/// that every copy of the scan keeps, so this also holds the registration of a store that lasts for one statement.
#[derive(Debug)]
struct AdapterFactory {
    _registration: Option<Registration>,
}

impl PhysicalExprAdapterFactory for AdapterFactory {
    fn create(
        &self,
        logical: SchemaRef,
        file: SchemaRef,
    ) -> datafusion::common::Result<Arc<dyn PhysicalExprAdapter>> {
        let adapter = DefaultPhysicalExprAdapterFactory.create(logical, Arc::clone(&file))?;
        Ok(Arc::new(GuardingAdapter { adapter, file }))
    }
}

/// Deregisters a store when the last plan that reads it is dropped.
#[derive(Debug)]
struct Registration {
    runtime: Arc<RuntimeEnv>,
    store: ListingTableUrl,
}

impl Drop for Registration {
    fn drop(&mut self) {
        if let Err(error) = self.runtime.deregister_object_store(self.store.as_ref()) {
            tracing::debug!(%error, "a store was not registered");
        }
    }
}

/// Returns the URL of a path of the store that a name is registered for.
pub fn url_of(name: &str, path: &Path, is_folder: bool) -> Result<ListingTableUrl> {
    let base = ListingTableUrl::parse(format!("{name}://files/"))?;
    let mut url = url::Url::parse(base.as_str()).map_err(Error::internal)?;
    // By its parts: what means something in a URL is part of a name here.
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.clear().extend(path.parts().map(|part| part.as_ref().to_owned()));
        if is_folder {
            segments.push("");
        }
    }
    Ok(ListingTableUrl::try_new(url, None)?)
}

/// Prepares the scan of a listing for a query, whose columns have the types that `wanted` has under their names.
pub fn for_query(
    scan: Arc<dyn ExecutionPlan>,
    wanted: &Schema,
    state: &dyn Planning,
) -> datafusion::common::Result<Arc<dyn ExecutionPlan>> {
    columns::convert(statistics::hide_unreliable(scan), wanted, state.config_options())
}

impl Listing {
    /// Opens the files under a name. Their columns are found out where none are given.
    pub async fn open(
        &self,
        state: &dyn Planning,
        name: &str,
        columns: Option<&Schema>,
    ) -> Result<ListingTable> {
        let config = self.configure(state, name, columns).await?;
        let adapters = Arc::new(AdapterFactory { _registration: None });
        Ok(ListingTable::try_new(config.with_expr_adapter_factory(adapters))?)
    }

    /// Opens the files for one statement. Nothing stays registered once the table and its scans are dropped.
    pub async fn open_once(
        &self,
        state: &dyn Planning,
        columns: Option<&Schema>,
    ) -> Result<ListingTable> {
        let name = format!("read{}", NEXT_STORE.fetch_add(1, Ordering::Relaxed));
        let store = url_of(&name, &Path::default(), true)?;
        let registration = Registration { runtime: Arc::clone(state.runtime_env()), store };
        let config = self.configure(state, &name, columns).await?;
        let adapters = Arc::new(AdapterFactory { _registration: Some(registration) });
        Ok(ListingTable::try_new(config.with_expr_adapter_factory(adapters))?)
    }

    /// Finds the columns of the files, and reports what was detected. Instants get `zone`.
    pub async fn columns(&self, state: &dyn Planning, zone: &str) -> Result<(SchemaRef, Report)> {
        if let FileKind::Text(kind) = self.form.kind {
            let (columns, report) = self.infer(kind, zone).await?;
            return Ok((Arc::new(columns), report));
        }
        let opened = self.open_once(state, None).await?;
        Ok((columns::in_zone(&opened.schema(), zone), Report::new(self.form.reading.clone())))
    }

    async fn configure(
        &self,
        state: &dyn Planning,
        name: &str,
        columns: Option<&Schema>,
    ) -> Result<ListingTableConfig> {
        let place = &self.location.path;
        let base = url_of(name, &Path::default(), true)?;
        let store = FilteredStore::of(Arc::clone(&self.location.store), place.clone());
        state.runtime_env().register_object_store(base.as_ref(), Arc::new(store));
        let files = self.files().await?;
        self.check_partitions(&files)?;
        let first = &files[0];
        let is_file = files.len() == 1 && first.location == *place;
        let url = url_of(name, place, !is_file)?;
        let (inferring, reading) = self.formats(&files, columns).await;
        let partitions = self.partitions.iter().map(|name| {
            let known = columns.and_then(|columns| columns.field_with_name(name).ok());
            (name.clone(), known.map_or(DataType::Utf8, |field| field.data_type().clone()))
        });
        let options = ListingOptions::new(reading)
            .with_file_extension("")
            .with_table_partition_cols(partitions.collect());
        let in_files = match columns {
            Some(columns) => self.in_files(columns),
            None => self.in_files(&self.merge_columns(state, inferring.as_ref(), &files).await?),
        };
        Ok(ListingTableConfig::new(url).with_listing_options(options).with_schema(in_files))
    }

    /// Refuses a file that has no value for each partition column. DataFusion would skip its rows in silence.
    fn check_partitions(&self, files: &[ObjectMeta]) -> Result<()> {
        for file in files.iter().filter(|file| file.size > 0) {
            let mut below = file.location.parts().skip(self.location.path.parts_count());
            for name in &self.partitions {
                let part = below.next();
                if part.is_none_or(|part| !part.as_ref().starts_with(&format!("{name}="))) {
                    let key = key_of(&file.location);
                    let message = format!("file \"{key}\" lies in no folder \"{name}=…\"");
                    let hint = "the folders of all partition columns must follow the location, in \
                                their order: move the file, or begin its name with _ to skip it";
                    return Err(Error::new(sqlstate::INVALID_PARAMETER_VALUE, message).hint(hint));
                }
            }
        }
        Ok(())
    }

    /// Returns the columns that any of some Parquet or Avro files has. Instants get the zone of `state`.
    async fn merge_columns(
        &self,
        state: &dyn Planning,
        format: &dyn FileFormat,
        files: &[ObjectMeta],
    ) -> Result<Schema> {
        let zone = state.config_options().execution.time_zone.as_deref().unwrap_or(TIME_ZONE);
        let mut requests = Vec::new();
        for file in files.iter().filter(|file| file.size > 0) {
            requests.push(format.infer_schema(
                state,
                &self.location.store,
                std::slice::from_ref(file),
            ));
        }
        let mut schemas = futures::stream::iter(requests).buffered(SCHEMAS_AT_ONCE);
        let mut merged = Schema::empty();
        while let Some(schema) = schemas.try_next().await? {
            let schema = Arc::unwrap_or_clone(columns::in_zone(&schema, zone));
            merged = Schema::try_merge([merged, schema]).map_err(DataFusionError::from)?;
        }
        Ok(merged)
    }

    /// Returns the columns that are in the files themselves.
    fn in_files(&self, columns: &Schema) -> SchemaRef {
        let fields = columns.fields().iter();
        let fields = fields.filter(|field| !self.partitions.contains(field.name()));
        Arc::new(Schema::new(fields.cloned().collect::<Vec<_>>()))
    }

    /// Returns the format that infers the columns of some files, and the one that reads their rows.
    async fn formats(
        &self,
        files: &[ObjectMeta],
        columns: Option<&Schema>,
    ) -> (Arc<dyn FileFormat>, Arc<dyn FileFormat>) {
        let format: Arc<dyn FileFormat> = match self.form.kind {
            FileKind::Parquet => {
                let file = files.iter().find(|file| file.size > 0).unwrap_or(&files[0]);
                let bytes_max =
                    columns.map_or(int96::INFERRING_BYTES_MAX, |_| int96::READING_BYTES_MAX);
                let sample = int96::Sample::of(self.location.store.as_ref(), file, bytes_max).await;
                return (Arc::new(sample.inferring()), Arc::new(sample.reading()));
            }
            FileKind::Avro => Arc::new(AvroFormat),
            FileKind::Text(kind) => Arc::new(TextFormat {
                kind,
                form: self.form.clone(),
                location: self.location.clone(),
            }),
        };
        (Arc::clone(&format), format)
    }

    /// Finds the columns of text files, whose instants get a zone.
    pub async fn infer(&self, kind: TextKind, zone: &str) -> Result<(Schema, Report)> {
        let mut files = self.files().await?;
        files.truncate(SAMPLED_FILES_MAX);
        let mut found =
            Inference::new(kind, self.form.reading.clone(), calendar(None), files.len());
        for file in &files {
            let added = async {
                let mut bytes = FileBytes::open(&self.location, file, &self.form, None).await?;
                let mut input = bytes.sample(&self.form).await?;
                while found.wants_more(&input) {
                    bytes.feed(&mut input).await?;
                }
                Ok(beside_the_network(|| found.add(input))?)
            };
            added.await.map_err(|error| in_file(error, &file.location))?;
        }
        let (mut fields, report) = beside_the_network(|| found.finish(zone));
        fields.retain(|field| !self.partitions.contains(field.name()));
        fields.extend(self.partitions.iter().map(|name| Field::new(name, DataType::Utf8, true)));
        Ok((Schema::new(fields), report))
    }

    /// Returns at least one file.
    async fn files(&self) -> Result<Vec<ObjectMeta>> {
        let files = self.location.objects().await.map_err(files_error)?;
        if files.is_empty() {
            return Err(Error::new(
                "58P01",
                format!("there is no file at \"{}\"", self.location.path),
            ));
        }
        Ok(files)
    }
}
