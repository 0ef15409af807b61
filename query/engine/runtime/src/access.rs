//! Who may do what: the only place that decides. Front ends and statements ask, none compares roles.
//!
//! An administrator may do everything. All others have the roles, owners and grants of [`postgres`].

pub mod api_token;
pub mod client_certificate;
pub mod jwt;
pub(crate) mod login_delay;
pub mod oidc;
pub mod postgres;
pub mod profile;
pub mod public_key;
pub mod row_security;
pub mod scram;

use meta::{Catalog, PredefinedRole, Privileges, Securable, Tenant, User, View};
use model::{DatabaseId, TableId, TableSchema, TenantId, UserId};
use values::error::{Error, Result};

use crate::access::postgres::{Actor, denied};

/// Who asks, and in which tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    pub user: UserId,
    pub tenant: TenantId,
    /// Whether the user has logged in. If not, a view or a schedule only uses its privileges.
    pub is_client: bool,
    /// Whether a view reads with it. That takes no USAGE on schemas.
    pub is_view: bool,
    /// Whether it runs a routine or has borrowed its user. Then an administrator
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

/// A required privilege.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// To change users, tenants and nodes.
    Administer,
    /// To change the tenant, and to use its files.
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
    /// To have any of some privileges on an object, such as EXECUTE.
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

    /// Returns the table whose rows it changes.
    fn written_table(self) -> Option<TableId> {
        match self {
            Self::Write(object) => object.table,
            Self::Hold(object, wanted)
            | Self::Filtered(object, wanted)
            | Self::Columns(object, wanted) => {
                object.table.filter(|_| wanted.intersects(Privileges::WRITE | Privileges::TRUNCATE))
            }
            _ => None,
        }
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
    if let Some(view) = need.written_table().and_then(|id| catalog.snapshot(id)) {
        let message = format!("cannot change materialized view \"{}\"", view.name);
        return Err(Error::new(model::sqlstate::WRONG_OBJECT_TYPE, message)
            .hint("change its tables, and run REFRESH MATERIALIZED VIEW"));
    }
    if need == Need::Administer {
        let refusal = || denied("to administer users, tenants and nodes");
        return match user.admin {
            true if who.is_confined || who.is_view => Err(refusal()
                .hint("log in as an administrator, and do it outside of routines and views")),
            true => Ok(()),
            false => Err(refusal()),
        };
    }
    if user.admin {
        return Ok(());
    }
    let instance = catalog.instance(who.tenant).filter(|one| one.has(user));
    Actor::of(instance.ok_or_else(|| denied("to see this tenant"))?, who.user).check(who, need)
}

/// Returns whether a session is an administrator, or a superuser of its instance, in its present role.
pub fn acts_as_superuser(catalog: &Catalog, who: Identity) -> bool {
    catalog.instance(who.tenant).is_some_and(|instance| instance.is_superuser(who.user))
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

/// Refuses a user who may not use replication slots.
pub fn check_replicates(catalog: &Catalog, who: Identity) -> Result<()> {
    check(catalog, who, Need::See)?;
    if catalog.user_by_id(who.user).is_some_and(|user| user.admin || user.replication)
        || acts_as_superuser(catalog, who)
    {
        return Ok(());
    }
    let error = Error::new(
        model::sqlstate::INSUFFICIENT_PRIVILEGE,
        "permission denied to use replication slots",
    );
    Err(error.hint("an administrator allows it by ALTER USER name REPLICATION"))
}

/// Returns whether a user may enter a tenant at all.
pub fn may_enter(catalog: &Catalog, user: &User, tenant: &Tenant) -> bool {
    catalog.instance(tenant.id).is_some_and(|instance| instance.has(user))
}

/// Refuses who has none of some privileges on a sequence.
pub fn check_sequence(
    catalog: &Catalog,
    who: Identity,
    sequence: &TableSchema,
    any_of: Privileges,
) -> Result<()> {
    if !who.is_view {
        check(catalog, who, Need::Use(Securable::Schema(sequence.database), Privileges::USAGE))?;
    }
    check(catalog, who, Need::Use(Securable::Relation(sequence.id), any_of))
}

/// Returns whether a user may see the session of another, with its statements.
pub fn may_watch(catalog: &Catalog, who: Identity, other: Identity) -> bool {
    Actor::acting(catalog, who).is_some_and(|it| it.reaches(other, PredefinedRole::ReadAllStats))
}

/// Returns whether a user may end the session of another. Only administrators may end those of administrators.
pub(crate) fn may_signal(catalog: &Catalog, who: Identity, other: Identity) -> bool {
    if catalog.user_by_id(other.user).is_some_and(|user| user.admin) {
        let is_beside = catalog.quota_id(other.tenant) == catalog.quota_id(who.tenant);
        let who = Identity { is_confined: who.is_confined && !is_beside, ..who };
        return check(catalog, who, Need::Administer).is_ok();
    }
    Actor::acting(catalog, who).is_some_and(|actor| {
        actor.reaches(other, PredefinedRole::SignalBackend)
            && (actor.is_superuser || !actor.instance.is_superuser(other.user))
    })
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
            Definition::CreateToken(_) => "create token",
            Definition::DropToken { .. } => "drop token",
            Definition::Postgres(_) => "roles and privileges",
            Definition::Database(readings) => defined(readings.meant(false).unwrap()),
            Definition::CreateDatabase { .. } => "create database",
            Definition::AlterDatabase { .. } => "alter database",
            Definition::DropDatabase { .. } => "drop database",
            Definition::RecoverDatabase { .. } => "recover database",
            Definition::CreateExternal(_) => "create external table",
            Definition::CreateView { .. } => "create view",
            Definition::DropView { .. } => "drop view",
            Definition::Materialized(view) => view.tag(),
            Definition::CreateTable { .. } | Definition::CreateTableLike { .. } => "create table",
            Definition::AlterTable { .. } => "alter table",
            Definition::RenameDatabase { tag, .. } => tag,
            Definition::SetSchema(_) => "set schema",
            Definition::Enum { action, .. } => action.tag(),
            Definition::Comment { .. } => "comment",
            Definition::DropTable { .. } => "drop table",
            Definition::Ordinary(ddl) => ddl.tag(),
        }
    }

    /// As many as the two functions above name.
    const KINDS: usize = 87;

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
