//! Proposes a table for an upload over HTTP. Without the option `tidy`, a file that external tables can
//! read gets their columns, on which scripts rely.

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
use intake::tidy::design::{Design, SHOWN_CHARS_MAX, SHOWN_ROWS_MAX};
use model::sqlstate;
use runtime::database::threads::beside_the_network;
use runtime::database::usage::Counted;
use runtime::files::format::{FileForm, FileKind};
use runtime::files::listing::Listing;
use values::error::{Error, Result};

use crate::supervision::Supervision;
use crate::upload::Upload;

/// No further batch is read once so many rows, or bytes of memory, are examined.
const EXAMINED_ROWS_MAX: usize = 20_000;
const EXAMINED_BYTES_MAX: usize = 16 << 20;
/// JSON objects are taken apart into columns such as `tags.room`.
const PATH_SEPARATOR: &str = ".";

/// The first rows of a file.
struct Sample {
    fields: Vec<Field>,
    batches: Vec<TextBatch>,
    doubts: Vec<String>,
}

impl Upload {
    /// Proposes a table for the file.
    ///
    /// # Errors
    /// A file that cannot be read or has no rows.
    pub fn examine(&self) -> BoxFuture<'_, Result<Design>> {
        Box::pin(async move {
            let supervision = Supervision::begin(&self.session, "COPY", "COPY INTO …".to_owned())?;
            let design =
                supervision.run(Some(Counted::Queries), self.choose_design().boxed()).await;
            design.map_err(|error| self.named_in(error))
        })
    }

    async fn choose_design(&self) -> Result<Design> {
        let mut form = FileForm::of_import(&self.options, &self.name)?;
        self.session.complete_options(&mut form.reading);
        let tidy = &mut form.reading.tidy;
        let choices = Choices { time: tidy.time.take(), tags: tidy.tags.take() };
        if tidy.is_asked() {
            return self.design().await;
        }
        let is_refused = tidy.is_on == Some(false);
        let listing = Listing { location: self.location()?, form, partitions: Vec::new() };
        let literal = self
            .sample(listing)
            .await
            .and_then(|(sample, report)| beside_the_network(|| propose(sample, report, &choices)));
        match literal {
            _ if is_refused => literal,
            Ok(mut literal) => {
                let advice = self.design().await.ok().and_then(|tidy| tidy.advice(&literal));
                literal.doubts.extend(advice);
                Ok(literal)
            }
            Err(error) if error.sqlstate == sqlstate::OUT_OF_MEMORY => Err(error),
            Err(_) => self.design().await,
        }
    }

    async fn sample(&self, mut listing: Listing) -> Result<(Sample, Report)> {
        let state = self.session.state()?;
        let (found, report) = listing.columns(&state, "+00:00").await?;
        if report.is_nested_document && listing.form.reading.tidy.is_on != Some(false) {
            // Its rows may be within it, where only tidying looks for them.
            return Err(Error::new(
                sqlstate::BAD_COPY_FILE_FORMAT,
                "the file is a document of JSON",
            ));
        }
        listing.form.reading = report.options.clone();
        let fields: Vec<Field> =
            found.fields().iter().map(|field| field.as_ref().clone()).collect();
        let has_nested = fields.iter().any(|field| field.data_type().is_nested());
        let is_plain_text = matches!(listing.form.kind, FileKind::Text(_)) && !has_nested;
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
            values::token::check()?;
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

fn propose(sample: Sample, report: Report, choices: &Choices) -> Result<Design> {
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
    let rows =
        batches.iter().flat_map(|batch| (0..batch.rows_count()).map(move |row| (batch, row)));
    let shown = |(batch, row): (&TextBatch, usize)| {
        let cell = |at| batch.cell(row, at).map(|value| format!("{value:.SHOWN_CHARS_MAX$}"));
        (0..fields.len()).map(cell).collect()
    };
    Ok(Design {
        rows: rows.take(SHOWN_ROWS_MAX).map(shown).collect(),
        examined_rows: batches.iter().map(TextBatch::rows_count).sum(),
        report: Report::new(report.options),
        doubts,
        ..proposal.design(&fields)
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
