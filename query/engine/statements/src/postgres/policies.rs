//! CREATE, ALTER and DROP POLICY, the switches of row-level security, and the options of views.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{self, Expr};
use meta::{
    AclCommand, Catalog, Command, PUBLIC_ROLE, Privileges, RowPolicy, RowSecurity, Securable,
    SecurableKind, SecurableName, View, ViewSecurity,
};
use model::sqlstate::{
    DUPLICATE_OBJECT, INSUFFICIENT_PRIVILEGE, PROGRAM_LIMIT_EXCEEDED, UNDEFINED_OBJECT,
    WRONG_OBJECT_TYPE,
};
use model::{TableId, UserId};
use session::{Session, planning};
use sql::parser::parse;
use sql::policy_queries;
use sql::statement::policies::{PolicyClauses, ProtectAction, ProtectRelation};
use sql::statement::postgres::{PostgresStatement, RoleName};
use sql::statement::routines::Signature;
use sql::statement::{Definition, Statement};
use sql::visit::{change_expressions, visit_expressions};
use values::error::{Error, Result};

use super::Draft;

/// Where the conditions of a statement come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    User,
    /// The note of a dump. They are bound already, and may name what is restored later.
    Dump,
}

/// Runs the statements that a dump has noted for a continuous view.
pub(crate) async fn restore_policies(
    session: &Arc<Session>,
    view: &[String],
    text: Option<&str>,
) -> Result<()> {
    let Some(text) = text else { return Ok(()) };
    // One by one, so that the view stays closed if a policy fails.
    for statement in parse(text)? {
        if let Statement::Definition(definition) = &statement
            && let Definition::Postgres(own) = definition.as_ref()
            && let PostgresStatement::Protect(one) = &own.statement
        {
            let catalog = session.catalog();
            let mut draft = Draft::new(session, &catalog)?;
            draft
                .protect(&ProtectRelation { relation: view.to_vec(), ..one.clone() }, Origin::Dump)
                .await?;
            draft.submit().await?;
        } else {
            return Err(Error::syntax("the option policies has a statement of another kind"));
        }
    }
    Ok(())
}

/// Returns the command that gives a view the options of its definition, which `commands` make.
pub(crate) fn options_of_view(
    session: &Session,
    commands: &[Command],
    options: ViewSecurity,
) -> Result<Option<Command>> {
    let (catalog, Some(Command::CreateView { database, name, .. })) =
        (session.catalog(), commands.first())
    else {
        return Ok(None);
    };
    let old = catalog.view(*database, name).map(|view| catalog.view_security(view.id));
    if options == ViewSecurity::default() && old.unwrap_or_default() == options {
        return Ok(None);
    }
    if let Ok(after) = catalog.with(&Command::All(commands.to_vec())).map(Box::new)
        && let Some(view) = after.view(*database, name)
    {
        check_options(&after, view, options)?;
    }
    let new = Box::new(RowSecurity { view: options, ..RowSecurity::default() });
    Ok(Some(Command::Acl(
        SecurableName::Relation(*database, name.clone()),
        AclCommand::Protect { old: None, new },
    )))
}

impl Draft<'_> {
    pub(super) async fn protect(
        &mut self,
        statement: &ProtectRelation,
        origin: Origin,
    ) -> Result<()> {
        let name = Signature { name: statement.relation.clone(), inputs: None };
        let id = match self.find(SecurableKind::Table, &name) {
            Err(error) if statement.if_exists && error.names_unknown() => {
                self.skip("relation", &name.name.join("."), "does not exist");
                return Ok(());
            }
            Ok(Securable::Relation(id)) => id,
            other => return other.map(drop),
        };
        self.actor.check_controls(Securable::Relation(id))?;
        let mut rows = self.catalog.acl(Securable::Relation(id)).rows.clone();
        for action in &statement.actions {
            self.check_kind(id, action)?;
            match action {
                ProtectAction::DropPolicy(name)
                    if statement.if_exists && position(&rows, name).is_none() =>
                {
                    self.skip("policy", name, "does not exist")
                }
                _ => self.change(id, &mut rows, action, origin).await?,
            }
        }
        rows.policies.sort_by(|one, other| one.name.cmp(&other.name));
        if let Some(view) = self.catalog.view_by_id(id) {
            check_options(self.catalog, view, rows.view)?;
        }
        self.replace_security(id, rows);
        Ok(())
    }

    /// Takes some roles out of the policies of a relation, and drops those that are for no other.
    pub(super) fn leave_policies(&mut self, relation: TableId, roles: &[UserId]) {
        let Some(mut rows) = self.catalog.row_security(relation).cloned() else { return };
        rows.policies
            .iter_mut()
            .for_each(|policy| policy.roles.retain(|role| !roles.contains(role)));
        rows.policies.retain(|policy| !policy.roles.is_empty());
        self.replace_security(relation, rows);
    }

    fn replace_security(&mut self, relation: TableId, new: RowSecurity) {
        let old = self.catalog.acl(Securable::Relation(relation)).rows.clone();
        let name = self.catalog.name_of(Securable::Relation(relation)).filter(|_| old != new);
        let command = AclCommand::Protect { old: Some(Box::new(old)), new: Box::new(new) };
        self.commands.extend(name.map(|name| Command::Acl(name, command)));
    }

    async fn change(
        &self,
        id: TableId,
        rows: &mut RowSecurity,
        action: &ProtectAction,
        origin: Origin,
    ) -> Result<()> {
        let table = self.catalog.relation_name(id).map_or("", |(_, name)| name);
        let error = |code, name: &str, state: &str| {
            Error::new(code, format!("policy \"{name}\" for table \"{table}\" {state}"))
        };
        let find = |rows: &RowSecurity, name: &str| {
            position(rows, name).ok_or_else(|| error(UNDEFINED_OBJECT, name, "does not exist"))
        };
        let check_free = |rows: &RowSecurity, name: &str| match position(rows, name) {
            Some(_) => Err(error(DUPLICATE_OBJECT, name, "already exists")),
            None => Ok(()),
        };
        let old = rows.view;
        match action {
            ProtectAction::Enable(is_on) => rows.is_enabled = *is_on,
            ProtectAction::Force(is_on) => rows.is_forced = *is_on,
            ProtectAction::CreatePolicy { name, is_permissive, command, clauses } => {
                if rows.policies.len() >= RowSecurity::POLICIES_MAX {
                    let message =
                        format!("a table has at most {} policies", RowSecurity::POLICIES_MAX);
                    return Err(Error::new(PROGRAM_LIMIT_EXCEEDED, message)
                        .hint("let one policy compare a column with current_user"));
                }
                let (name, is_permissive, command) = (name.clone(), *is_permissive, *command);
                let mut policy = RowPolicy {
                    name,
                    is_permissive,
                    command,
                    roles: vec![PUBLIC_ROLE],
                    using: None,
                    check: None,
                };
                self.set_clauses(id, &mut policy, clauses, origin).await?;
                check_free(rows, &policy.name)?;
                rows.policies.push(policy);
            }
            ProtectAction::AlterPolicy { name, clauses } => {
                let at = find(rows, name)?;
                self.set_clauses(id, &mut rows.policies[at], clauses, origin).await?;
            }
            ProtectAction::RenamePolicy { old, new } => {
                check_free(rows, new)?;
                let at = find(rows, old)?;
                rows.policies[at].name.clone_from(new);
            }
            ProtectAction::DropPolicy(name) => {
                let at = find(rows, name)?;
                rows.policies.remove(at);
            }
            ProtectAction::SetOptions(ViewSecurity { barrier, invoker, check }) => {
                let (barrier, invoker) = (barrier.or(old.barrier), invoker.or(old.invoker));
                rows.view = ViewSecurity { barrier, invoker, check: check.or(old.check) };
            }
            ProtectAction::ResetOptions(named) => {
                rows.view.barrier.take_if(|_| named.barrier.is_some());
                rows.view.invoker.take_if(|_| named.invoker.is_some());
                rows.view.check.take_if(|_| named.check.is_some());
            }
        }
        Ok(())
    }

    /// Refuses a relation that an action is not for.
    fn check_kind(&self, id: TableId, action: &ProtectAction) -> Result<()> {
        let (view, table) = (self.catalog.view_by_id(id), self.catalog.table_by_id(id));
        let (fits, kind) = match action {
            ProtectAction::SetOptions(_) | ProtectAction::ResetOptions(_) => (
                table.is_none()
                    && view.is_some_and(|view| !view.external && view.materialized.is_none()),
                "view",
            ),
            _ if id.is_temporary() => {
                return Err(Error::unsupported("row-level security of a temporary table"));
            }
            _ => {
                let is_table = table.is_some_and(|table| table.sequence().is_none())
                    && self.catalog.snapshot(id).is_none()
                    && self.catalog.owned_with(id).is_none();
                (is_table || view.is_some_and(|view| view.materialized.is_some()), "table")
            }
        };
        let name = self.catalog.relation_name(id).map_or("", |(_, name)| name);
        fits.then_some(())
            .ok_or_else(|| Error::new(WRONG_OBJECT_TYPE, format!("\"{name}\" is not a {kind}")))
    }

    async fn set_clauses(
        &self,
        id: TableId,
        policy: &mut RowPolicy,
        clauses: &PolicyClauses,
        origin: Origin,
    ) -> Result<()> {
        let PolicyClauses { roles, using, check } = clauses;
        if check.is_some()
            && matches!(policy.command, Some(Privileges::SELECT | Privileges::DELETE))
        {
            return Err(Error::syntax("WITH CHECK cannot be applied to SELECT or DELETE"));
        }
        if using.is_some() && policy.command == Some(Privileges::INSERT) {
            return Err(Error::syntax("only WITH CHECK expression allowed for INSERT"));
        }
        if roles.contains(&RoleName::Public) {
            policy.roles = vec![PUBLIC_ROLE];
        } else if !roles.is_empty() {
            policy.roles = roles.iter().map(|role| self.role(role)).collect::<Result<_>>()?;
        }
        for (stored, condition) in [(&mut policy.using, using), (&mut policy.check, check)] {
            if let Some(condition) = condition {
                *stored = Some(Box::pin(self.bind_condition(id, condition, origin)).await?);
            }
        }
        Ok(())
    }

    /// Checks a condition, and returns its stored text, whose meaning no search path changes.
    async fn bind_condition(
        &self,
        id: TableId,
        condition: &Expr,
        origin: Origin,
    ) -> Result<String> {
        let session = self.session;
        let (schema, name) = self.catalog.relation_name(id).ok_or_else(writer::stale)?;
        let schema = self.catalog.database_by_id(schema).ok_or_else(writer::stale)?;
        let mut query = Box::new(policy_queries::query_of(&schema.name, name, condition.clone()));
        planning::files::refuse_in_view(&query)?;
        planning::pivots::refuse_in_view(&query)?;
        if visit_expressions(condition, stop_at_parameter).is_break() {
            return Err(Error::new("42P02", "there is no parameter here"));
        }
        if crate::views::qualify(session, &mut query, None)? {
            return Err(Error::unsupported("a temporary object in a policy"));
        }
        planning::binding::bind_names(session, &mut query)?;
        if let (Origin::User, Statement::Query(tree)) = (origin, sql::ast::of_query(query.clone()))
        {
            let qualifiers = planning::uses::find_qualifiers(session, &tree)?;
            change_expressions(&mut query, &mut |part| qualifiers.qualify(part));
            policy_queries::shorten_own_columns(&mut query);
            match planning::fixed_times::fix_times(session, &mut query).await {
                // Its subqueries are read with the privileges of each reader, not with those of its author.
                Err(error) if error.sqlstate == INSUFFICIENT_PRIVILEGE => {}
                fixed => fixed?,
            }
        }
        policy_queries::text_of(&query)
    }
}

fn position(rows: &RowSecurity, name: &str) -> Option<usize> {
    rows.policies.iter().position(|policy| policy.name == name)
}

fn stop_at_parameter(part: &Expr) -> ControlFlow<()> {
    match part {
        Expr::Value(value) if matches!(value.value, ast::Value::Placeholder(_)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    }
}

fn check_options(catalog: &Catalog, view: &View, options: ViewSecurity) -> Result<()> {
    if options.check.is_some() && catalog::views::simple(catalog, view).is_none() {
        return Err(Error::unsupported("WITH CHECK OPTION of a view that takes no writes")
            .hint("only a view that selects rows of one table takes them"));
    }
    Ok(())
}
