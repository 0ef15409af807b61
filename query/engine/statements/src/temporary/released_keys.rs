//! Keys of temporary tables in the dialect `cnosdb`. Those of 0.2.0 had no names, so no name of a key
//! may refuse a table.

use std::collections::HashSet;
use std::sync::Arc;

use meta::TEMPORARY_SCHEMA;
use model::DatabaseId;
use session::Session;
use sql::statement::ordinary::{Ddl, NewTable, Rule};
use values::error::Result;

use crate::ddl::ordinary::apply_ddl;

/// Renames the key that has the name of a new table.
pub(super) async fn free_name(session: &Arc<Session>, name: &str) -> Result<()> {
    if session.temporary.contains(name) || !is_index(session, name) {
        return Ok(());
    }
    let mut numbered = (1..u32::MAX).map(|number| format!("{name}{number}"));
    let to = numbered.find(|other| !is_taken(session, other)).unwrap_or_default();
    let name = vec![TEMPORARY_SCHEMA.to_owned(), name.to_owned()];
    apply_ddl(session, &Ddl::RenameIndex { name, if_exists: false, to }).await
}

/// Leaves out names that are taken and columns that a key repeats. Of several primary keys, all but the
/// last become unique and NOT NULL.
pub(super) fn settle(session: &Session, table: &mut NewTable) {
    let mut names: HashSet<String> = table.name.last().cloned().into_iter().collect();
    let mut has_primary = false;
    for constraint in table.constraints.iter_mut().rev() {
        let (Rule::PrimaryKey(key) | Rule::Unique(key)) = &mut constraint.rule else { continue };
        constraint.name.take_if(|name| is_taken(session, name) || !names.insert(name.clone()));
        let mut seen = HashSet::new();
        key.retain(|column| seen.insert(column.clone()));
        if let Rule::PrimaryKey(key) = &constraint.rule
            && std::mem::replace(&mut has_primary, true)
        {
            table.columns.iter_mut().for_each(|one| one.not_null |= key.contains(&one.name));
            constraint.rule = Rule::Unique(key.clone());
        }
    }
}

fn is_index(session: &Session, name: &str) -> bool {
    session.catalog().table_of_index(DatabaseId::TEMPORARY, name).is_some()
}

fn is_taken(session: &Session, name: &str) -> bool {
    let bare = [name.to_owned()];
    is_index(session, name)
        || session.relation_named(&bare).is_some()
        || session.view_named(&bare).is_some()
}
