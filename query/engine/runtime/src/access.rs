//! Who may do what: the only place that decides. Front ends and statements ask, none compares roles.
//!
//! An administrator may do everything. In a tenant an owner may do everything, a member may enter and see
//! what there is; a role of the tenant may do what it inherits and what was granted to it.
//! A tenant in PostgreSQL mode has the rules of [`postgres`] instead.

pub mod api_token;
pub mod assumed_role;
pub mod client_certificate;
pub mod jwt;
pub(crate) mod login_delay;
pub mod oidc;
pub mod postgres;
pub mod profile;
pub mod public_key;
pub mod row_security;
pub mod scram;

use meta::{
    Catalog, CustomRole, GrantObject, Level, PredefinedRole, Privileges, Role, Securable,
    SystemRole, Tenant, User, View,
};
use model::{DatabaseId, TableId, TableSchema, TenantId, UserId};
use values::error::{Error, Result};

use crate::access::assumed_role::{RoleKey, Standing, standing};

/// Who asks, and in which tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    pub user: UserId,
    pub tenant: TenantId,
    /// The role that SET ROLE has chosen.
    pub role: Option<RoleKey>,
    /// Whether the user has logged in. If not, a view or a schedule only uses its privileges.
    pub is_client: bool,
    /// Whether a view reads with it. That takes no USAGE on schemas.
    pub is_view: bool,
    /// Whether it runs a routine or has borrowed its user in PostgreSQL mode. Then an administrator
    /// is only a superuser, because the superusers of an instance can change all code in it.
    pub is_confined: bool,
    /// A table that the statement may read and write as it needs, because its clauses were checked before.
    pub target: Option<TableId>,
    /// Whether it changes definitions or removes old rows. That takes all rows of its own tables,
    /// also under FORCE ROW LEVEL SECURITY.
    pub is_maintaining: bool,
}

impl Identity {
    /// Returns a user with its own privileges.
    pub fn of(user: UserId, tenant: TenantId) -> Self {
        Self {
            user,
            tenant,
            role: None,
            is_client: false,
            is_view: false,
            is_confined: false,
            target: None,
            is_maintaining: false,
        }
    }

    /// Returns the user whose privileges a view reads with.
    pub fn of_view(user: UserId, tenant: TenantId) -> Self {
        Self { is_view: true, ..Self::of(user, tenant) }
    }
}

/// What is asked for. The needs after `See` are those that only PostgreSQL mode tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// To change users, tenants and nodes.
    Administer,
    /// To change members and roles of the tenant, and to use its files.
    Govern,
    /// To change an object itself.
    Define(Object),
    /// To write rows.
    Write(Object),
    /// To read rows.
    Read(Object),
    /// To see what there is in the tenant.
    See,
    /// To add a database, an extension or a publication to the tenant.
    Extend,
    /// To add an object to a database.
    Create(DatabaseId),
    /// To change one object of a database, or the name or the comment of that database.
    Own(DatabaseId, Securable),
    /// To do with a table what all of some privileges allow. Like `Read` and `Write`, it is refused
    /// if that reaches rows and policies apply, so a caller that knows no policies shows no row.
    Hold(Object, Privileges),
    /// The same, for a caller that applies the policies or touches no row.
    Filtered(Object, Privileges),
    /// The same for at least one column. The caller also checks the columns.
    Columns(Object, Privileges),
    /// To have any of some privileges that all members of other tenants have, such as EXECUTE.
    Use(Securable, Privileges),
}

impl Need {
    /// Returns the need of adding rows.
    pub fn insert(object: Object) -> Self {
        Self::Hold(object, Privileges::INSERT)
    }

    /// Returns the need of changing a view.
    pub fn own_view(view: &View) -> Self {
        Self::Own(view.database, Securable::Relation(view.id))
    }

    /// Returns the need of renaming or dropping a database, or of dropping any object in it.
    pub fn own_schema(id: DatabaseId) -> Self {
        Self::Own(id, Securable::Schema(id))
    }

    /// Returns the grant that it takes outside of PostgreSQL mode.
    fn level(self) -> Option<(Object, Level)> {
        Some(match self {
            Self::Administer | Self::Govern | Self::Extend | Self::See | Self::Use(..) => {
                return None;
            }
            Self::Filtered(object, wanted) | Self::Columns(object, wanted) => {
                return Self::Hold(object, wanted).level();
            }
            Self::Create(id) | Self::Own(id, _) => (Object::database(id), Level::All),
            Self::Define(object)
            | Self::Hold(object, Privileges::REFERENCES | Privileges::TRIGGER) => {
                (object, Level::All)
            }
            Self::Read(object) | Self::Hold(object, Privileges::SELECT) => (object, Level::Read),
            Self::Write(object) | Self::Hold(object, _) => (object, Level::Write),
        })
    }
}

/// A database, or a table of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Object {
    pub database: DatabaseId,
    pub table: Option<TableId>,
}

impl Object {
    pub fn database(database: DatabaseId) -> Self {
        Self { database, table: None }
    }

    pub fn table(database: DatabaseId, table: TableId) -> Self {
        Self { database, table: Some(table) }
    }
}

/// Refuses what the identity may not do. The catalog is the newest, so that a change reaches open
/// sessions with their next statement.
pub fn check(catalog: &Catalog, who: Identity, need: Need) -> Result<()> {
    let Some(user) = catalog.user_by_id(who.user) else {
        return Err(Error::new("28000", "the user of this session was dropped"));
    };
    check_password_of(user, who)?;
    let hidden = catalog.tenant_by_id(who.tenant).is_some_and(|tenant| tenant.drop_at.is_some());
    if hidden && need != Need::Administer {
        return Err(Error::new("3D000", "the tenant of this session was dropped"));
    }
    if let Some((Object { table: Some(id), .. }, Level::Write)) = need.level()
        && let Some(view) = catalog.snapshot(id)
    {
        let message = format!("cannot change materialized view \"{}\"", view.name);
        return Err(Error::new(model::sqlstate::WRONG_OBJECT_TYPE, message)
            .hint("change its tables, and run REFRESH MATERIALIZED VIEW"));
    }
    let Standing { is_admin, role } = standing(catalog, user, who);
    if is_admin {
        if need == Need::Administer
            && (who.is_confined || (who.is_view && catalog.instance(who.tenant).is_some()))
        {
            return Err(denied(catalog, need)
                .hint("log in as an administrator, and do it outside of routines and views"));
        }
        return Ok(());
    }
    if let Some(instance) = catalog.instance(who.tenant).filter(|one| one.has(user))
        && need != Need::Administer
    {
        return postgres::Actor::of(instance, who.user).check(who, need);
    }
    let is_temporary =
        need.level().is_some_and(|(object, _)| object.database == DatabaseId::TEMPORARY);
    let need = if is_temporary { Need::See } else { need };
    let role = catalog
        .tenant_by_id(who.tenant)
        .filter(|tenant| tenant.drop_at.is_none())
        .zip(role.as_deref());
    let allowed = match (role, need) {
        (_, Need::Administer) | (None, _) => false,
        (Some((_, Role::Owner)), _) | (Some(_), Need::See | Need::Use(..)) => true,
        (Some((_, Role::Member)), _) => false,
        (Some((tenant, Role::Custom(name))), need) => {
            tenant.roles.get(name).is_some_and(|role| role_may(catalog, role, need))
        }
    };
    if allowed { Ok(()) } else { Err(denied(catalog, need)) }
}

/// Refuses a client that must change its password first. [`check`] does this for every need.
pub fn check_password(catalog: &Catalog, who: Identity) -> Result<()> {
    catalog.user_by_id(who.user).map_or(Ok(()), |user| check_password_of(user, who))
}

fn check_password_of(user: &User, who: Identity) -> Result<()> {
    if who.is_client && user.must_change_password {
        return Err(Error::new("28P01", "the password must be changed first")
            .hint(format!("ALTER USER {} PASSWORD '…'", user.name)));
    }
    Ok(())
}

/// Returns whether a user's role had a grant on a table when that was dropped.
pub fn was_granted(catalog: &Catalog, who: Identity, table: TableId) -> bool {
    let role = catalog.user_by_id(who.user).and_then(|user| standing(catalog, user, who).role);
    let Some(Role::Custom(name)) = role.as_deref() else { return false };
    let role = catalog.tenant_by_id(who.tenant).and_then(|tenant| tenant.roles.get(name));
    role.is_some_and(|role| role.dropped_tables.contains(&table))
}

fn role_may(catalog: &Catalog, role: &CustomRole, need: Need) -> bool {
    role.inherits == SystemRole::Owner
        || need.level().is_some_and(|(object, level)| {
            // What is granted on a database covers its retention policies.
            let parent = catalog
                .database_by_id(object.database)
                .and_then(|one| catalog.parent_database(one));
            let on_parent = || granted(role, Object::database(parent?.id));
            granted(role, object) >= Some(level) || on_parent() >= Some(level)
        })
}

/// Returns the most that was granted on an object, or on the database it is in.
pub fn granted(role: &CustomRole, object: Object) -> Option<Level> {
    let covers = |granted: GrantObject| match granted {
        GrantObject::Database(database) => database == object.database,
        GrantObject::Table(table) => Some(table) == object.table,
    };
    let grants = role.grants.iter().filter(|grant| covers(grant.object));
    grants.map(|grant| grant.level).max()
}

/// Returns the owner of a view, if the view itself was granted to who asks. A grant on its database does not count:
/// the view may read other databases.
pub fn owner_reading_for(catalog: &Catalog, who: Identity, view: &View) -> Option<UserId> {
    let tenant = catalog.tenant_by_id(who.tenant)?;
    let role = standing(catalog, catalog.user_by_id(who.user)?, who).role?;
    let Role::Custom(role) = role.as_ref() else { return None };
    let is_granted = is_granted_itself(tenant.roles.get(role)?, view.id);
    view.owner.filter(|owner| is_granted && catalog.user_by_id(*owner).is_some())
}

/// Returns whether the owner of a view was dropped, so that a grant on it lends no privileges.
pub fn has_lost_owner(catalog: &Catalog, view: &View) -> bool {
    view.owner.is_some_and(|owner| catalog.user_by_id(owner).is_none())
}

/// Returns whether a role has a grant on a relation, apart from those on its database.
pub fn is_granted_itself(role: &CustomRole, relation: TableId) -> bool {
    role.grants.iter().any(|grant| grant.object == GrantObject::Table(relation))
}

fn denied(catalog: &Catalog, need: Need) -> Error {
    let name = |object: Object| match object.table.and_then(|id| catalog.table_by_id(id)) {
        Some(table) => format!("table \"{}\"", table.name),
        None => match catalog.database_by_id(object.database) {
            Some(database) => format!("database \"{}\"", database.name),
            None => "this object".to_owned(),
        },
    };
    let error = |what: &str| {
        Error::new(model::sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied {what}"))
    };
    match (need, need.level()) {
        (_, Some((object, level))) => error(&format!("for {}", name(object)))
            .hint(format!("this takes {} on it", level.sql())),
        (Need::Administer, _) => error("to administer users, tenants and nodes"),
        (Need::Govern | Need::Extend, _) => error("to change this tenant"),
        _ => error("to see this tenant"),
    }
}

/// Refuses a user who may not use replication slots.
pub fn check_replicates(catalog: &Catalog, who: Identity) -> Result<()> {
    check(catalog, who, Need::See)?;
    if catalog.user_by_id(who.user).is_some_and(|user| user.admin || user.replication)
        || assumed_role::acts_as_superuser(catalog, who)
    {
        return Ok(());
    }
    let error = Error::new(
        model::sqlstate::INSUFFICIENT_PRIVILEGE,
        "permission denied to use replication slots",
    );
    Err(error.hint("an administrator allows it by ALTER USER name REPLICATION"))
}

/// Refuses a command that makes the role of an instance a member of another tenant, unless an
/// administrator sends it. The instance could no longer alter or drop that role.
pub fn check_new_member(catalog: &Catalog, who: Identity, command: &meta::Command) -> Result<()> {
    if let meta::Command::AlterTenant { tenant, change: meta::TenantChange::AddMember(id, _) } =
        command
        && catalog.tenant_by_id(*tenant).is_some_and(|tenant| !tenant.members.contains_key(id))
        && let Some(user) = catalog.user_by_id(*id)
        && postgres::instance_of_role(catalog, user).is_some()
        && check(catalog, who, Need::Administer).is_err()
    {
        return Err(postgres::denied(format_args!(
            "to add \"{}\", which is a role of another tenant",
            user.name
        ))
        .hint("choose another user, or ask an administrator for ALTER TENANT … ADD USER"));
    }
    Ok(())
}

/// Returns whether a user may enter a tenant at all.
pub fn may_enter(catalog: &Catalog, user: &User, tenant: &Tenant) -> bool {
    match catalog.instance(tenant.id) {
        Some(instance) => instance.has(user),
        None => user.admin || tenant.members.contains_key(&user.id),
    }
}

/// Refuses who has none of some privileges on a sequence. Outside of PostgreSQL mode, that of a
/// column has the privileges of its table.
pub fn check_sequence(
    catalog: &Catalog,
    who: Identity,
    sequence: &TableSchema,
    any_of: Privileges,
) -> Result<()> {
    if catalog.instance(who.tenant).is_some() {
        if !who.is_view {
            check(
                catalog,
                who,
                Need::Use(Securable::Schema(sequence.database), Privileges::USAGE),
            )?;
        }
        return check(catalog, who, Need::Use(Securable::Relation(sequence.id), any_of));
    }
    let object =
        Object::table(sequence.database, catalog.owned_with(sequence.id).unwrap_or(sequence.id));
    check(
        catalog,
        who,
        if any_of.contains(Privileges::SELECT) { Need::Read(object) } else { Need::Write(object) },
    )
}

/// Returns whether a user may see the session of another, with its statements.
pub fn may_watch(catalog: &Catalog, who: Identity, other: Identity) -> bool {
    match catalog.instance(who.tenant) {
        Some(instance) => {
            postgres::Actor::of(instance, who.user).reaches(other, PredefinedRole::ReadAllStats)
        }
        None => {
            other.tenant == who.tenant
                && (other.user == who.user || check(catalog, who, Need::Govern).is_ok())
        }
    }
}

/// Returns whether a user may end the session of another. Only administrators may end those of administrators.
pub(crate) fn may_signal(catalog: &Catalog, who: Identity, other: Identity) -> bool {
    if catalog.user_by_id(other.user).is_some_and(|user| user.admin) {
        let is_beside = catalog.quota_id(other.tenant) == catalog.quota_id(who.tenant);
        let who = Identity { is_confined: who.is_confined && !is_beside, ..who };
        return check(catalog, who, Need::Administer).is_ok();
    }
    match catalog.instance(who.tenant) {
        Some(instance) => {
            let actor = postgres::Actor::of(instance, who.user);
            actor.reaches(other, PredefinedRole::SignalBackend)
                && (actor.is_superuser || !instance.is_superuser(other.user))
        }
        None => may_watch(catalog, who, other),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use sql::parser::parse;
    use sql::statement::Statement;
    use sql::statement::definition::Definition;

    /// Names each kind of statement: a new one does not compile without its name.
    fn kind(statement: &Statement) -> &'static str {
        match statement {
            Statement::Query(_) => "query",
            Statement::Insert(_) => "insert",
            Statement::Delete(_) => "delete",
            Statement::Update(_) => "update",
            Statement::Compound(_) => "compound",
            Statement::Truncate(_) => "truncate",
            Statement::Backup(statement) => statement.action.tag(),
            Statement::Compact(_) => "compact",
            Statement::Lock(_) => "lock",
            Statement::Maintain(tag, _) => tag,
            Statement::Kill(..) => "kill",
            Statement::CreateTemporary(_) => "create temp table",
            Statement::CreateTableAs(_) => "create table as",
            Statement::Timescale(_) => "timescaledb",
            Statement::Routine(_) => "routine",
            Statement::Nodes(_) => "nodes",
            Statement::Copy(_) => "copy",
            Statement::CopyInto(_) => "copy into",
            Statement::Definition(definition) => defined(definition),
            Statement::Show(_) => "show",
            Statement::Set(..) | Statement::Use(_) => "set",
            Statement::SetLocal(..) => "set local",
            Statement::ResetAll => "reset",
            Statement::Begin(..) => "begin",
            Statement::SetTransaction(_)
            | Statement::SetTransactionDefaults(_)
            | Statement::SetConstraints { .. } => "set transaction",
            Statement::Commit | Statement::Chain(_) | Statement::PrepareTransaction => "commit",
            Statement::Rollback => "rollback",
            Statement::Savepoint(_) => "savepoint",
            Statement::Prepare(..) => "prepare",
            Statement::Execute(..) | Statement::Explain(_) => "execute",
            Statement::TrySource(_) => "try source",
            Statement::Deallocate(_) => "deallocate",
            Statement::Declare(..) => "declare",
            Statement::Fetch(..) => "fetch",
            Statement::Move(..) => "move",
            Statement::Close(_) => "close",
            Statement::DiscardAll => "discard all",
            Statement::Channel(_) => "notify",
            Statement::Discard(_) => "discard",
        }
    }

    fn defined(definition: &Definition) -> &'static str {
        match definition {
            Definition::CreateTenant { .. } => "create tenant",
            Definition::AlterTenant { .. } => "alter tenant",
            Definition::DropTenant { .. } => "drop tenant",
            Definition::RecoverTenant { .. } => "recover tenant",
            Definition::CreateRule(_) => "create rule",
            Definition::DropRule { .. } => "drop rule",
            Definition::Source(source) => source.tag(),
            Definition::ApplyRejects(_) => "apply rejects",
            Definition::Feed(feed) => feed.tag(),
            Definition::CreateAlert(_) => "create alert",
            Definition::DropAlert { .. } => "drop alert",
            Definition::DropSchedule { .. } => "drop schedule",
            Definition::CreateUser { .. } => "create user",
            Definition::AlterUser { .. } => "alter user",
            Definition::DropUser { .. } => "drop user",
            Definition::CreateToken(_) => "create token",
            Definition::DropToken { .. } => "drop token",
            Definition::CreateRole { .. } => "create role",
            Definition::DropRole { .. } => "drop role",
            Definition::Grant(_) => "grant",
            Definition::Membership(_) => "membership",
            Definition::Postgres(_) => "of PostgreSQL mode",
            Definition::CreateDatabase { .. } => "create database",
            Definition::AlterDatabase { .. } => "alter database",
            Definition::DropDatabase { .. } => "drop database",
            Definition::RecoverDatabase { .. } => "recover database",
            Definition::CreateExternal(_) => "create external table",
            Definition::CreateView { .. } => "create view",
            Definition::DropView { .. } => "drop view",
            Definition::Materialized(view) => view.tag(),
            Definition::CreateTable { .. } | Definition::CreateTableLike { .. } => "create table",
            Definition::AlterTable { .. } | Definition::Owner { .. } => "alter table",
            Definition::RenameDatabase { tag, .. } => tag,
            Definition::SetSchema(_) => "set schema",
            Definition::Enum { action, .. } => action.tag(),
            Definition::Comment { .. } => "comment",
            Definition::DropTable { .. } => "drop table",
            Definition::Ordinary(ddl) => ddl.tag(),
        }
    }

    /// As many as the two functions above name.
    const KINDS: usize = 94;

    #[test]
    fn every_kind_of_statement_has_a_row_in_the_table_of_privileges() {
        let table = include_str!("../../../../tests/data/access.txt");
        let mut found = BTreeSet::new();
        for row in table.lines().filter(|line| !line.starts_with('#')) {
            let (outcomes, sql) = row.split_once('\t').unwrap();
            assert_eq!(outcomes.len(), 7, "{row}");
            let statements = parse(&sql.replace("{u}", "x")).unwrap();
            found.extend(statements.iter().map(kind));
        }
        assert_eq!(found.len(), KINDS, "{found:?}");
    }
}
