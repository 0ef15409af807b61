//! Reads the definitions of a plain dump, and notes where its rows lie. Rows stay in the file.
//!
//! The comment that pg_dump puts before each object tells its type and its schema.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;

use bytes::Bytes;

use super::COPY_INSTEAD;
use super::syntax::{Name, find, is_internal, list};
use crate::input::{Buffer, Piece};
use crate::old_dumps;

/// The rows of one COPY, which is one commit, take about so many bytes.
pub(super) const PART_BYTES: u64 = 4 << 20;
/// The most bytes of one message of COPY.
const PIECE_BYTES: usize = 64 << 10;
const LINE_BYTES_MAX: u64 = 256 << 20;
const FIRST_LINE: &str = "-- PostgreSQL database dump";
const VERSION_LINE: &str = "-- Dumped from database version ";
const LAST_LINE: &str = "-- PostgreSQL database dump complete";
/// Text before the first line, such as pg_dump's warnings, is skipped up to here.
const PREFACE_BYTES_MAX: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct Dump {
    path: String,
    /// Whether it was taken from CnosDB. Then `statements` has the views too, and all run as written.
    pub(super) is_of_cnosdb: bool,
    /// Whether it was taken from CnosDB 0.5.0 or earlier.
    pub(super) is_old: bool,
    /// Without views, privileges and TimescaleDB's own objects.
    pub(super) statements: Vec<Statement>,
    /// The columns and constraints of each table that is no chunk.
    pub(super) tables: BTreeMap<Name, Vec<String>>,
    /// The table of each chunk.
    pub(super) parents: BTreeMap<Name, Name>,
    /// The statement of each view.
    pub(super) views: BTreeMap<Name, String>,
    pub(super) rows: Vec<Rows>,
    /// Whether a table has one of TimescaleDB's triggers.
    pub(super) has_internal_trigger: bool,
}

pub(super) struct Statement {
    pub(super) phase: Phase,
    pub(super) text: String,
    /// The table that it creates.
    pub(super) table: Option<Name>,
}

/// When a statement runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// First: tables and what they need.
    Tables,
    /// Before the rows, because a key decides how a hypertable stores them.
    Keys,
    /// After the rows and the views.
    Last,
}

/// The rows of one COPY.
pub(super) struct Rows {
    pub(super) table: Name,
    /// As SQL.
    pub(super) columns: Vec<String>,
    pub(super) bytes: Range<u64>,
    pub(super) first_line: u64,
}

struct Lines {
    file: BufReader<File>,
    line: Vec<u8>,
    number: u64,
    /// Where the next line begins.
    offset: u64,
}

impl Dump {
    pub(super) fn read(path: &str) -> Result<Self, String> {
        let (mut dump, mut lines) =
            (Self { path: path.to_owned(), ..Self::default() }, Lines::open(path)?);
        dump.read_objects(&mut lines).map_err(|error| format!("line {}: {error}", lines.number))?;
        while lines.advance()? {
            if lines.is(FIRST_LINE) {
                return Err("it has several databases; dump each with pg_dump".to_owned());
            }
        }
        Ok(dump)
    }

    /// Returns the rows of a table and of its chunks.
    pub(super) fn rows_of(&self, table: &Name) -> impl Iterator<Item = &Rows> {
        let is_own =
            move |rows: &&Rows| self.parents.get(&rows.table).unwrap_or(&rows.table) == table;
        self.rows.iter().filter(|rows| !rows.bytes.is_empty()).filter(is_own)
    }

    /// Reads rows in parts of whole lines.
    pub(super) fn parts(
        &self,
        rows: &Rows,
    ) -> Result<impl Iterator<Item = Result<Bytes, String>>, String> {
        let describe = |error: std::io::Error| format!("{}: {error}", self.path);
        let mut file = File::open(&self.path).map_err(describe)?;
        file.seek(SeekFrom::Start(rows.bytes.start)).map_err(describe)?;
        let mut file = BufReader::new(file.take(rows.bytes.end - rows.bytes.start));
        let mut next = move || -> std::io::Result<_> {
            let mut part = Vec::new();
            file.by_ref().take(PART_BYTES).read_to_end(&mut part)?;
            file.read_until(b'\n', &mut part)?;
            Ok((!part.is_empty()).then(|| Bytes::from(part)))
        };
        Ok(std::iter::from_fn(move || next().map_err(describe).transpose()))
    }

    fn read_objects(&mut self, lines: &mut Lines) -> Result<(), String> {
        let (mut buffer, mut phase) = (Buffer::default(), None);
        loop {
            lines.expect_more()?;
            let line = str::from_utf8(&lines.line).map_err(|_| not_utf8())?;
            if buffer.is_empty() && line.starts_with("--") {
                if lines.is(LAST_LINE) {
                    return Ok(());
                }
                if line.starts_with(VERSION_LINE)
                    && let Some((_, version)) = line.split_once("(CnosDB ")
                {
                    (self.is_of_cnosdb, self.is_old) = (true, old_dumps::is_old_version(version));
                }
                if let Some((kind, schema)) = heading(line) {
                    phase = phase_of(kind).filter(|_| !is_internal(schema));
                }
                continue;
            }
            buffer.push(line.strip_suffix('\n').unwrap_or(line));
            // The body of such a function has semicolons, and no quotes around it.
            if line.trim() == "BEGIN ATOMIC" {
                let function = buffer.rest();
                let body = lines.until("END;")?;
                if let Some(Piece::Statement(start)) = function {
                    self.add(format!("{start}\n{body}"), phase)?;
                }
            }
            while let Some(piece) = buffer.next() {
                let Piece::Statement(text) = piece else { continue };
                match Name::after(&text, &["COPY "]) {
                    Some((table, rest)) => self.rows.push(lines.rows(table, rest)?),
                    None => self.add(text, phase)?,
                }
            }
        }
    }

    fn add(&mut self, text: String, phase: Option<Phase>) -> Result<(), String> {
        if text.starts_with("INSERT INTO ") {
            return Err("rows are written as INSERT; dump without --inserts".to_owned());
        }
        let encoding = text.strip_prefix("SET client_encoding = ");
        if encoding.is_some_and(|name| !["'UTF8';", "'SQL_ASCII';"].contains(&name)) {
            return Err(not_utf8());
        }
        let schema = text.strip_prefix("CREATE SCHEMA ");
        let text = schema.map(|name| format!("CREATE SCHEMA IF NOT EXISTS {name}")).unwrap_or(text);
        if !self.is_of_cnosdb {
            return self.add_of_postgres(text, phase);
        }
        // The server tells the kind of a table from the dump's settings, its notes and its order.
        let is_setting =
            text.starts_with("SET ") || text.starts_with("SELECT pg_catalog.set_config(");
        let is_owner = text.starts_with("ALTER ") && find(&text, &[" OWNER TO "]).is_some();
        if (is_setting || phase.is_some()) && !is_owner && !text.starts_with("COMMENT ON DATABASE ")
        {
            let table = Name::after(&text, &["CREATE TABLE "]).map(|(name, _)| name);
            self.tables.extend(table.clone().map(|name| (name, Vec::new())));
            let phase = if self.rows.is_empty() { Phase::Tables } else { Phase::Last };
            self.statements.push(Statement { phase, text, table });
        }
        Ok(())
    }

    fn add_of_postgres(&mut self, text: String, phase: Option<Phase>) -> Result<(), String> {
        let views = ["CREATE VIEW ", "CREATE OR REPLACE VIEW ", "CREATE MATERIALIZED VIEW "];
        if let Some((view, _)) = Name::after(&text, &views) {
            // A view that depends on a key is first dumped as a row of NULLs.
            self.views.insert(view, text.replacen("CREATE OR REPLACE VIEW ", "CREATE VIEW ", 1));
            return Ok(());
        }
        if text.starts_with("CREATE TRIGGER ") && text.contains("_timescaledb_") {
            self.has_internal_trigger = true;
            return Ok(());
        }
        let mut table = None;
        if let Some((name, rest)) = Name::after(&text, &["CREATE TABLE ", "CREATE UNLOGGED TABLE "])
        {
            let unfit = || format!("{name} is partitioned or typed; {COPY_INSTEAD}");
            let (items, rest) =
                list(rest).filter(|(_, rest)| !rest.starts_with("PARTITION")).ok_or_else(unfit)?;
            if let Some((parent, _)) = Name::after(rest, &["INHERITS ("]) {
                self.parents.insert(name, parent);
                return Ok(());
            }
            self.tables.insert(name.clone(), items);
            table = Some(name);
        }
        if let Some(phase) = phase.filter(|_| !is_needless(&text)) {
            let indexed = text.split_once(" ON ").map_or(text.as_str(), |(_, rest)| rest);
            let indexed = Name::after(indexed, &["ALTER TABLE ONLY ", ""]);
            // Chunks lie in a user's schema if their hypertable has an associated one.
            if indexed.as_ref().is_some_and(|(name, _)| self.parents.contains_key(name)) {
                return Ok(());
            }
            let is_of_view = phase == Phase::Keys
                && indexed.is_some_and(|(name, _)| self.views.contains_key(&name));
            let phase = if is_of_view { Phase::Last } else { phase };
            self.statements.push(Statement { phase, text, table });
        }
        Ok(())
    }
}

/// Cuts a part into messages.
pub(super) fn pieces(mut part: Bytes) -> impl Iterator<Item = Result<Bytes, String>> {
    std::iter::from_fn(move || {
        (!part.is_empty()).then(|| Ok(part.split_to(part.len().min(PIECE_BYTES))))
    })
}

impl Lines {
    /// Opens a dump behind its first line.
    fn open(path: &str) -> Result<Self, String> {
        if !std::fs::metadata(path).map_err(|error| error.to_string())?.is_file() {
            return Err("not a regular file, which is needed to read it twice".to_owned());
        }
        let file = BufReader::new(File::open(path).map_err(|error| error.to_string())?);
        let mut lines = Self { file, line: Vec::new(), number: 0, offset: 0 };
        // An archive of tar has a script without rows, behind binary data.
        while lines.offset < PREFACE_BYTES_MAX && lines.advance()? && !lines.line.contains(&0) {
            if lines.is(FIRST_LINE) {
                return Ok(lines);
            }
        }
        Err("not a plain dump in UTF-8; unpack it, or convert an archive with pg_restore -f"
            .to_owned())
    }

    /// Reads the next line. Returns whether there is one.
    fn advance(&mut self) -> Result<bool, String> {
        self.line.clear();
        let read = self.file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut self.line);
        let read = read.map_err(|error| error.to_string())? as u64;
        if read == LINE_BYTES_MAX {
            return Err(format!("a line is longer than {} MiB", LINE_BYTES_MAX >> 20));
        }
        (self.number, self.offset) = (self.number + 1, self.offset + read);
        Ok(read > 0)
    }

    fn expect_more(&mut self) -> Result<(), String> {
        self.advance()?.then_some(()).ok_or_else(|| "the dump is cut off; dump again".to_owned())
    }

    fn is(&self, text: &str) -> bool {
        self.line.trim_ascii_end() == text.as_bytes()
    }

    /// Returns the next lines, up to and with one.
    fn until(&mut self, last: &str) -> Result<String, String> {
        let mut text = String::new();
        while !self.is(last) {
            self.expect_more()?;
            text.push_str(str::from_utf8(&self.line).map_err(|_| not_utf8())?);
        }
        Ok(text)
    }

    /// Passes over the rows of a COPY.
    fn rows(&mut self, table: Name, columns: &str) -> Result<Rows, String> {
        let (mut bytes, first_line) = (self.offset..self.offset, self.number + 1);
        while !self.is("\\.") {
            bytes.end = self.offset;
            self.expect_more()?;
        }
        let columns = list(columns).unwrap_or_default().0;
        Ok(Rows { table, columns, bytes, first_line })
    }
}

fn not_utf8() -> String {
    "the dump is not in UTF-8; dump with --encoding=UTF8".to_owned()
}

/// Returns the type and the schema of the object that a comment announces.
fn heading(line: &str) -> Option<(&str, &str)> {
    let (kind, rest) = line.rsplit_once("; Type: ")?.1.split_once("; Schema: ")?;
    Some((kind, rest.split_once("; Owner:")?.0))
}

fn phase_of(kind: &str) -> Option<Phase> {
    match kind {
        "ACL"
        | "DEFAULT ACL"
        | "DATABASE"
        | "DATABASE PROPERTIES"
        | "STATISTICS"
        | "STATISTICS DATA" => None,
        "SCHEMA" | "EXTENSION" | "TYPE" | "DOMAIN" | "FUNCTION" | "TABLE" | "SEQUENCE"
        | "SEQUENCE OWNED BY" | "DEFAULT" => Some(Phase::Tables),
        "CONSTRAINT" | "INDEX" => Some(Phase::Keys),
        _ => Some(Phase::Last),
    }
}

/// Returns whether a statement concerns only PostgreSQL's sessions, storage, owners or extensions.
fn is_needless(text: &str) -> bool {
    let tuning =
        [" OWNER TO ", " SET STATISTICS ", " SET STORAGE ", " REPLICA IDENTITY ", " CLUSTER ON "];
    let beginnings =
        ["SET ", "SELECT pg_catalog.set_config(", "COMMENT ON EXTENSION ", "COMMENT ON DATABASE "];
    beginnings.iter().any(|beginning| text.starts_with(beginning))
        || (text.starts_with("ALTER ") && find(text, &tuning).is_some())
}
