//! COPY INTO a table: the rows of files, one file after another in the order of their names.
//!
//! The rows of all files go into one transaction. A row replaces an earlier one with the same tags
//! and time.

pub(crate) mod batches;
pub(crate) mod json_lines;
pub mod open;
pub mod preview;

use std::sync::Arc;

use blob_store::Location;
use futures::StreamExt;
use futures::future::BoxFuture;
use intake::decoder::Decoder;
use intake::names::Destination;
use intake::replaced::ReplacedRows;
use intake::report::Report;
use model::{Column, Points};
use object_store::ObjectMeta;
use parking_lot::Mutex;
use values::error::{Error, Result};

use crate::state::Session;
use crate::state::notice::{Notice, Remarks};
use crate::write::copy::{SeriesCopy, local_clock};
use crate::write::defaults::Defaults;
use crate::write::import::open::{InputFile, OpenFile};
use crate::write::import::preview::FirstValues;
use crate::write::new_buckets::make_buckets;
use crate::write::points::{RowsBuilder, Target, WriteContext};
use runtime::database::running::CopyProgress;
use runtime::files::format::FileForm;
use runtime::files::text::{FileBytes, in_file};

/// What every file of a statement is read with.
pub struct Import {
    pub session: Arc<Session>,
    pub location: Location,
    pub form: FileForm,
    pub database: Arc<meta::Database>,
    pub table: Arc<model::TableSchema>,
    /// The columns that are named; none where the files say them.
    pub columns: Vec<String>,
    pub defaults: Defaults,
    pub progress: Arc<CopyProgress>,
    pub replaced: Arc<Mutex<ReplacedRows>>,
    /// Takes the rows in place of the table.
    pub preview: Option<Mutex<FirstValues>>,
}

impl Import {
    /// Loads files. Returns the number of their rows.
    pub fn files<'a>(&'a self, files: &'a [ObjectMeta]) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (to, remarks) = (self.destination()?, Remarks::new(&self.session));
            let mut rows = 0;
            for file in files {
                let mut report = Report::new(self.form.reading.clone());
                let loaded = self.file(file, &to, &mut report).await;
                remarks.tell(report);
                rows += loaded.map_err(|error| in_file(error, &file.location))?;
            }
            remarks.finish();
            let replaced = self.replaced.lock().warning();
            if let Some(message) = replaced {
                self.session.notice(Notice::warning("01000", message));
            }
            Ok(rows)
        })
    }

    async fn file(&self, file: &ObjectMeta, to: &Destination, report: &mut Report) -> Result<u64> {
        let to = &to.of_file(self.location.path.as_ref(), file.location.as_ref(), &report.options);
        let Self { session, location, form, .. } = self;
        let progress = Some(Arc::clone(&self.progress));
        let input = InputFile { session, location, form, object: file, progress };
        match Box::pin(input.open(&self.table, to, report)).await? {
            OpenFile::Rows(bytes, decoder) => Box::pin(self.csv(bytes, *decoder, report)).await,
            OpenFile::Objects(bytes, objects) => {
                Box::pin(self.json(bytes, *objects, to, report)).await
            }
            OpenFile::Batches(batches) => Box::pin(self.batches(batches, file, to, report)).await,
        }
    }

    fn destination(&self) -> Result<Destination> {
        let target = self.target_of(&self.columns)?;
        Ok(Destination {
            table: self.table.name.clone(),
            is_listed: !self.columns.is_empty(),
            calendar: target.calendar(),
            clock: local_clock(&target),
            has_key: !self.table.keyless,
            folders: Vec::new(),
            unused_folders: Vec::new(),
            columns: target.columns.to_vec(),
        })
    }

    /// Returns where rows go that have these columns.
    fn target<'a>(&self, columns: impl IntoIterator<Item = &'a Column>) -> Result<Target> {
        let names: Vec<String> = columns.into_iter().map(|column| column.name.clone()).collect();
        if names.is_empty() {
            return Err(Error::new("22P04", "a row has no column to be loaded"));
        }
        self.target_of(&names)
    }

    fn target_of(&self, names: &[String]) -> Result<Target> {
        let (database, table) = (Arc::clone(&self.database), Arc::clone(&self.table));
        let target = Target::new(database, table, names, WriteContext::of(&self.session))?;
        target.with_defaults(self.defaults.clone())
    }

    async fn csv(
        &self,
        mut bytes: FileBytes,
        mut decoder: Decoder,
        report: &mut Report,
    ) -> Result<u64> {
        let has_more = !decoder.input().has_ended();
        let target = self.target(decoder.columns())?;
        if self.preview.is_some() {
            return self.check_csv(bytes, decoder, RowsBuilder::new(target), report).await;
        }
        let mut rows = SeriesCopy::new(Arc::clone(&self.session), target, decoder);
        rows.count_in(Arc::clone(&self.progress));
        rows.replaced = Arc::clone(&self.replaced);
        rows.push(&[]).await?;
        while has_more && let Some(piece) = bytes.0.next().await {
            rows.push(&piece?).await?;
        }
        let (count, read) = rows.end().await?;
        *report = read;
        Ok(count)
    }

    /// Stores the rows that a builder has.
    async fn store(&self, builder: &mut RowsBuilder) -> Result<()> {
        if builder.rows() == 0 {
            return Ok(());
        }
        let points = builder.finish(self.session.now_ns())?;
        self.store_points(builder.target(), points).await
    }

    async fn store_points(&self, target: &Target, points: Vec<Points>) -> Result<()> {
        points.iter().for_each(|points| self.replaced.lock().add(points));
        super::ordinary::check_points(&self.session, &target.table, &points).await?;
        if let Some(first) = &self.preview {
            return first.lock().take(target, &points);
        }
        make_buckets(self.session.database(), target, &points).await?;
        let count = self.session.system.insert_counter(&points);
        super::omitted::store(&self.session, target, points).await.map(|()| count())
    }
}
