//! COMMENT ON, and the statements that set the comments of a database again.

use meta::{Catalog, Command, Database};
use model::comments::{Commented, Comments};
use model::{DatabaseId, TableSchema};
use sql::statement::definition::{CommentedOn, TableLike};
use values::error::{Error, Result};
use values::quoting::{self, dotted};

use crate::lock::relation_object;
use crate::output::Output;
use runtime::access::{Need, Object};
use session::Session;

pub(super) async fn comment(
    session: &std::sync::Arc<Session>,
    on: &CommentedOn,
    text: Option<String>,
) -> Result<Output> {
    let (object, relation) = match on {
        CommentedOn::Database(name) => (Object::database(session.user_database(name)?.id), None),
        CommentedOn::Function(function) => {
            return crate::functions::alter(session, function, |routine| routine.comment = text)
                .await
                .map(|()| Output::Done("COMMENT"));
        }
        CommentedOn::Extension(name) => {
            return Ok(super::skip(session, "extension", name, "keeps no comment", "COMMENT"));
        }
        CommentedOn::Index(name) => {
            let (database, index) = session.locate(name)?;
            let (database, catalog) = (session.schema(&database)?.id, session.catalog());
            let missing = || Error::new("42P01", format!("relation \"{index}\" does not exist"));
            let table = catalog.table_of_index(database, index).ok_or_else(missing)?;
            let subject = (table.name.clone(), Commented::Index(index.to_owned()));
            (Object::table(database, table.id), Some(subject))
        }
        CommentedOn::Relation(name, subject) => {
            let relation = (session.locate(name)?.1.to_owned(), subject.clone());
            (relation_object(session, name)?, Some(relation))
        }
    };
    session.check(if relation.is_some() {
        Need::Define(object)
    } else {
        Need::own_schema(object.database)
    })?;
    let command = Command::Comment { database: object.database, relation, text };
    session.submit_all(vec![command]).await.map(|()| Output::Done("COMMENT"))
}

/// Gives a table that LIKE has made the comments of its columns, checks and indexes.
pub(crate) async fn copy(
    session: &Session,
    like: &TableLike,
    old: &TableSchema,
    name: &[String],
) -> Result<()> {
    let Some(new) = session.relation_named(name).filter(|_| like.comments) else { return Ok(()) };
    let copied = |(subject, text): &(Commented, String)| {
        let subject = match subject {
            Commented::Itself => return None,
            Commented::Column(_) => subject.clone(),
            Commented::Constraint(name) => {
                let mut checks = new.checks().iter();
                checks.any(|check| check.name == *name).then(|| subject.clone())?
            }
            Commented::Index(name) => Commented::Index(copy_of_index(old, &new, name)?),
        };
        Some((subject, text.clone()))
    };
    let comments: Vec<_> = old.comments.iter().filter_map(copied).collect();
    let commands = commands((new.database, &new.name), &comments).collect();
    session.submit_all(commands).await
}

/// Returns the name of the copy of an index. LIKE keeps the order among those of one kind.
fn copy_of_index(old: &TableSchema, new: &TableSchema, name: &str) -> Option<String> {
    let (old, new) = (&old.definition()?.indexes, &new.definition()?.indexes);
    let kind = old.iter().find(|index| index.name == name)?.kind;
    let [old, new] = [old, new].map(|all| all.iter().filter(move |index| index.kind == kind));
    old.zip(new).find(|(old, _)| old.name == name).map(|(_, new)| new.name.clone())
}

/// Returns the commands that give comments to a relation.
pub(super) fn commands<'a>(
    (database, relation): (DatabaseId, &'a str),
    comments: impl IntoIterator<Item = &'a (Commented, String)> + 'a,
) -> impl Iterator<Item = Command> + 'a {
    comments.into_iter().map(move |(subject, text)| Command::Comment {
        database,
        relation: Some((relation.to_owned(), subject.clone())),
        text: Some(text.clone()),
    })
}

/// Returns the statements that set the comments of a database and its relations.
pub(crate) fn statements(catalog: &Catalog, database: &Database) -> Vec<String> {
    let line = |on: String, text: &str| format!("COMMENT ON {on} IS {}", quoting::text(text));
    let full = |name: &String| dotted(&[database.name.clone(), name.clone()]);
    let own = database.comment.iter();
    let mut lines: Vec<_> =
        own.map(|text| line(format!("SCHEMA {}", quoting::name(&database.name)), text)).collect();
    let mut add = |kind: &str, name: &String, comments: &Comments| {
        for (subject, text) in comments {
            let on = match subject {
                Commented::Itself => format!("{kind} {}", full(name)),
                Commented::Column(column) => {
                    format!("COLUMN {}.{}", full(name), quoting::name(column))
                }
                Commented::Index(index) => format!("INDEX {}", full(index)),
                Commented::Constraint(own) => {
                    format!("CONSTRAINT {} ON {}", quoting::name(own), full(name))
                }
            };
            lines.push(line(on, text));
        }
    };
    for table in catalog.relations(database.id) {
        add(
            if table.sequence().is_some() { "SEQUENCE" } else { "TABLE" },
            &table.name,
            &table.comments,
        );
    }
    catalog.views(database.id).for_each(|view| add("VIEW", &view.name, &view.comments));
    lines
}
