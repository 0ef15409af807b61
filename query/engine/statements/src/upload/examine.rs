//! The preview of an upload that has no table yet: its columns as external tables find them, and a proposed table.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::TableProvider;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::physical_plan::execute_stream;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use intake::batches::TextKind;
use intake::names::folded;
use intake::proposal::{Choices, KeyCheck, Proposal, Survey, TextBatch};
use intake::report::Report;
use model::sqlstate;
use runtime::database::threads::beside_the_network;
use runtime::database::usage::Counted;
use runtime::files::format::{FileForm, FileKind};
use runtime::files::listing::{Listing, has_nested};
use runtime::files::text::in_file;
use values::error::{Error, Result};

use crate::supervision::Supervision;
use crate::upload::Upload;

/// No further batch is read once so many rows, or bytes of memory, are examined.
const EXAMINED_ROWS_MAX: usize = 20_000;
const EXAMINED_BYTES_MAX: usize = 16 << 20;
/// How many rows are shown, and how many characters of a value.
const SHOWN_ROWS_MAX: usize = 20;
const SHOWN_CHARS_MAX: usize = 200;
/// JSON objects are taken apart into columns such as `tags.room`.
const PATH_SEPARATOR: &str = ".";

/// What the start of a file is like.
#[derive(Clone, Debug)]
pub struct FilePreview {
    /// The columns of the file, in its order.
    pub columns: Vec<FileColumn>,
    /// Its first rows.
    pub rows: Vec<Vec<Option<String>>>,
    /// How many rows the proposal rests on.
    pub examined_rows: usize,
    /// Why the time and the tags were chosen.
    pub reason: String,
    /// The options of reading that were detected.
    pub detected: Vec<(&'static str, String)>,
    /// What is doubtful, each with its remedy if there is one.
    pub doubts: Vec<String>,
}

/// A column of a file, and what is proposed for it.
#[derive(Clone, Debug)]
pub struct FileColumn {
    /// Its name in the file.
    pub source: String,
    /// Its name in the table.
    pub name: String,
    /// Its type in the table.
    pub sql_type: &'static str,
    /// What it is in the table.
    pub role: ColumnRole,
}

/// What a column of a file becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColumnRole {
    /// The time. A date and a time of day in two columns both have this role.
    Time,
    /// A tag.
    Tag,
    /// A field, or a column of an ordinary table.
    Field,
}

/// The first rows of a file.
struct Sample {
    fields: Vec<Field>,
    batches: Vec<TextBatch>,
    doubts: Vec<String>,
}

impl Upload {
    /// Reads the start of the file, and proposes what `choices` leaves open.
    ///
    /// # Errors
    /// A file that cannot be read or has no rows.
    pub fn examine<'a>(&'a self, choices: &'a Choices) -> BoxFuture<'a, Result<FilePreview>> {
        Box::pin(async move {
            let supervision = Supervision::begin(&self.session, "COPY", "COPY INTO …".to_owned())?;
            let location = self.location()?;
            let path = location.path.clone();
            let mut form = FileForm::of(&self.options, &self.name)?;
            self.session.complete_options(&mut form.reading);
            let listing = Listing { location, form, partitions: Vec::new() };
            let read = supervision.run(Some(Counted::Queries), self.sample(listing).boxed()).await;
            let (sample, report) = read.map_err(|error| {
                let names_file = error.message.starts_with("file ");
                self.named_in(if names_file { error } else { in_file(error, &path) })
            })?;
            beside_the_network(|| propose(sample, &report, choices))
        })
    }

    async fn sample(&self, mut listing: Listing) -> Result<(Sample, Report)> {
        let state = self.session.state()?;
        let (found, report) = listing.columns(&state, "+00:00").await?;
        listing.form.reading = report.options.clone();
        let fields: Vec<Field> =
            found.fields().iter().map(|field| field.as_ref().clone()).collect();
        let is_plain_text = matches!(listing.form.kind, FileKind::Text(_)) && !has_nested(&found);
        let as_read = if is_plain_text {
            Arc::new(TextBatch::schema_for(&fields))
        } else {
            Arc::clone(&found)
        };
        let table = listing.open_once(&state, Some(&as_read)).await?;
        let rows = execute_stream(table.scan(&state, None, &[], None).await?, state.task_ctx())?;
        let mut sample = self.read(rows, &found, listing.form.kind).await?;
        // The proposal itself reads numbers as times.
        let notices = report.notices.iter().filter(|text| !text.contains("read as numbers"));
        sample.doubts.extend(report.warnings.iter().chain(notices).cloned());
        Ok((sample, report))
    }

    async fn read(
        &self,
        mut rows: SendableRecordBatchStream,
        found: &Schema,
        kind: FileKind,
    ) -> Result<Sample> {
        let is_json = kind == FileKind::Text(TextKind::Json);
        let flat = if is_json { found.normalize(PATH_SEPARATOR, None)? } else { found.clone() };
        let mut sample = Sample { fields: Vec::new(), batches: Vec::new(), doubts: Vec::new() };
        let mut kept = Vec::new();
        for (at, field) in flat.fields().iter().enumerate() {
            if field.data_type().is_nested() {
                sample
                    .doubts
                    .push(format!("column \"{}\" is nested and is left out", field.name()));
            } else {
                sample.fields.push(Field::new(field.name(), simplified(field.data_type()), true));
                kept.push(at);
            }
        }
        let (mut count, mut bytes) = (0, 0);
        while count < EXAMINED_ROWS_MAX && bytes < EXAMINED_BYTES_MAX {
            let batch = match rows.next().await {
                None => break,
                Some(Ok(batch)) if is_json => batch.normalize(PATH_SEPARATOR, None)?,
                Some(Ok(batch)) => batch,
                Some(Err(error)) if count == 0 => return Err(error.into()),
                Some(Err(error)) => {
                    sample.doubts.push(with_hint(self.named_in(error.into())));
                    break;
                }
            };
            count += batch.num_rows();
            bytes += batch.get_array_memory_size();
            sample.batches.push(TextBatch::of(&batch.project(&kept)?)?);
        }
        if count == 0 || kept.is_empty() {
            return Err(Error::new(
                sqlstate::BAD_COPY_FILE_FORMAT,
                "there are no rows to find the types from",
            ));
        }
        Ok(sample)
    }
}

/// Returns the type that CSV and JSON would give the values of a Parquet or Avro column.
fn simplified(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Boolean | DataType::Date32 | DataType::Timestamp(..) => data_type.clone(),
        whole if whole.is_integer() => DataType::Int64,
        number if number.is_numeric() => DataType::Float64,
        _ => DataType::Utf8,
    }
}

fn propose(sample: Sample, report: &Report, choices: &Choices) -> Result<FilePreview> {
    let Sample { fields, batches, mut doubts } = sample;
    let named = with_plain_names(&fields);
    let survey = || {
        let mut survey = Survey::new(&named);
        batches.iter().for_each(|batch| survey.add(batch));
        survey
    };
    let mut proposal = match Proposal::of(survey(), choices) {
        Err(error) if error.sqlstate == sqlstate::INVALID_DATETIME_FORMAT => {
            let remedy =
                "set the option dateformat or timestampformat, or choose the column of the time";
            doubts.push(format!("{error}: {remedy}"));
            Proposal::of(survey(), &Choices { time: Some(String::new()), tags: None })?
        }
        other => other?,
    };
    if choices.tags.is_none() {
        let mut keys = KeyCheck::default();
        for batch in &batches {
            keys.add(&mut proposal, batch);
        }
    }
    let describe = |(at, field): (usize, &Field)| {
        let is_time = [proposal.time, proposal.clock].contains(&Some(at));
        let source = if is_time { proposal.time.unwrap_or(at) } else { at };
        let column = proposal.columns.iter().find(|column| column.source == source)?;
        let role = match is_time {
            true => ColumnRole::Time,
            false if proposal.tags.contains(&at) => ColumnRole::Tag,
            false => ColumnRole::Field,
        };
        Some(FileColumn {
            source: field.name().clone(),
            name: column.name.clone(),
            sql_type: column.sql_type,
            role,
        })
    };
    let rows =
        batches.iter().flat_map(|batch| (0..batch.rows_count()).map(move |row| (batch, row)));
    let shown = |(batch, row): (&TextBatch, usize)| {
        let cell = |at| batch.cell(row, at).map(|value| format!("{value:.SHOWN_CHARS_MAX$}"));
        (0..fields.len()).map(cell).collect()
    };
    let mut detected = report.options.detectable();
    detected.retain(|(name, _)| *name != "union_by_name");
    Ok(FilePreview {
        columns: fields.iter().enumerate().filter_map(describe).collect(),
        rows: rows.take(SHOWN_ROWS_MAX).map(shown).collect(),
        examined_rows: batches.iter().map(TextBatch::rows_count).sum(),
        reason: proposal.reason(),
        detected,
        doubts,
    })
}

/// Makes `wind_speed` of `Wind Speed`, unless another column has that name.
fn with_plain_names(fields: &[Field]) -> Vec<Field> {
    let mut taken: HashSet<String> = fields.iter().map(|field| field.name().clone()).collect();
    let rename = |field: &Field| match folded(field.name()) {
        plain if !plain.is_empty() && taken.insert(plain.clone()) => field.clone().with_name(plain),
        _ => field.clone(),
    };
    fields.iter().map(rename).collect()
}

fn with_hint(error: Error) -> String {
    match error.hint {
        Some(hint) => format!("{}: {hint}", error.message),
        None => error.message,
    }
}
