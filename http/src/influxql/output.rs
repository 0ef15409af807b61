//! The body of an answer: joins the pieces of series, cuts chunks, and says when bytes are to be sent.

use axum::http::HeaderMap;
use axum::http::header::ACCEPT;
use bytes::Bytes;
use query::influxql::{Series, Value};

use super::csv::Csv;
use super::fields::Fields;
use super::json::Json;

/// The rows of a chunk, unless the request says otherwise.
const CHUNK_ROWS: usize = 10_000;
/// Bytes are sent once so many wait. Until then an error can replace the rows of its statement.
const WAITING_BYTES_MAX: usize = 1 << 20;
/// The same for an answer in chunks, whose reader wants them early.
const CHUNKS_WAITING_BYTES_MAX: usize = 32 << 10;

/// How a statement ended.
#[derive(Clone, Copy)]
pub(super) enum Ending<'a> {
    Done,
    /// More rows follow in another chunk.
    Partial,
    /// It succeeded, with at least one warning.
    Warnings(&'a [String]),
    Error(&'a str),
}

/// Writes the results of a request.
pub(super) struct Output {
    form: Form,
    /// The nanoseconds of the unit in which times are numbers; `None` writes them as the form does.
    epoch_ns: Option<i64>,
    statement: usize,
    /// The series that the next piece may continue, with those of its rows that are not written yet.
    open: Option<Series>,
}

enum Form {
    Json(Json),
    /// A document for each chunk of at most so many rows.
    Chunks(Json, usize),
    Csv(Csv),
}

impl Output {
    pub(super) fn new(fields: &Fields, headers: &HeaderMap) -> Self {
        let json = || Json::new((fields.get("pretty") == "true").then_some("    "));
        let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok());
        let form = if matches!(accepted, Some("text/csv" | "application/csv")) {
            Form::Csv(Csv::default())
        } else if fields.get("chunked") == "true" {
            let rows = fields.get("chunk_size").parse().ok().filter(|rows| *rows > 0);
            Form::Chunks(json(), rows.unwrap_or(CHUNK_ROWS))
        } else {
            Form::Json(json())
        };
        let epoch_ns = match fields.get("epoch").trim() {
            "" => None,
            "h" => Some(3_600_000_000_000),
            "m" => Some(60_000_000_000),
            "s" => Some(1_000_000_000),
            "ms" => Some(1_000_000),
            "u" => Some(1_000),
            _ => Some(1),
        };
        Self { form, epoch_ns, statement: 0, open: None }
    }

    pub(super) fn content_type(&self) -> &'static str {
        if matches!(self.form, Form::Csv(_)) { "text/csv" } else { "application/json" }
    }

    /// Returns whether results have the field `messages`.
    pub(super) fn has_messages(&self) -> bool {
        !matches!(self.form, Form::Csv(_))
    }

    /// Returns the body of an answer that has an error instead of results.
    pub(super) fn refusal(mut self, message: &str) -> Bytes {
        match &mut self.form {
            Form::Json(json) | Form::Chunks(json, _) => json.refusal(message),
            Form::Csv(csv) => csv.error(message),
        }
        self.take()
    }

    pub(super) fn begin_statement(&mut self, statement: usize) {
        self.statement = statement;
        match &mut self.form {
            Form::Json(json) => json.begin_result(statement),
            Form::Csv(csv) => csv.begin_statement(),
            Form::Chunks(..) => {}
        }
    }

    /// Writes a piece of a series.
    pub(super) fn series(&mut self, mut piece: Series) {
        if let Some(unit) = self.epoch_ns {
            for first in piece.rows.iter_mut().filter_map(|row| row.first_mut()) {
                if let Value::Time(time) = *first {
                    *first = Value::Integer(time / unit);
                }
            }
        }
        let continues = self.open.as_ref().is_some_and(|open| {
            (&open.name, &open.tags, &open.columns) == (&piece.name, &piece.tags, &piece.columns)
        });
        let mut rows = std::mem::take(&mut piece.rows);
        if !continues {
            match (&mut self.form, &self.open) {
                (Form::Json(json), _) => json.begin_series(&piece),
                (Form::Csv(csv), _) => csv.begin_series(&piece),
                (Form::Chunks(json, _), Some(open)) => {
                    last_chunk(json, self.statement, Some(open), Ending::Partial);
                }
                (Form::Chunks(..), None) => {}
            }
            self.open = None;
        }
        let open = self.open.get_or_insert(piece);
        match &mut self.form {
            Form::Json(json) => json.rows(&rows, open.zone.as_ref()),
            Form::Csv(csv) => csv.rows(&rows),
            Form::Chunks(json, size) => {
                open.rows.append(&mut rows);
                // The last row stays: only the next piece tells whether its chunk is partial.
                let full = open.rows.len().saturating_sub(1) / *size * *size;
                for rows in open.rows[..full].chunks(*size) {
                    json.begin_result(self.statement);
                    json.begin_series(open);
                    json.rows(rows, open.zone.as_ref());
                    json.end_partial_series();
                    json.end_result(Ending::Partial);
                    json.end_document();
                }
                open.rows.drain(..full);
            }
        }
    }

    pub(super) fn end_statement(&mut self, ending: Ending<'_>) {
        let open = self.open.take();
        match (&mut self.form, ending) {
            (Form::Json(json), _) => json.end_result(ending),
            (Form::Chunks(json, _), _) => last_chunk(json, self.statement, open.as_ref(), ending),
            (Form::Csv(csv), Ending::Error(message)) => csv.error(message),
            (Form::Csv(_), _) => {}
        }
    }

    /// Ends the answer.
    pub(super) fn end(&mut self) {
        if let Form::Json(json) = &mut self.form {
            json.end_document();
        }
    }

    /// Returns whether the bytes that wait are to be sent now.
    pub(super) fn is_due(&self) -> bool {
        match &self.form {
            Form::Json(json) => json.waiting_bytes() >= WAITING_BYTES_MAX,
            Form::Chunks(json, _) => json.waiting_bytes() >= CHUNKS_WAITING_BYTES_MAX,
            Form::Csv(csv) => csv.bytes.len() >= WAITING_BYTES_MAX,
        }
    }

    /// Returns the bytes that wait.
    pub(super) fn take(&mut self) -> Bytes {
        match &mut self.form {
            Form::Json(json) | Form::Chunks(json, _) => json.take().into(),
            Form::Csv(csv) => std::mem::take(&mut csv.bytes).into(),
        }
    }
}

/// Writes the chunk that ends a series, or one without a series.
fn last_chunk(json: &mut Json, statement: usize, series: Option<&Series>, ending: Ending<'_>) {
    json.begin_result(statement);
    if let Some(series) = series {
        json.begin_series(series);
        json.rows(&series.rows, series.zone.as_ref());
    }
    json.end_result(ending);
    json.end_document();
}
