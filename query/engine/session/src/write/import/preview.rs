//! COPY INTO with `preview`: files are read as for loading, nothing is stored, and the answer says what was found.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::BytesMut;
use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::record_batch::RecordBatch;
use intake::decoder::Decoder;
use intake::report::Report;
use model::Points;
use object_store::ObjectMeta;
use values::error::Result;
use values::quoting;
use values::text::typed_column;
use values::types::pg_name;

use crate::write::copy::{is_due, next_row};
use crate::write::import::Import;
use crate::write::points::{RowsBuilder, Target};
use crate::write::returned::rows_of;
use runtime::files::text::FileBytes;

const COLUMNS: [&str; 6] = ["file", "name", "target", "type", "first_values", "remark"];
/// How many values of a column are shown, and how many characters of a value or remark.
const VALUES_MAX: usize = 3;
const VALUE_CHARS_MAX: usize = 40;
const REMARK_CHARS_MAX: usize = 2_000;
/// So many files are described; of the others only the outcome is shown.
const DESCRIBED_MAX: usize = 10;

type Row = [Option<String>; COLUMNS.len()];

/// The first values of each column of a file, as they would be stored.
#[derive(Default)]
pub struct FirstValues(HashMap<String, String>);

/// Returns the columns of a preview.
pub fn schema() -> SchemaRef {
    Arc::new(Schema::new(COLUMNS.map(|name| Field::new(name, DataType::Utf8, true)).to_vec()))
}

impl FirstValues {
    pub(super) fn take(&mut self, target: &Target, points: &[Points]) -> Result<()> {
        if points.is_empty()
            || target.columns.iter().all(|column| self.0.contains_key(&column.name))
        {
            return Ok(());
        }
        let rows = rows_of(&target.table, &points[..1])?;
        for column in target.columns.iter() {
            let Some(array) = rows.column_by_name(&column.name) else { continue };
            let values = typed_column(array, &target.intake.zone)?;
            let mut texts = Vec::new();
            for row in 0..rows.num_rows().min(VALUES_MAX) {
                let mut text = BytesMut::new();
                texts.push(match values.put_text(row, &mut text)? {
                    true => format!("{:.VALUE_CHARS_MAX$}", String::from_utf8_lossy(&text)),
                    false => "NULL".to_owned(),
                });
            }
            self.0.entry(column.name.clone()).or_insert_with(|| texts.join(", "));
        }
        Ok(())
    }
}

impl Import {
    /// Returns a row for each column of each file, then its options, remarks and outcome.
    pub async fn preview(&self, files: &[ObjectMeta]) -> Result<RecordBatch> {
        let to = self.destination()?;
        let mut rows: Vec<Row> = Vec::new();
        for (number, file) in files.iter().enumerate() {
            let mut report = Report::new(self.form.reading.clone());
            let outcome = match self.file(file, &to, &mut report).await {
                Ok(count) if report.rejected == 0 => format!("rows to load: {count}"),
                Ok(count) => format!("rows to load: {count}, to skip: {}", report.rejected),
                Err(error) => {
                    let hint = error.hint.map(|hint| format!("; {hint}")).unwrap_or_default();
                    format!("error {}: {}{hint}", error.sqlstate, error.message)
                }
            };
            if number < DESCRIBED_MAX {
                self.describe(file, report, &mut rows);
            }
            rows.push(remark(file, &outcome));
        }
        let replaced = self.replaced.lock().warning();
        rows.extend(replaced.map(|text| [None, None, None, None, None, Some(text)]));
        let column = |at: usize| {
            Arc::new(rows.iter().map(|row| row[at].as_deref()).collect::<StringArray>()) as ArrayRef
        };
        Ok(RecordBatch::try_new(schema(), (0..COLUMNS.len()).map(column).collect())?)
    }

    fn describe(&self, file: &ObjectMeta, report: Report, rows: &mut Vec<Row>) {
        let first = self.preview.as_ref().map(|first| std::mem::take(&mut first.lock().0));
        for (name, target) in report.columns {
            let column = target.as_deref().and_then(|target| self.table.column(target));
            let data_type = column
                .map(|column| pg_name(values::declared::field(column).data_type()).to_owned());
            let values = column.and_then(|column| first.as_ref()?.get(&column.name).cloned());
            let remark = target.is_none().then(|| "not loaded".to_owned());
            rows.push([
                Some(file.location.to_string()),
                Some(name),
                target,
                data_type,
                values,
                remark,
            ]);
        }
        let options = report.options.detectable().into_iter();
        let options: Vec<_> =
            options.map(|(name, value)| format!("{name} = {}", quoting::text(&value))).collect();
        if !options.is_empty() {
            rows.push(remark(file, &options.join(", ")));
        }
        rows.extend(report.warnings.iter().chain(&report.notices).map(|text| remark(file, text)));
    }

    /// Reads all rows of a CSV file. Returns their number.
    pub(super) async fn check_csv(
        &self,
        mut bytes: FileBytes,
        mut decoder: Decoder,
        mut builder: RowsBuilder,
        report: &mut Report,
    ) -> Result<u64> {
        let mut rows = 0;
        let read = loop {
            match next_row(&mut decoder, &mut builder) {
                Ok(true) => rows += 1,
                Ok(false) if bytes.feed(decoder.input()).await? => {}
                end => break end,
            }
            if is_due(builder.bytes(), &mut builder) {
                self.store(&mut builder).await?;
            }
        };
        *report = decoder.report();
        // The rows before an error are shown too.
        self.store(&mut builder).await?;
        report.notices.extend(builder.cells().clock_notice());
        read.map(|_| rows)
    }
}

fn remark(file: &ObjectMeta, text: &str) -> Row {
    [
        Some(file.location.to_string()),
        None,
        None,
        None,
        None,
        Some(format!("{text:.REMARK_CHARS_MAX$}")),
    ]
}
