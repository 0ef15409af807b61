//! DROP, TRUNCATE, ALTER and indexes of partitioned tables and partitions.
//!
//! A partition repeats the columns, checks and indexes of its table, because dumps and DETACH need them.

use std::sync::Arc;

use datafusion::sql::sqlparser::ast;
use model::ordinary::{Index, IndexKind, OrdinaryTable};
use model::{ColumnId, DatabaseId, TableSchema, sqlstate};
use runtime::access::{Need, Object};
use session::Session;
use session::partitions::parent_of;
use session::state::notice::Notice;
use sql::statement::definition::TableLike;
use sql::statement::ordinary::{
    ColumnAction, Constraint, Ddl, NewColumn, ObjectKind, Reference, Rule, TableAction,
};
use table_definitions::define::like_ordinary;
use values::error::{Error, Result};

use super::{
    apply_directly, current, definition, like_parent, path, rows, rules, table_of_index, unlist,
};
use crate::ddl::ordinary::{apply_ddl_needing, drop_with_ordinary};

/// Applies any statement in the open transaction, with what it means for partitions.
pub(in crate::ddl) async fn apply(
    session: &Arc<Session>,
    ddl: &Ddl,
    need: fn(Object) -> Need,
) -> Result<()> {
    let before = session.catalog();
    Box::pin(apply_to_all(session, ddl, need)).await?;
    Box::pin(super::own_rules::follow(session, ddl, &before)).await
}

async fn apply_to_all(session: &Arc<Session>, ddl: &Ddl, need: fn(Object) -> Need) -> Result<()> {
    refuse_references(session, ddl)?;
    let tables = tables_of(session, ddl);
    if let Ddl::Drop { kind: ObjectKind::Table, names, if_exists, cascade } = ddl {
        let names = [names.clone(), Box::pin(prepare_drop(session, &tables)).await?].concat();
        let all =
            Ddl::Drop { kind: ObjectKind::Table, names, if_exists: *if_exists, cascade: *cascade };
        return apply_ddl_needing(session, &all, need).await;
    }
    tables.iter().try_for_each(|table| check_statement(table, ddl))?;
    apply_ddl_needing(session, ddl, need).await?;
    for old in &tables {
        let new = current(session, old)?;
        let parent =
            new.is_partition().then(|| parent_of(&session.catalog(), &new).cloned()).transpose()?;
        match (parent, ddl) {
            (None, Ddl::Truncate { .. }) => {}
            (None, _) => Box::pin(follow_parent(session, ddl, old, &new)).await?,
            (Some(parent), Ddl::Truncate { .. }) => {
                Box::pin(rows::remove(session, &parent, &new)).await?
            }
            (Some(parent), _) => check_change(session, &parent, old, &new)?,
        }
    }
    Ok(())
}

fn is_involved(table: &TableSchema) -> bool {
    table.is_partition() || table.partitioning().is_some()
}

/// Returns the partitioned tables and the partitions that a statement changes.
fn tables_of(session: &Session, ddl: &Ddl) -> Vec<Arc<TableSchema>> {
    let mut tables: Vec<_> = match ddl {
        Ddl::Drop { kind: ObjectKind::Index, names, .. } => {
            names.iter().filter_map(|name| table_of_index(session, name)).collect()
        }
        Ddl::Drop { names, .. } | Ddl::Truncate { names, .. } => {
            names.iter().filter_map(|name| session.relation_named(name)).collect()
        }
        Ddl::AlterTable { .. } | Ddl::CreateIndex(_) | Ddl::MakeHypertable { .. } => {
            Vec::from_iter(session.relation_named(ddl.first_name()))
        }
        _ => Vec::new(),
    };
    tables.retain(|table| is_involved(table));
    tables.sort_by_key(|table| table.id);
    tables.dedup_by_key(|table| table.id);
    tables
}

fn refuse_references(session: &Session, ddl: &Ddl) -> Result<()> {
    let constraints = match ddl {
        Ddl::CreateTable(new) | Ddl::CreateHypertable(new, _) => new.constraints.as_slice(),
        Ddl::AlterTable { action: TableAction::AddColumn { constraints, .. }, .. } => constraints,
        Ddl::AlterTable { action: TableAction::AddConstraint(one), .. } => {
            std::slice::from_ref(one)
        }
        _ => &[],
    };
    for constraint in constraints {
        if let Rule::ForeignKey(key) = &constraint.rule
            && let Some(table) = session.relation_named(&key.parent).filter(|one| is_involved(one))
        {
            return Err(rules::referenced(&table));
        }
    }
    Ok(())
}

/// Takes dropped partitions out of the tables that stay. Returns the partitions of those that go.
async fn prepare_drop(
    session: &Arc<Session>,
    tables: &[Arc<TableSchema>],
) -> Result<Vec<Vec<String>>> {
    let mut names = Vec::new();
    for table in tables {
        session
            .check_drop(Need::Define(Object::table(table.database, table.id)), table.database)?;
        let catalog = session.catalog();
        names.extend(catalog.partitions_of(table).iter().map(|one| path(session, one)));
        let parent =
            catalog.parent_of(table).filter(|parent| tables.iter().all(|one| one.id != parent.id));
        if let Some(parent) = parent {
            Box::pin(rows::expire(session, parent, table)).await?;
            unlist(session, parent, table).await?;
        }
    }
    Ok(names)
}

/// Drops the tables of a schema that partitioning or a foreign key joins to another one.
pub(in crate::ddl) async fn drop_across_schemas(
    session: &Arc<Session>,
    schema: DatabaseId,
) -> Result<()> {
    let (catalog, mut names) = (session.catalog(), Vec::new());
    for table in catalog.relations(schema) {
        if catalog
            .partitions_of(table)
            .iter()
            .chain(catalog.parent_of(table))
            .chain(catalog.joined_across_databases(table))
            .any(|one| one.database != schema)
        {
            names.push(path(session, table));
        }
    }
    if !names.is_empty() {
        drop_with_ordinary(session, &names, (false, true)).await?;
    }
    Ok(())
}

/// Refuses changes of a partition key, and of the columns of a partition.
fn check_statement(table: &TableSchema, ddl: &Ddl) -> Result<()> {
    use TableAction::{AddColumn, AlterColumn, DropColumn, RenameColumn, Trigger};
    let name = &table.name;
    if matches!(ddl, Ddl::MakeHypertable { .. }) {
        return Err(Error::unsupported(format!(
            "create_hypertable beside the partitioning of \"{name}\""
        ))
        .hint("use one of the two"));
    }
    let Ddl::AlterTable { action, .. } = ddl else { return Ok(()) };
    let key = definition(table)?.partition_key().map(|key| &key.name);
    let inherited = |code| {
        Error::new(code, format!("cannot change the columns of partition \"{name}\""))
            .hint("alter its partitioned table")
    };
    match action {
        DropColumn { name: column, .. } | AlterColumn(column, ColumnAction::Type(_))
            if key == Some(column) =>
        {
            let message = format!(
                "cannot change column \"{column}\" because it is part of the partition key of relation \"{name}\""
            );
            Err(Error::new(sqlstate::INVALID_TABLE_DEFINITION, message))
        }
        _ if !table.is_partition() => Ok(()),
        AddColumn { .. } => Err(inherited(sqlstate::WRONG_OBJECT_TYPE)),
        DropColumn { .. } | RenameColumn(..) | AlterColumn(_, ColumnAction::Type(_)) => {
            Err(inherited(sqlstate::INVALID_TABLE_DEFINITION))
        }
        AlterColumn(_, ColumnAction::Default(Some(_)) | ColumnAction::NotNull(_)) => Ok(()),
        AlterColumn(..) => Err(rules::own(table, "default")),
        Trigger(_) => Err(rules::own(table, "triggers")),
        _ => Ok(()),
    }
}

/// Checks what a statement has made of a partition.
fn check_change(
    session: &Session,
    parent: &TableSchema,
    old: &TableSchema,
    new: &TableSchema,
) -> Result<()> {
    let (whole, before, after) = (definition(parent)?, definition(old)?, definition(new)?);
    let [had, has] = [before, after]
        .map(|part| whole.index_pairs(part).iter().filter(|pair| pair.1.is_some()).count());
    // A dump with `--clean` drops the keys of partitions first.
    if has < had && !session.is_restoring() {
        let message =
            format!("cannot drop an index of \"{}\" that \"{}\" requires", new.name, parent.name);
        return Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .hint("drop that of the partitioned table"));
    }
    rules::check_partition(session, parent, new)?;
    if after.foreign_keys.iter().any(|key| rules::is_inherited(whole, key)) {
        return Err(rules::own(new, "copy of a foreign key"));
    }
    if has == had
        && after.indexes.len() > before.indexes.len()
        && after.foreign_keys.len() == before.foreign_keys.len()
    {
        session.notice(Notice::plain(format!(
            "until \"{}\" is detached, its queries use only the indexes of \"{}\"",
            new.name, parent.name
        )));
    }
    Ok(())
}

/// Repeats the change of a partitioned table in its partitions.
async fn follow_parent(
    session: &Arc<Session>,
    ddl: &Ddl,
    old: &TableSchema,
    new: &TableSchema,
) -> Result<()> {
    let (before, after) = (definition(old)?, definition(new)?);
    after.partition_key().map_or(Ok(()), |key| rules::check_keys(new, key))?;
    let partitions = session.catalog().partitions_of(new);
    for table in partitions {
        let (part, name) = (definition(&table)?, path(session, &table));
        for (own, paired) in before.index_pairs(part) {
            let stays = after.indexes.iter().any(|one| (one.id, one.kind) == (own.id, own.kind));
            if let (Some(paired), false) = (paired, stays) {
                apply_directly(session, &drop_of_index(&name, paired)).await?;
            }
        }
        for action in repeated(session, ddl, new, &table)? {
            apply_directly(session, &Ddl::AlterTable { name: name.clone(), action }).await?;
        }
        // A dump creates the indexes of each partition itself.
        copy_constraints(session, new, &table, !session.is_restoring()).await?;
    }
    Ok(())
}

fn drop_of_index(table: &[String], index: &Index) -> Ddl {
    let (name, if_exists, cascade) = (index.name.clone(), false, false);
    if matches!(index.kind, IndexKind::PrimaryKey | IndexKind::UniqueConstraint) {
        return Ddl::AlterTable {
            name: table.to_vec(),
            action: TableAction::DropConstraint { name, if_exists, cascade },
        };
    }
    Ddl::Drop {
        kind: ObjectKind::Index,
        names: vec![vec![table[0].clone(), name]],
        if_exists,
        cascade,
    }
}

/// Returns the actions by which a partition follows a statement that has changed its table.
fn repeated(
    session: &Session,
    ddl: &Ddl,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<Vec<TableAction>> {
    use ColumnAction::{Default, DropExpression, NotNull, Type};
    use TableAction::{
        AddColumn, AlterColumn, DropColumn, DropConstraint, RenameColumn, RenameConstraint,
    };
    let Ddl::AlterTable { action, .. } = ddl else { return Ok(Vec::new()) };
    let (part, new) = (definition(table)?, like_parent(session, parent, &path(session, table))?);
    let has_constraint = |name: &String| part.checks.iter().any(|one| one.name == *name);
    Ok(match action {
        AddColumn { .. } => {
            let add = |column: NewColumn| AddColumn {
                column: Box::new(column),
                or_tag: None,
                constraints: Vec::new(),
                if_not_exists: false,
            };
            new.columns.into_iter().skip(part.columns.len()).map(add).collect()
        }
        AlterColumn(column, Default(default)) => {
            let is_kept =
                new.columns.iter().any(|one| one.name == *column && one.default.is_some());
            vec![AlterColumn(column.clone(), Default(default.clone().filter(|_| is_kept)))]
        }
        AlterColumn(column, Type(change)) => {
            let (mut change, null) = (change.clone(), ast::Expr::value(ast::Value::Null));
            // USING would read the converted column, and there are no rows to convert.
            change.using = Some(Box::new(sql::ast::cast_to(null, change.written.sql.clone())));
            vec![AlterColumn(column.clone(), Type(change))]
        }
        DropColumn { .. }
        | RenameColumn(..)
        | AlterColumn(_, NotNull(_) | DropExpression { .. }) => vec![action.clone()],
        DropConstraint { name, .. } | RenameConstraint(name, _) if has_constraint(name) => {
            vec![action.clone()]
        }
        _ => Vec::new(),
    })
}

/// Gives an empty table the valid checks of a partitioned one that it lacks, and perhaps the indexes.
pub(super) async fn copy_constraints(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
    with_indexes: bool,
) -> Result<()> {
    let table = current(session, table)?;
    let (whole, part, name) = (definition(parent)?, definition(&table)?, path(session, &table));
    let mut lacking = OrdinaryTable {
        columns: whole.columns.clone(),
        checks: whole.checks.clone(),
        ..OrdinaryTable::default()
    };
    lacking
        .checks
        .retain(|one| !one.is_unvalidated && part.checks.iter().all(|own| own.name != one.name));
    lacking.indexes = whole
        .index_pairs(part)
        .into_iter()
        .filter(|pair| pair.1.is_none())
        .map(|pair| pair.0.clone())
        .collect();
    let like = TableLike { key: with_indexes, checks: true, ..TableLike::default() };
    let statements = like_ordinary(&session.catalog(), (parent.database, &lacking), &name, &like)?;
    for statement in statements {
        let Ddl::CreateTable(new) = statement else {
            apply_directly(session, &statement).await?;
            continue;
        };
        for constraint in new.constraints {
            let action = TableAction::AddConstraint(constraint);
            apply_directly(session, &Ddl::AlterTable { name: name.clone(), action }).await?;
        }
    }
    Ok(())
}

/// Gives a detached table the foreign keys that held for its rows.
pub(super) async fn copy_foreign_keys(
    session: &Arc<Session>,
    parent: &TableSchema,
    table: &TableSchema,
) -> Result<()> {
    let (catalog, whole) = (session.catalog(), definition(parent)?);
    for key in &whole.foreign_keys {
        let other = catalog.table_by_id(key.parent).ok_or_else(writer::stale)?;
        let may_span = !other.is_series() && !table.is_series();
        if other.database != table.database && !may_span {
            let message = format!(
                "\"{}\" loses the foreign key \"{}\" to another schema",
                table.name, key.name
            );
            session.notice(Notice::warning(sqlstate::WARNING, message));
            continue;
        }
        let index = definition(other)?.indexes.iter().find(|one| one.id == key.parent_index);
        let reference = Reference {
            columns: names(whole, key.columns.iter().copied()),
            parent: path(session, other),
            parent_columns: names(
                definition(other)?,
                index.ok_or_else(writer::stale)?.leading_columns(),
            ),
            on_delete: key.on_delete,
            set_on_delete: names(whole, key.set_on_delete.iter().map(|at| key.columns[*at])),
            is_full: key.is_full,
            on_update: key.on_update,
            timing: key.timing,
        };
        let constraint = Constraint::new(Some(key.name.clone()), Rule::ForeignKey(reference));
        let action = TableAction::AddConstraint(Constraint {
            is_unvalidated: key.is_unvalidated,
            ..constraint
        });
        apply_directly(session, &Ddl::AlterTable { name: path(session, table), action }).await?;
    }
    Ok(())
}

fn names(table: &OrdinaryTable, columns: impl Iterator<Item = ColumnId>) -> Vec<String> {
    columns.filter_map(|id| table.position(id)).map(|at| table.columns[at].name.clone()).collect()
}
