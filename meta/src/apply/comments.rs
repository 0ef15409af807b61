//! COMMENT ON. Comments live in what they are on, and follow its changes.

use std::mem::discriminant;

use model::comments::{Commented, Comments};
use model::{DatabaseId, ErrorKind, TableSchema};

use crate::catalog::{Catalog, Database, Entity, View};
use crate::error::{Error, Result};

use super::Changes;
use super::databases::database_of;

/// The most bytes of a comment.
const COMMENT_BYTES_MAX: usize = 16 << 10;
/// The most bytes of all comments of a relation. Each change of the relation logs them.
const RELATION_BYTES_MAX: usize = 256 << 10;

pub(super) fn comment(
    catalog: &Catalog,
    (database, relation): (DatabaseId, Option<(String, Commented)>),
    text: Option<String>,
    changes: &mut Changes,
) -> Result<()> {
    if text.as_ref().is_some_and(|text| text.len() > COMMENT_BYTES_MAX) {
        return Err(Error::refused(ErrorKind::LimitReached, "a comment is longer than 16 KiB"));
    }
    let found = database_of(catalog, database)?;
    let Some((name, subject)) = relation else {
        changes.put(Entity::Database(Database { comment: text, ..found.clone() }));
        return Ok(());
    };
    if let Some(view) = catalog.view(database, &name) {
        let exists = has_subject(&view.columns, &subject);
        let comments = with(&view.comments, (&name, subject, exists), text)?;
        changes.put(Entity::View(View { comments, ..View::clone(view) }));
        return Ok(());
    }
    let table =
        catalog.relation(database, &name).ok_or_else(|| Error::not_found("table", &name))?;
    let exists = table.commentable().iter().any(|(one, _)| *one == subject);
    let comments = with(&table.comments, (&name, subject, exists), text)?;
    changes.put(Entity::Table(TableSchema { comments, ..TableSchema::clone(table) }));
    Ok(())
}

/// Returns whether a view with these columns has what a comment is on.
pub(super) fn has_subject(columns: &[(String, String)], subject: &Commented) -> bool {
    match subject {
        Commented::Itself => true,
        Commented::Column(name) => columns.iter().any(|(column, _)| column == name),
        Commented::Index(_) | Commented::Constraint(_) => false,
    }
}

fn with(
    comments: &Comments,
    (relation, subject, exists): (&str, Commented, bool),
    text: Option<String>,
) -> Result<Comments> {
    match &subject {
        _ if exists => {}
        Commented::Itself => return Err(Error::not_found("table", relation)),
        Commented::Column(name) => return Err(Error::not_found("column", name)),
        Commented::Index(name) => return Err(Error::not_found("index", name)),
        Commented::Constraint(name) => return Err(Error::not_found("constraint", name)),
    }
    let mut comments: Comments =
        comments.iter().filter(|(one, _)| *one != subject).cloned().collect();
    comments.extend(text.map(|text| (subject, text)));
    if comments.iter().map(|(_, text)| text.len()).sum::<usize>() > RELATION_BYTES_MAX {
        let message = format!("the comments of \"{relation}\" are longer than 256 KiB");
        return Err(Error::refused(ErrorKind::LimitReached, message));
    }
    Ok(comments)
}

/// Gives the comments of a changed table the new names of their subjects, and drops those whose subjects are gone.
pub(super) fn follow(old: &TableSchema, new: &mut TableSchema) {
    // An undecided table keeps its names, but not its ids, when it becomes ordinary.
    if new.comments.is_empty() || old.is_series() != new.is_series() {
        return;
    }
    let (before, after) = (old.commentable(), new.commentable());
    let renamed = |subject: &Commented| {
        let (_, id) = before.iter().find(|(one, _)| one == subject)?;
        let is_same = |(one, other): &&(Commented, u32)| {
            other == id && discriminant(one) == discriminant(subject)
        };
        after.iter().find(is_same).map(|(one, _)| one.clone())
    };
    let comments = std::mem::take(&mut new.comments).into_iter();
    new.comments =
        comments.filter_map(|(subject, text)| Some((renamed(&subject)?, text))).collect();
}
