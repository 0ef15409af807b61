//! Gives the tables of a restored file other ids. Only the footer names tables, so no page is touched.

use std::collections::BTreeMap;
use std::path::Path;

use model::TableId;

use super::footer::{self, TRAILER_BYTES};
use super::read::{TsmFile, check_trailer};
use crate::disk::Disk;
use crate::error::{Context, Error, Result};

/// Rewrites the footer of a file that no version names yet, without the tables that `ids` lacks. Returns whether any
/// table is left.
pub(crate) fn renumber(
    disk: &dyn Disk,
    path: &Path,
    ids: &BTreeMap<TableId, TableId>,
) -> Result<bool> {
    let old = TsmFile::open(disk, path)?;
    // A restore renumbers a file before it becomes a base.
    if old.content.base().is_some() {
        return Ok(true);
    }
    let mut groups = old.groups().to_vec();
    groups.retain_mut(|group| ids.get(&group.table).map(|id| group.table = *id).is_some());
    let mut states = old.table_states().to_vec();
    states.retain_mut(|one| ids.get(&one.table).map(|id| one.table = *id).is_some());
    let (file, at) = (disk.open(path).context("open", path)?, old.bytes() - TRAILER_BYTES);
    let trailer = file.read_at(at, TRAILER_BYTES as usize).context("read", path)?;
    let (offset, ..) =
        check_trailer(&trailer, at).map_err(|error| Error::corrupt(path, at, error))?;
    let end = footer::with_trailer(&groups, &states, offset);
    let written =
        file.write_at(offset, &end).and_then(|()| file.set_len(offset + end.len() as u64));
    written.and_then(|()| file.sync()).context("write", path)?;
    Ok(!groups.is_empty() || !states.is_empty())
}
