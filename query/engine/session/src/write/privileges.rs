//! The privileges that an INSERT, UPDATE, DELETE or MERGE takes.
//!
//! A change reads its table with a query, but takes SELECT only if its own clauses read columns. A
//! change of a view takes the user's privileges on the view, and its owner's on what it selects from.

mod restricted;

use catalog::settings::role::Loan;
use catalog::uses::{read_by, read_through};
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Token;
use meta::{Catalog, Privileges, Securable};
use model::ordinary::ColumnDefault;
use model::{TableId, TableSchema, TenantId};
use runtime::access::postgres::Actor;
use runtime::access::{Identity, Need, Object, check};
use sql::relations::each_source;
use sql::statement::Statement;
use sql::written::written_expression;
use values::error::Result;

use super::destination::name_of;
use crate::planning::view_owners::{lent_relations, relation_id};
use crate::state::Session;
use crate::state::loans::Borrowing;

/// The outcome of checking the privileges of a change. It holds in the context in which it was made.
#[derive(Clone, Copy, Default)]
#[must_use]
pub struct Permit {
    /// The privileges that the change runs with, unless they are those that the session has.
    loan: Option<Loan>,
    /// Whether errors must not show rows of the table.
    pub hides_rows: bool,
}

impl Permit {
    /// Gives a session the privileges of the change, for as long as the result lives.
    #[must_use]
    pub fn enter(self, session: &Session) -> Option<Borrowing<'_>> {
        self.loan.map(|loan| session.borrow_privileges(loan))
    }
}

/// Returns the privileges of a statement's own verbs.
pub(super) fn of_statement(statement: &Statement) -> Privileges {
    match statement {
        Statement::Insert(insert) => match &insert.on {
            Some(ast::OnInsert::OnConflict(on))
                if on.action != ast::OnConflictAction::DoNothing =>
            {
                Privileges::INSERT | Privileges::UPDATE
            }
            _ => Privileges::INSERT,
        },
        Statement::Update(_) => Privileges::UPDATE,
        _ => Privileges::DELETE,
    }
}

/// Returns those of the actions of a MERGE.
pub fn of_merge(merge: &ast::Merge) -> Result<Privileges> {
    use sql::parser::merge::{Action, Clause, clauses};
    let of_action = |clause: Clause<'_>| match clause.action {
        Action::Insert { .. } => Privileges::INSERT,
        Action::Update { .. } => Privileges::UPDATE,
        Action::Delete => Privileges::DELETE,
        Action::Nothing => Privileges::NONE,
    };
    Ok(clauses(merge)?.into_iter().map(of_action).collect())
}

/// Checks a statement as it was written. `of_table` is what it stands for, which differs if it names a view.
pub fn permit(session: &Session, written: &Statement, of_table: &Statement) -> Result<Permit> {
    let is_change = sql::ast::target_name(written).is_some();
    let Some(table) = is_change.then(|| session.relation_named(&name_of(of_table).ok()?)).flatten()
    else {
        return Ok(Permit::default());
    };
    let (name, object) = (name_of(written)?, Object::table(table.database, table.id));
    let view = session.relation_named(&name).is_none().then(|| session.view_named(&name)).flatten();
    if let Some(view) = &view {
        let wanted = of_statement(written) | Privileges::SELECT;
        check_unlent(&session.catalog(), session.identity(), view.id, table.id, wanted)?;
    }
    let partition = session.relation_named(&name).filter(|one| one.is_partition());
    if partition.is_none()
        && let Some(permit) =
            restricted::permit(session, written, of_table, &table, view.as_deref())?
    {
        return Ok(permit);
    }
    let (reading, mut wanted) = (session.check(Need::Read(object)), of_statement(written));
    if reading.is_ok() && view.is_none() && partition.is_none() {
        return session.check(Need::Hold(object, wanted)).map(|()| Permit::default());
    }
    let mut columns: Vec<&str> = table.columns.iter().map(|one| one.name.as_str()).collect();
    columns.extend(
        table.definition().iter().flat_map(|own| &own.columns).map(|one| one.name.as_str()),
    );
    columns.extend(view.iter().flat_map(|view| &view.columns).map(|(name, _)| name.as_str()));
    columns.extend(name.last().map(String::as_str).into_iter().chain([
        table.name.as_str(),
        "ctid",
        sql::ast::STORED,
    ]));
    if may_read_columns(written, &columns) {
        wanted = wanted | Privileges::SELECT;
    }
    let hides_rows = reading.is_err();
    let open = Loan { target: Some(table.id), ..session.system.loan() };
    if let Some(partition) = partition {
        session.check(Need::Hold(Object::table(partition.database, partition.id), wanted))?;
        if hides_rows && mentions_count(session, written, table.id)? > 0 {
            reading?;
        }
        let loan = Loan { partition: Some(partition.id), ..open };
        return Ok(Permit { loan: Some(loan), hides_rows });
    }
    match &view {
        Some(view) => {
            session.check(Need::Hold(Object::table(view.database, view.id), wanted))?;
            check_owners(&session.catalog(), session.identity(), view.id, table.id, wanted)?;
        }
        None => session.check(Need::Hold(object, wanted))?,
    }
    if view.is_none() && matches!(written, Statement::Insert(_)) {
        return Ok(Permit { hides_rows, ..Permit::default() });
    }
    if hides_rows && mentions_count(session, written, table.id)? > usize::from(view.is_none()) {
        reading?;
    }
    let loan = match view {
        // It also opens the relations that the view's subqueries read.
        Some(view) if check_mentions_of_lent(session, written, view.id, &table)? => {
            Loan { view: Some(view.id), ..open }
        }
        _ => open,
    };
    Ok(Permit { loan: Some(loan), hides_rows })
}

/// Does [`permit`] for a statement that is only described. The queries that describe it select
/// whole rows, but do not run.
pub fn permit_description(
    session: &Session,
    written: &Statement,
    of_table: &Statement,
) -> Result<Permit> {
    let mut permit = permit(session, written, of_table)?;
    let loan = permit.loan.unwrap_or_else(|| session.system.loan());
    if let Some(write) = loan.restricted {
        // A PIVOT in a subquery does read rows.
        let own_count =
            usize::from(write.view.is_none() && !matches!(written, Statement::Insert(_)));
        if mentions_count(session, written, write.table)? <= own_count {
            permit.loan = Some(Loan { target: Some(write.table), ..loan });
        }
    }
    Ok(permit)
}

/// Returns whether the subqueries of a view read other relations than its table. These become a
/// part of the statement, so the user must be allowed to read those that its own clauses name too.
fn check_mentions_of_lent(
    session: &Session,
    written: &Statement,
    view: TableId,
    table: &TableSchema,
) -> Result<bool> {
    let catalog = session.catalog();
    let lent = lent_relations(&catalog, view, table);
    if lent.is_empty() {
        return Ok(false);
    }
    each_mention(written, |name, _| {
        // The analyzer tries two spellings of a name beyond ASCII.
        let meant = relation_id(session, name).filter(|_| name.iter().all(|part| part.is_ascii()));
        for (id, _) in &lent {
            let Some((database, own)) = catalog.relation_name(*id) else { continue };
            let is_alike =
                name.last().is_some_and(|last| last.to_lowercase() == own.to_lowercase());
            if meant.map_or(is_alike, |meant| meant == *id) {
                session.check(Need::Read(Object::table(database, *id)))?;
            }
        }
        Ok(())
    })?;
    Ok(true)
}

/// Refuses the numbers of a `serial` column's sequence to who may not use it. Those of an identity column are free.
pub(super) fn check_numbers(session: &Session, sequence: &TableSchema) -> Result<()> {
    let catalog = session.catalog();
    let table =
        catalog.owned_with(sequence.id).and_then(|id| catalog.table_by_id(id)?.definition());
    let mut defaults = table.iter().flat_map(|table| &table.columns).map(|column| &column.default);
    if defaults.any(|one| matches!(one, Some(ColumnDefault::Identity { sequence: id, .. }) if *id == sequence.id)) {
        return Ok(());
    }
    session
        .check(Need::Use(Securable::Relation(sequence.id), Privileges::USAGE | Privileges::UPDATE))
}

/// Checks the relations below a view for those privileges that the view does not lend, because they
/// were granted on its whole schema.
fn check_unlent(
    catalog: &Catalog,
    asking: Identity,
    view: TableId,
    table: TableId,
    wanted: Privileges,
) -> Result<()> {
    let unlent = Actor::acting(catalog, asking).map(|actor| actor.held_without_loan(view) & wanted);
    let (unlent, reader) =
        (unlent.unwrap_or(wanted), Identity::of_view(asking.user, asking.tenant));
    let lender = match catalog.view_security(view).is_invoker() {
        true => reader,
        false => owner_of(catalog, view, asking.tenant),
    };
    for lower in read_by(catalog, view) {
        let is_written = read_through(catalog, lower).contains(&table);
        let used = if is_written { wanted } else { Privileges::SELECT };
        let (own, database) = (unlent & used, catalog.relation_name(lower).map(|(id, _)| id));
        if let Some(database) = database.filter(|_| !own.is_empty()) {
            check(catalog, reader, Need::Hold(Object::table(database, lower), own))?;
        }
        for (who, held) in [(reader, own), (lender, used - own)] {
            if catalog.table_by_id(lower).is_none() && !held.is_empty() {
                check_unlent(catalog, who, lower, table, held)?;
            }
        }
    }
    Ok(())
}

/// Checks the privileges of each view's owner, on the way down to the table.
fn check_owners(
    catalog: &Catalog,
    who: Identity,
    view: TableId,
    table: TableId,
    wanted: Privileges,
) -> Result<()> {
    for upper in
        read_through(catalog, view).into_iter().filter(|id| catalog.table_by_id(*id).is_none())
    {
        let owner = owner_of(catalog, upper, who.tenant);
        let lower = read_by(catalog, upper)
            .into_iter()
            .filter(|id| read_through(catalog, *id).contains(&table));
        for (id, (database, _)) in lower.filter_map(|id| Some((id, catalog.relation_name(id)?))) {
            check(catalog, owner, Need::Hold(Object::table(database, id), wanted))?;
        }
    }
    let is_reached = read_through(catalog, view).contains(&table);
    is_reached
        .then_some(())
        .ok_or_else(|| runtime::access::postgres::denied("for the table of this view"))
}

fn owner_of(catalog: &Catalog, view: TableId, tenant: TenantId) -> Identity {
    Identity::of_view(catalog.acl(Securable::Relation(view)).owner, tenant)
}

/// Returns whether a clause has one of the names by which it could see a stored row.
fn may_read_columns(statement: &Statement, names: &[&str]) -> bool {
    let (mut expressions, returning): (Vec<&ast::Expr>, _) = match statement {
        Statement::Insert(insert) => match &insert.on {
            Some(ast::OnInsert::OnConflict(on))
                if on.conflict_target.is_some()
                    || on.action != ast::OnConflictAction::DoNothing =>
            {
                return true;
            }
            _ if insert.table_alias.is_some() && insert.returning.is_some() => return true,
            _ => (Vec::new(), &insert.returning),
        },
        Statement::Update(update) if update.from.is_none() && is_bare(&update.table) => (
            update.assignments.iter().map(|one| &one.value).chain(&update.selection).collect(),
            &update.returning,
        ),
        Statement::Delete(delete) if delete.using.is_none() && delete.order_by.is_empty() => {
            let (ast::FromTable::WithFromKeyword(from) | ast::FromTable::WithoutKeyword(from)) =
                &delete.from;
            if !from.iter().all(is_bare) {
                return true;
            }
            (delete.selection.iter().collect(), &delete.returning)
        }
        _ => return true,
    };
    for item in returning.iter().flatten() {
        match item {
            ast::SelectItem::UnnamedExpr(expr) | ast::SelectItem::ExprWithAlias { expr, .. } => {
                expressions.push(expr)
            }
            _ => return true,
        }
    }
    let is_name = |token: &Token| matches!(token, Token::Word(word) if word.value.starts_with('?') || names.iter().any(|name| name.to_lowercase() == word.value.to_lowercase()));
    expressions.into_iter().any(|expression| {
        let tokens = written_expression(expression).and_then(|text| sql::parser::tokens(&text));
        tokens.map_or(true, |tokens| tokens.iter().any(|one| is_name(&one.token)))
    })
}

fn is_bare(from: &ast::TableWithJoins) -> bool {
    from.joins.is_empty() && matches!(from.relation, ast::TableFactor::Table { alias: None, .. })
}

/// Counts the items of FROM that may read a table with the user's own privileges.
fn mentions_count(session: &Session, statement: &Statement, table: TableId) -> Result<usize> {
    let mut count = 0;
    let visit = |name: &[String], item: &mut ast::TableFactor| {
        let is_other = session.relation_named(name).is_some_and(|one| one.id != table)
            || session.view_named(name).is_some();
        let is_plain = matches!(item, ast::TableFactor::Table { args: None, .. })
            && name.iter().all(|part| part.is_ascii());
        count += usize::from(!(is_other && is_plain));
        Ok(())
    };
    each_mention(statement, visit)?;
    Ok(count)
}

fn each_mention(
    statement: &Statement,
    visit: impl FnMut(&[String], &mut ast::TableFactor) -> Result<()>,
) -> Result<()> {
    match statement.clone() {
        Statement::Insert(mut insert) => each_source(&mut insert, visit)?,
        Statement::Update(mut update) => each_source(&mut update, visit)?,
        Statement::Delete(mut delete) => each_source(&mut delete, visit)?,
        _ => {}
    }
    Ok(())
}
