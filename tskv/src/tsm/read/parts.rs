//! Parts of a local file as files of their own, and their sizes. A part has no window states.

use std::path::PathBuf;
use std::sync::Arc;

use super::TsmFile;
use crate::decoded::FileMark;
use crate::error::Result;
use crate::schemas::TableStatus;
use crate::tsm::footer::{self, RowGroup};
use crate::tsm::page_list::{GroupPages, PageList};
use crate::tsm::stub::Content;

impl TsmFile {
    /// Returns the row groups from `first` on.
    pub(crate) fn tail(&self, first: usize) -> Self {
        let groups = self.groups.iter().skip(first).cloned().collect();
        self.part(groups, self.path.clone(), self.bytes())
    }

    /// Returns the file as it is once it ends before a row group, and its last bytes then.
    pub(crate) fn head(&self, end: usize, path: PathBuf) -> Result<(Self, Vec<u8>)> {
        let next = self.groups.get(end).expect("the caller splits between two row groups");
        let offset = next.pages.decoded()?.series.offset;
        let mut groups: Vec<RowGroup> = self.groups.iter().take(end).cloned().collect();
        for (number, group) in groups.iter_mut().enumerate() {
            // The old footer is cut off, so no list may stay there.
            let mut pages = GroupPages::clone(&*group.pages.decoded()?);
            // The pages of a section follow its last row group.
            pages.index.take_if(|section| number + usize::from(section.groups) > end);
            group.pages = PageList::InMemory(Box::new(pages));
        }
        let ending = footer::with_trailer(&groups, &[], offset);
        Ok((self.part(groups, path, offset + ending.len() as u64), ending))
    }

    fn part(&self, groups: Vec<RowGroup>, path: PathBuf, bytes: u64) -> Self {
        let content = Arc::new(Content::plain(Arc::clone(&self.content.file), bytes));
        Self {
            path,
            content,
            totals: None,
            groups,
            states: Vec::new(),
            mark: FileMark::fresh(),
            _reservation: None,
        }
    }
}

impl RowGroup {
    /// Returns the bytes of its pages, or 0 if their list cannot be read.
    pub(crate) fn bytes(&self) -> u64 {
        self.pages.decoded().map_or(0, |pages| pages.bytes())
    }

    /// Returns those of them that belong to no dropped table or column.
    pub(crate) fn wanted_bytes(&self, status: &TableStatus) -> u64 {
        if matches!(status, TableStatus::Dropped { .. }) {
            return 0;
        }
        let Ok(pages) = self.pages.decoded() else { return 0 };
        let dropped = pages.columns.iter().filter(|one| !status.keeps(one.id));
        pages.bytes() - dropped.map(|one| u64::from(one.values.len)).sum::<u64>()
    }
}
