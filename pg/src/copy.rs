//! COPY, both ways: bytes to the session, and rows to text, csv and binary.

use bytes::{BufMut, BytesMut};
use futures::{SinkExt, StreamExt};
use pgwire::api::copy::send_copy_in_response;
use pgwire::api::query::send_execution_response;
use pgwire::api::results::{CopyResponse, Tag};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::copy::{CopyData, CopyDone, CopyFail, CopyOutResponse};
use query::{CopyFormat, CopyIn, CopyOut, Encoding, Error, Session, TypedColumn, typed_columns};

use crate::connection::{Connection, Socket, wire_error};
use crate::encode::{Form, encode_from, put_field};
use crate::simple::copying;

/// Tells the client to send rows.
pub(crate) async fn begin(client: &mut Socket, rows: &CopyIn, extended: bool) -> PgWireResult<()> {
    let (is_binary, columns) = rows.shape();
    let nothing = futures::stream::empty();
    send_copy_in_response(client, CopyResponse::new(i8::from(is_binary), columns, nothing)).await?;
    copying(client, extended);
    Ok(())
}

impl Connection {
    pub(crate) async fn on_copy_data(&self, data: CopyData) -> PgWireResult<()> {
        match self.copy.lock().await.as_mut() {
            Some(rows) => rows.push(&data.data).await.map_err(|error| self.statement_error(error)),
            None => Ok(()),
        }
    }

    pub(crate) async fn on_copy_done(
        &self,
        client: &mut Socket,
        ends_request: bool,
    ) -> PgWireResult<()> {
        let Some(rows) = self.copy.lock().await.take() else { return Ok(()) };
        let stored = rows.finish().await.map_err(|error| self.statement_error(error))?;
        // Some drivers report success at the command tag, so the commit comes first unless a pipeline goes on.
        if ends_request {
            self.commit_implicit(client).await?;
        }
        self.send_asides(client).await?;
        send_execution_response(client, Tag::new("COPY").with_rows(stored as usize)).await
    }

    pub(crate) async fn on_copy_fail(&self, fail: CopyFail) -> PgWireError {
        drop(self.copy.lock().await.take());
        let message = format!("COPY from stdin failed: {}", fail.message);
        wire_error(Error::new("57014", message))
    }
}

/// Sends rows in the format that was asked for.
pub(crate) async fn send(
    client: &mut Socket,
    mut out: CopyOut,
    session: &Session,
) -> PgWireResult<()> {
    let columns = out.schema().fields().len();
    let is_binary = out.format == CopyFormat::Binary;
    let format = i16::from(is_binary);
    let response = CopyOutResponse::new(format as i8, columns as i16, vec![format; columns]);
    client.feed(PgWireBackendMessage::CopyOutResponse(response)).await?;
    let mut buffer = BytesMut::new();
    let names: Vec<String> = out.schema().fields().iter().map(|f| f.name().clone()).collect();
    put_head(&out.format, &names, &mut buffer);
    if !is_binary {
        encode_from(0, out.encoding, &mut buffer).map_err(wire_error)?;
    }
    if !is_binary && !buffer.is_empty() {
        let data = CopyData::new(buffer.split().freeze());
        client.feed(PgWireBackendMessage::CopyData(data)).await?;
    }
    let schema = out.schema();
    let forms: Vec<Form> =
        schema.fields().iter().map(|column| Form::binary(session.wire_type(column))).collect();
    let zone = &session.zone();
    let mut sent = 0;
    while let Some(batch) = out.rows.next().await {
        let batch = batch.map_err(wire_error)?;
        let columns = typed_columns(&batch, zone).map_err(wire_error)?;
        for row in 0..batch.num_rows() {
            put_row(&out, (&columns, &forms), row, &mut buffer).map_err(wire_error)?;
            // A message a row, as PostgreSQL sends: psycopg and others count on it.
            let data = CopyData::new(buffer.split().freeze());
            client.feed(PgWireBackendMessage::CopyData(data)).await?;
        }
        sent += batch.num_rows();
    }
    if is_binary {
        buffer.put_i16(-1);
    }
    if !buffer.is_empty() {
        let data = CopyData::new(buffer.split().freeze());
        client.feed(PgWireBackendMessage::CopyData(data)).await?;
    }
    client.feed(PgWireBackendMessage::CopyDone(CopyDone::new())).await?;
    send_execution_response(client, Tag::new("COPY").with_rows(sent)).await
}

fn put_head(format: &CopyFormat, names: &[String], out: &mut BytesMut) {
    match format {
        CopyFormat::Binary => {
            out.put_slice(b"PGCOPY\n\xff\r\n\0");
            out.put_i32(0);
            out.put_i32(0);
        }
        CopyFormat::Text { header: true, delimiter, .. } => {
            for (at, name) in names.iter().enumerate() {
                put_separator(at, *delimiter, out);
                put_text(name.as_bytes(), *delimiter, out);
            }
            out.put_u8(b'\n');
        }
        CopyFormat::Csv { header: true, delimiter, quote, escape, .. } => {
            for (at, name) in names.iter().enumerate() {
                put_separator(at, *delimiter, out);
                put_csv(name.as_bytes(), (*delimiter, *quote, *escape), "", false, out);
            }
            out.put_u8(b'\n');
        }
        CopyFormat::Text { .. } | CopyFormat::Csv { .. } => {}
    }
}

fn put_separator(at: usize, delimiter: u8, out: &mut BytesMut) {
    if at > 0 {
        out.put_u8(delimiter);
    }
}

fn put_row(
    out_of: &CopyOut,
    (columns, binary_forms): (&[TypedColumn], &[Form]),
    row: usize,
    out: &mut BytesMut,
) -> Result<(), Error> {
    let mut value = BytesMut::new();
    let CopyOut { format, quoted, encoding, .. } = out_of;
    let start = out.len();
    match format {
        CopyFormat::Binary => {
            out.put_i16(columns.len() as i16);
            for (column, form) in columns.iter().zip(binary_forms) {
                put_field(column, row, (form, *encoding), out)?;
            }
            return Ok(());
        }
        CopyFormat::Text { delimiter, null, .. } => {
            for (at, column) in columns.iter().enumerate() {
                put_separator(at, *delimiter, out);
                value.clear();
                if column.put_text(row, &mut value)? {
                    put_text(&value, *delimiter, out);
                } else {
                    out.put_slice(null.as_bytes());
                }
            }
        }
        CopyFormat::Csv { delimiter, null, quote, escape, .. } => {
            for (at, column) in columns.iter().enumerate() {
                put_separator(at, *delimiter, out);
                value.clear();
                if column.put_text(row, &mut value)? {
                    let is_quoted = quoted.get(at).copied().unwrap_or(false);
                    put_csv(&value, (*delimiter, *quote, *escape), null, is_quoted, out);
                } else {
                    out.put_slice(null.as_bytes());
                }
            }
        }
    }
    out.put_u8(b'\n');
    if *encoding == Encoding::Utf8 { Ok(()) } else { encode_from(start, *encoding, out) }
}

fn put_text(value: &[u8], delimiter: u8, out: &mut BytesMut) {
    for byte in value {
        match byte {
            b'\\' => out.put_slice(b"\\\\"),
            b'\n' => out.put_slice(b"\\n"),
            b'\r' => out.put_slice(b"\\r"),
            b'\t' => out.put_slice(b"\\t"),
            byte if *byte == delimiter => {
                out.put_u8(b'\\');
                out.put_u8(*byte);
            }
            byte => out.put_u8(*byte),
        }
    }
}

fn put_csv(
    value: &[u8],
    (delimiter, quote, escape): (u8, u8, u8),
    null: &str,
    is_quoted: bool,
    out: &mut BytesMut,
) {
    let special = |byte: &u8| *byte == delimiter || *byte == quote || matches!(byte, b'\n' | b'\r');
    // What reads like NULL, or like the end of the data, is quoted to stay a value.
    let is_plain = value != null.as_bytes() && value != b"\\." && !value.iter().any(special);
    if is_plain && !is_quoted {
        out.put_slice(value);
        return;
    }
    out.put_u8(quote);
    for byte in value {
        if *byte == quote || *byte == escape {
            out.put_u8(escape);
        }
        out.put_u8(*byte);
    }
    out.put_u8(quote);
}
