//! Rows that come as objects of JSON: a key that one leaves out leaves the stored value as it is, a null deletes it.
//!
//! Rows of the same keys are gathered together. Where a row comes again with other keys, what was gathered before is
//! stored first, so that the later value stays.

use std::collections::HashMap;

use intake::names::Destination;
use intake::objects::Objects;
use intake::report::Report;
use values::error::Result;

use crate::write::copy::is_due;
use crate::write::import::Import;
use crate::write::points::RowsBuilder;
use runtime::files::text::FileBytes;

/// So many sets of keys are gathered side by side.
const SETS_MAX: usize = 256;

/// The rows of a file that are not stored yet.
#[derive(Default)]
struct Gathered {
    /// For each set of columns its rows.
    builders: Vec<(Vec<bool>, RowsBuilder)>,
    /// In which of them the row of some time and tags is, by their hash.
    places: HashMap<u64, usize, foldhash::fast::RandomState>,
    bytes: usize,
    rows: u64,
    clock_notice: Option<String>,
}

impl Import {
    pub(super) async fn json(
        &self,
        mut bytes: FileBytes,
        mut objects: Objects,
        to: &Destination,
        report: &mut Report,
    ) -> Result<u64> {
        let mut gathered = Gathered::default();
        let read = async {
            loop {
                while objects.advance()? {
                    gathered.push(self, to, &mut objects).await?;
                }
                if !bytes.feed(objects.input()).await? {
                    return gathered.store(self).await;
                }
            }
        };
        let read = read.await;
        *report = objects.report();
        report.notices.extend(gathered.clock_notice.take());
        read.map(|()| gathered.rows)
    }
}

impl Gathered {
    /// Adds the row of the current object.
    async fn push(
        &mut self,
        import: &Import,
        to: &Destination,
        objects: &mut Objects,
    ) -> Result<()> {
        let row = objects.key_hash();
        let set = objects.written();
        let mut at = self.builders.iter().position(|(other, _)| other == set);
        let is_elsewhere = self.places.get(&row).is_some_and(|place| Some(*place) != at);
        if is_elsewhere || (at.is_none() && self.builders.len() == SETS_MAX) {
            self.store(import).await?;
            at = None;
        }
        if at.is_none() {
            let present = to.columns.iter().zip(set).filter(|(_, is_present)| **is_present);
            let target =
                import.target(present.map(|(column, _)| column)).map_err(|mut error| {
                    error.message = format!("{}, line {}", error.message, objects.line());
                    error
                })?;
            self.builders.push((set.to_vec(), RowsBuilder::new(target)));
        }
        let at = at.unwrap_or(self.builders.len() - 1);
        let builder = &mut self.builders[at].1;
        let before = builder.bytes();
        if objects.push(builder.cells())? {
            builder.end_row();
            self.bytes += builder.bytes() - before;
            self.rows += 1;
            self.places.insert(row, at);
            import.progress.add_rows(1);
        }
        if is_due(self.bytes, builder) {
            self.store(import).await?;
        }
        Ok(())
    }

    async fn store(&mut self, import: &Import) -> Result<()> {
        self.places.clear();
        self.bytes = 0;
        for (_, mut builder) in std::mem::take(&mut self.builders) {
            Box::pin(import.store(&mut builder)).await?;
            self.clock_notice = self.clock_notice.take().or(builder.cells().clock_notice());
        }
        Ok(())
    }
}
