//! What a DROP does to the definitions that use its objects: it is refused, it drops them too after
//! CASCADE, or it warns, as DROP DATABASE does.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::uses;
use futures::future::BoxFuture;
use meta::{Catalog, Command, Dependent, Part, Used, UsesCommand};
use model::routine::TRIGGER;
use model::{DatabaseId, TableSchema, sqlstate};
use runtime::access::Need;
use runtime::access::postgres::Actor;
use session::Session;
use session::planning::uses::bind;
use session::state::notice::Notice;
use session::view_changes::outlived_field;
use session::write::ordinary::{atomically, redefine};
use sql::statement::ordinary::{ColumnAction, Ddl, ObjectKind, TableAction};
use sql::statement::routines::TriggerAction;
use sql::view_sources::prefers_names;
use table_definitions::define::{RowsChange, Step, has_dependents};
use values::error::Result;

use crate::ddl::ordinary::apply_ddl;

/// What a statement asks for the dependents of its objects.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum DropMode {
    Restrict,
    Cascade,
    /// They stay, as after DROP DATABASE.
    Warn,
}

impl DropMode {
    /// Returns that of a statement, if it drops anything.
    pub(crate) fn of_statement(ddl: &Ddl) -> Option<Self> {
        use TableAction::{DropColumn, DropConstraint};
        match ddl {
            Ddl::Drop { cascade, .. }
            | Ddl::AlterTable {
                action: DropColumn { cascade, .. } | DropConstraint { cascade, .. },
                ..
            } => Some(Self::of(*cascade)),
            _ => None,
        }
    }

    pub(crate) fn of(cascade: bool) -> Self {
        if cascade { Self::Cascade } else { Self::Restrict }
    }
}

/// What goes before the objects of a DROP.
#[derive(Default)]
pub(crate) struct Cascade {
    /// The drops of parts of tables.
    statements: Vec<Ddl>,
    commands: Vec<Command>,
    notices: Vec<Notice>,
}

/// Submits commands that drop objects, together with their cascade.
pub(crate) async fn drop_objects(
    session: &Arc<Session>,
    drops: Vec<Command>,
    mode: DropMode,
) -> Result<()> {
    let mut cascade = Cascade::of(session, &drops, mode).await?;
    cascade.commands.extend(drops);
    let database =
        match (cascade.tables_of_views(&session.catalog()).first(), cascade.statements.first()) {
            (Some(table), _) => table.database,
            (None, Some(first)) => session.schema(&session.locate(first.first_name())?.0)?.id,
            (None, None) => return cascade.apply(session).await,
        };
    atomically(session, database, || cascade.apply(session)).await
}

impl Cascade {
    /// Finds what depends on the objects that some commands remove, and what depends on that.
    pub(crate) async fn of(session: &Session, drops: &[Command], mode: DropMode) -> Result<Self> {
        let (catalog, mut cascade) = (session.catalog(), Self::default());
        let mut dropped: Vec<_> = drops.iter().flat_map(|one| catalog.dropped_by(one)).collect();
        cascade.add_publications(session, &dropped, mode)?;
        let (mut known, mut seen, mut done_count) = (BTreeSet::new(), BTreeSet::new(), 0);
        let mut left = Vec::new();
        while done_count < dropped.len() {
            let objects = dropped[done_count..].to_vec();
            done_count = dropped.len();
            for dependent in uses::dependents(&catalog, session.identity().tenant, &objects) {
                known.insert(dependent);
                let uses = match catalog.uses(dependent) {
                    Some(record) => Arc::clone(record),
                    None => Arc::new(Box::pin(bind(session, &catalog, dependent)).await.uses),
                };
                for (part, object) in uses.objects.iter().filter(|it| objects.contains(&it.1)) {
                    let link = Link { dependent, part: part.clone(), object: *object };
                    if !link.holds(session, mode) {
                        left.push(link);
                    } else if !link.goes_with(&catalog, &dropped)
                        && seen.insert((dependent, part.clone()))
                    {
                        let (part, object) = link.names(&catalog);
                        cascade.announce(&part, &object, mode)?;
                        dropped.extend(cascade.add(session, &link)?);
                    }
                }
            }
        }
        // A snapshot takes its indexes along.
        cascade.statements.retain(|ddl| {
            let (Ddl::Drop { .. }, [database, index]) = (ddl, ddl.first_name()) else {
                return true;
            };
            let table =
                session.schema(database).ok().and_then(|one| catalog.table_of_index(one.id, index));
            table.is_none_or(|table| !dropped.contains(&Used::Rows(table.id)))
        });
        for link in left.iter().filter(|link| !link.goes_with(&catalog, &dropped)) {
            let (part, object) = link.names(&catalog);
            let fate = if link.becomes_null(&catalog) { "reads NULL" } else { "fails" };
            let text = format!("{part} depends on {object}, and {fate} until that exists again");
            cascade.notices.push(Notice::warning(sqlstate::WARNING, text));
        }
        dropped.retain(|one| {
            catalog.database_of(*one).is_some_and(|it| it.id != DatabaseId::TEMPORARY)
        });
        if !dropped.is_empty() {
            cascade.commands.push(Command::Uses(UsesCommand::Expect(dropped, known)));
        }
        cascade.release_bodies(session, drops);
        Ok(cascade)
    }

    /// Drops it all. Parts of tables need an open transaction.
    pub(crate) fn apply<'a>(&'a self, session: &'a Arc<Session>) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for table in self.tables_of_views(&session.catalog()) {
                // Compaction keeps the rows of a table for as long as it has a fence.
                let (old, rows) = (Some(table), Some(RowsChange::Truncate));
                redefine(session, &mut Step { old, rows, ..Step::default() }).await?;
            }
            let (views, others) = self.commands.iter().cloned().partition(|one| {
                !self.statements.is_empty() && matches!(one, Command::DropView { .. })
            });
            // Otherwise the drop of a generated column would find these again.
            session.submit_all(views).await?;
            for statement in &self.statements {
                apply_ddl(session, statement).await?;
            }
            session.submit_all(others).await?;
            self.notices.iter().for_each(|notice| session.notice(notice.clone()));
            Ok(())
        })
    }

    /// Returns the ordinary tables that the catalog drops together with views.
    fn tables_of_views(&self, catalog: &Catalog) -> Vec<Arc<TableSchema>> {
        let mut tables = Vec::new();
        for command in &self.commands {
            if let Command::DropView { view } = command
                && let Some(view) = catalog.view_by_id(*view).filter(|_| !command.is_temporary())
                && let Ok(after) = catalog.with(command)
            {
                let ordinary =
                    catalog.relations(view.database).filter(|one| one.ordinary().is_some());
                tables.extend(ordinary.filter(|one| after.table_by_id(one.id).is_none()).cloned());
            }
        }
        tables
    }

    /// Lets the bound bodies of functions leave the relations that are dropped.
    fn release_bodies(&mut self, session: &Session, drops: &[Command]) {
        let drops: Vec<&Command> = drops.iter().chain(&self.commands).collect();
        let release = uses::bodies::release(&session.catalog(), session.identity().tenant, &drops);
        self.commands.extend(release.commands);
        let warning = |text: String| Notice::warning(sqlstate::WARNING, text);
        self.notices.extend(release.warnings.into_iter().map(warning));
    }

    fn add_publications(
        &mut self,
        session: &Session,
        dropped: &[Used],
        mode: DropMode,
    ) -> Result<()> {
        let catalog = session.catalog();
        for object in dropped {
            let Used::Column(table, column) = *object else { continue };
            let column = catalog.column_name(table, column).unwrap_or_default();
            for (name, command) in feeds::publications::using_column(session, table, column) {
                let [table, column] =
                    [Used::Rows(table), *object].map(|it| catalog.describe(it).unwrap_or_default());
                self.announce(
                    &format!("publication of {table} in publication {name}"),
                    &column,
                    mode,
                )?;
                self.commands.push(command);
            }
        }
        Ok(())
    }

    fn announce(&mut self, dependent: &str, dropped: &str, mode: DropMode) -> Result<()> {
        if mode != DropMode::Cascade {
            return Err(has_dependents(dropped, dependent));
        }
        self.notices.push(Notice::plain(format!("drop cascades to {dependent}")));
        Ok(())
    }

    /// Adds the drop of a dependent. Returns the objects that go with it.
    fn add(&mut self, session: &Session, link: &Link) -> Result<Vec<Used>> {
        let catalog = session.catalog();
        let command = match (link.dependent, link.part.clone()) {
            (_, Part::Option(_)) => {
                let (option, object) = link.names(&catalog);
                return Err(has_dependents(&object, &option).hint("set another function first"));
            }
            (Dependent::Relation(view), Part::Whole) => Command::DropView { view },
            (Dependent::Policies(id), Part::Policy(policy)) => {
                // The loss of a restrictive policy opens rows, so this takes what DROP POLICY does.
                let relation = meta::Securable::Relation(id);
                let actor = Actor::acting(&catalog, session.identity());
                actor.ok_or_else(writer::stale)?.check_controls(relation)?;
                let name = catalog.name_of(relation).ok_or_else(writer::stale)?;
                Command::Acl(name, meta::AclCommand::DropPolicy(policy))
            }
            (Dependent::Functions(database), Part::Function(number)) => {
                session.check_drop(
                    Need::Own(database, meta::Securable::Function(database, number)),
                    database,
                )?;
                let old = catalog.function(database, number).cloned().map(Box::new);
                Command::DefineRoutine { database, old, new: None }
            }
            (dependent, part) => {
                // A generated column goes last, because it takes its checks and indexes along.
                let at = if matches!(part, Part::Generated(_)) { self.statements.len() } else { 0 };
                self.statements.splice(at..at, drop_of_part(&catalog, dependent, part));
                return Ok(Vec::new());
            }
        };
        let dropped = catalog.dropped_by(&command);
        self.commands.insert(0, command);
        Ok(dropped)
    }
}

/// One use of a dropped object.
struct Link {
    dependent: Dependent,
    part: Part,
    object: Used,
}

impl Link {
    fn names(&self, catalog: &Catalog) -> (String, String) {
        let part = catalog.describe_part(self.dependent, &self.part);
        (part.unwrap_or_default(), catalog.describe(self.object).unwrap_or_default())
    }

    /// Returns whether the dependent is a view that goes on without this column.
    fn becomes_null(&self, catalog: &Catalog) -> bool {
        let Used::Column(table, column) = self.object else { return false };
        let found = catalog.view_of(self.dependent).zip(catalog.column_name(table, column));
        found.is_some_and(|(view, name)| outlived_field(catalog, view, table, name).is_some())
    }

    /// Returns whether the dependent is among the dropped objects itself.
    fn goes_with(&self, catalog: &Catalog, dropped: &[Used]) -> bool {
        match (self.dependent, &self.part) {
            (Dependent::Relation(id) | Dependent::Policies(id), _)
                if dropped.contains(&Used::Rows(id)) =>
            {
                true
            }
            (Dependent::Relation(id), Part::Default(name)) => {
                let column = catalog.table_by_id(id).and_then(|table| Used::column(table, name));
                column.is_some_and(|column| dropped.contains(&column))
            }
            (Dependent::Functions(of), Part::Function(number)) => {
                dropped.contains(&Used::Function(of, *number))
            }
            _ => false,
        }
    }

    /// Returns whether the dependent prevents the drop or goes with it. Otherwise it stays, broken.
    fn holds(&self, session: &Session, mode: DropMode) -> bool {
        let catalog = session.catalog();
        let table = self.object.relation().and_then(|id| catalog.table_by_id(id));
        let is_sequence = table.is_some_and(|table| table.sequence().is_some());
        let by_name = catalog.view_of(self.dependent).filter(|view| prefers_names(view));
        match (self.object, table) {
            _ if mode == DropMode::Warn || matches!(self.dependent, Dependent::Schedule(_)) => {
                false
            }
            _ if matches!(self.part, Part::Option(_)) => true,
            _ if matches!(self.part, Part::Policy(_)) => !session.is_restoring(),
            _ if catalog.view_of(self.dependent).is_some_and(|view| view.snapshot.is_some()) => {
                true
            }
            // A view that waits for a table under the old name does not hold the renamed one.
            (Used::Rows(_), Some(table)) if table.definition().is_some() => {
                let mut notes = by_name.iter().flat_map(|view| &view.renamed);
                !notes.any(|note| note.new == table.name && note.old != note.new)
            }
            (Used::Rows(_), _) => true,
            (Used::Function(of, number), _)
                if catalog.function(of, number).is_some_and(|one| one.returns == TRIGGER) =>
            {
                true
            }
            (Used::Key(_) | Used::Relation(_), _) if by_name.is_some() && !is_sequence => false,
            // Dumps of earlier versions do not know of these uses, so `--clean` drops in any order.
            _ => !session.is_restoring(),
        }
    }
}

fn drop_of_part(catalog: &Catalog, dependent: Dependent, part: Part) -> Option<Ddl> {
    let Dependent::Relation(table) = dependent else { return None };
    let (database, if_exists, cascade) = (catalog.home_of(dependent)?.name.clone(), false, true);
    let action = match part {
        Part::Default(column) => TableAction::AlterColumn(column, ColumnAction::Default(None)),
        Part::Generated(name) => TableAction::DropColumn { name, if_exists, cascade },
        Part::Check(name) => TableAction::DropConstraint { name, if_exists, cascade },
        Part::Trigger(name) => TableAction::Trigger(TriggerAction::Drop { name, if_exists }),
        Part::Index(name) => {
            let names = vec![vec![database, name]];
            return Some(Ddl::Drop { kind: ObjectKind::Index, names, if_exists, cascade });
        }
        Part::Whole | Part::Function(_) | Part::Option(_) | Part::Policy(_) => return None,
    };
    Some(Ddl::AlterTable { name: vec![database, catalog.table_by_id(table)?.name.clone()], action })
}
