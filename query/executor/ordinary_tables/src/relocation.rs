//! Hands the keys of a table, or the number of a sequence, to its successor in another database.
//!
//! Invariant: all that is read is a condition of the commit, and later writers of the original fail.

use std::sync::Arc;

use bytes::Bytes;
use cluster::{Cluster, KeyRange};
use model::TableSchema;
use values::error::Result;

use crate::access::Access;
use crate::changes::Changes;
use crate::key::{sequence_key, space_prefix};
use crate::sequences::Sequences;

/// Does so among the changes of a transaction.
///
/// # Errors
/// 54000 or 53200 if the table is too large for one.
pub async fn relocate(
    cluster: &Arc<Cluster>,
    sequences: &Sequences,
    changes: Arc<Changes>,
    old: &TableSchema,
    new: &TableSchema,
) -> Result<()> {
    let from = Access::open(cluster, old.database, Arc::clone(&changes)).await?;
    let Some(table) = old.ordinary() else {
        from.get(&[sequence_key(old.id)]).await?;
        let (number, is_called) = sequences.give_up(cluster, old).await?;
        from.put(sequence_key(old.id), Bytes::new())?;
        return sequences.set(cluster, new, number, is_called).await;
    };
    let to = Access::open(cluster, new.database, changes).await?;
    from.enter(old).await?;
    to.set_fence(new.id, Some(table.epoch))?;
    for space in table.indexes.iter().map(|index| index.space).chain([table.rows]) {
        let prefix = space_prefix(new.id, space);
        let mut pages = from.cursor(&KeyRange::prefix(&space_prefix(old.id, space)));
        while let Some(page) = pages.next_page().await? {
            for (key, value) in page {
                to.put([&prefix, &key[prefix.len()..]].concat().into(), value)?;
            }
        }
    }
    from.set_fence(old.id, None)
}
