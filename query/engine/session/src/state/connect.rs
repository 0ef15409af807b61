//! Who connects: the tenant and the database that a name means, and a session there.

use std::sync::Arc;

use meta::{Catalog, Instance, PUBLIC_ROLE, Tenant, User};
use model::DatabaseId;
use runtime::access::postgres::Actor;
use values::error::{Error, Result};

use crate::state::notice::Notice;
use crate::state::{Entry, Session};
use runtime::access::{Identity, Need, may_enter};
use runtime::database::QueryRuntime;

/// The tenant and the database that everyone starts with.
const DEFAULT_TENANT: &str = "cnosdb";
const DEFAULT_DATABASE: &str = "public";
/// Where `createdb` and the scripts of `pg_dumpall` connect.
const MAINTENANCE_DATABASES: [&str; 2] = [meta::POSTGRES, "template1"];

/// A tenant, the name that it was entered by, and the database that was named within it.
type Place<'a> = (&'a Tenant, String, Option<String>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Opener {
    Client,
    Request,
    Server,
}

impl Session {
    /// Opens a session for a user who has proved to be that user. `name` is what the client calls the
    /// database, `tenant` what it chose besides.
    ///
    /// # Errors
    /// 3D000 where the name resolves to nothing the user may enter.
    pub fn connect(
        shared: &Arc<QueryRuntime>,
        user: &str,
        name: &str,
        tenant: Option<&str>,
    ) -> Result<Self> {
        Self::open(shared, user_named(shared, user)?.as_ref(), name, tenant, Opener::Client)
    }

    /// Does the same for a request, whose default database is `public` even if one has its user's name.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub fn of_request(shared: &Arc<QueryRuntime>, user: &str, tenant: &str) -> Result<Self> {
        Self::open(shared, user_named(shared, user)?.as_ref(), tenant, None, Opener::Request)
    }

    /// Opens a session in which the server works with the privileges of the owner of an object.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub fn of_owner(
        shared: &Arc<QueryRuntime>,
        owner: &User,
        tenant: &Tenant,
        database: &str,
    ) -> Result<Self> {
        Self::open(shared, owner, database, Some(&tenant.name), Opener::Server)
    }

    /// Opens a session for the server's own work in a database, with the default zone and styles.
    ///
    /// # Errors
    /// The database was dropped.
    pub fn of_administrator(shared: &Arc<QueryRuntime>, database: DatabaseId) -> Result<Arc<Self>> {
        let catalog = shared.catalog();
        let open = || {
            let database = catalog.database_by_id(database)?;
            let (user, tenant) =
                (catalog.users().find(|user| user.admin)?, catalog.tenant_by_id(database.tenant)?);
            Some(Self::of_owner(shared, user, tenant, &database.name))
        };
        let session = open().ok_or_else(|| Error::internal("the database was dropped"))??;
        session.set("statement_timeout", Some("0"))?;
        Ok(Arc::new(session))
    }

    fn open(
        shared: &Arc<QueryRuntime>,
        user: &User,
        name: &str,
        tenant: Option<&str>,
        opener: Opener,
    ) -> Result<Self> {
        let catalog = shared.catalog();
        let Some(user) = catalog.user_by_id(user.id) else {
            return Err(Error::new("28000", format!("role \"{}\" does not exist", user.name)));
        };
        if user.no_login && opener != Opener::Server {
            return Err(Error::new(
                "28000",
                format!("role \"{}\" is not permitted to log in", user.name),
            ));
        }
        let names_tenant = tenant.is_some() || name.contains('.');
        let found = match tenant {
            Some(tenant) => enter(&catalog, user, tenant).map(|found| {
                let named = catalog.database(found.id, name).map(|database| database.name.clone());
                (found, tenant.to_owned(), named)
            }),
            None => resolve(&catalog, user, name),
        };
        let is_stand_in = found.is_none() && tenant.is_none();
        let found = if is_stand_in { stand_in(&catalog, user, name) } else { found };
        let Some((tenant, entered_as, database)) = found else {
            return Err(Error::new("3D000", format!("database \"{name}\" does not exist")));
        };
        let identity =
            Identity { is_client: opener != Opener::Server, ..Identity::of(user.id, tenant.id) };
        let mistaken = database
            .clone()
            .filter(|own| opener == Opener::Client && !names_tenant && own != DEFAULT_DATABASE);
        let database =
            database.or_else(|| (opener == Opener::Request).then(|| DEFAULT_DATABASE.to_owned()));
        let entry =
            Entry { identity, user: user.name.clone(), tenant: entered_as, is_stand_in, database };
        let session = Self::new(Arc::clone(shared), entry)?;
        *session.mistaken_database.lock() = mistaken;
        if name != session.tenant {
            session.system.alias.get_or_init(|| name.to_owned());
        }
        if let Some(instance) = catalog.instance(tenant.id).filter(|_| opener != Opener::Server) {
            Actor::of(instance, user.id).check_connects()?;
            session.take_stored_settings(instance);
        }
        Ok(session)
    }

    /// Applies the settings of the database, then those of the role, then those of the role in the database.
    pub fn take_stored_settings(&self, instance: Instance<'_>) {
        let (user, stored) = (self.identity.user, &instance.mode.settings);
        let all = [
            stored.get(&PUBLIC_ROLE),
            instance.roles.get(&user).map(|role| &role.settings),
            stored.get(&user),
        ];
        let names_schema = self.settings.lock().first_database() != DEFAULT_DATABASE;
        for (name, value) in all
            .into_iter()
            .flatten()
            .flatten()
            .filter(|(name, _)| !(names_schema && *name == "search_path"))
        {
            let outcome = self.settings.lock().set_stored(name, value);
            if let Err(error) = outcome {
                self.notice(Notice::warning(error.sqlstate, error.message));
            }
        }
    }

    /// Notes that the client knows how to choose a database within its tenant.
    pub fn note_use(&self) {
        *self.mistaken_database.lock() = None;
    }

    /// Refuses a new object in a place that the client takes for another.
    pub(super) fn check_place_is_meant(&self, need: Need) -> Result<()> {
        if !matches!(need, Need::Create(_) | Need::Extend) {
            return Ok(());
        }
        if self.is_stand_in {
            return Err(Error::unsupported(format!("a new object in \"{}\"", self.tenant))
                .hint("connect to the database that needs it"));
        }
        let Some(named) = self.mistaken_database.lock().clone() else { return Ok(()) };
        let public =
            self.catalog().database(self.identity.tenant, DEFAULT_DATABASE).map(|it| it.id);
        if public.map(Need::Create) != Some(need) {
            return Ok(());
        }
        let message =
            format!("\"public\" is not part of database \"{named}\": its tenant shares it");
        Err(Error::new(model::sqlstate::INVALID_SCHEMA_NAME, message).hint(
            "for a database with its own schemas, use createdb; to create the object in the shared \
             one, run USE public",
        ))
    }
}

/// Lets PostgreSQL's tools reach the first database of the user's instance by a name that they expect.
/// It guesses none among several: a dump would create its databases for another customer.
fn stand_in<'a>(catalog: &'a Catalog, user: &User, name: &str) -> Option<Place<'a>> {
    if !MAINTENANCE_DATABASES.contains(&name) {
        return None;
    }
    let firsts = catalog
        .tenants_of(user)
        .filter(|one| one.has_separate_databases() && one.first() == one.id);
    let (own, mut others): (Vec<_>, Vec<_>) = firsts
        .filter(|one| one.drop_at.is_none() && may_enter(catalog, user, one))
        .partition(|one| {
            one.postgres.as_ref().is_some_and(|mode| {
                user.id != meta::FIRST_USER_ID && mode.roles.contains_key(&user.id)
            })
        });
    if others.len() > 1 {
        others.retain(|one| !catalog.is_unused_postgres(one));
    }
    let ((&[first], _) | ([], &[first])) = (own.as_slice(), others.as_slice()) else { return None };
    Some((first, name.to_owned(), None))
}

fn user_named(shared: &QueryRuntime, name: &str) -> Result<Arc<User>> {
    let found = shared.catalog().user(name).cloned();
    found.ok_or_else(|| Error::new("28000", format!("role \"{name}\" does not exist")))
}

fn enter<'a>(catalog: &'a Catalog, user: &User, name: &str) -> Option<&'a Tenant> {
    catalog.tenant(name).map(AsRef::as_ref).filter(|tenant| may_enter(catalog, user, tenant))
}

/// Resolves the name of a connection, in the order of docs/load/clients.md: a tenant;
/// `tenant.database`; a database of the default tenant; `postgres` or the user's own name.
fn resolve<'a>(catalog: &'a Catalog, user: &User, name: &str) -> Option<Place<'a>> {
    if let Some(tenant) = enter(catalog, user, name) {
        return Some((tenant, name.to_owned(), None));
    }
    if let Some((tenant, database)) = name.split_once('.')
        && let Some(found) = enter(catalog, user, tenant)
    {
        // The database need not be there yet: its first use will say so.
        return Some((found, tenant.to_owned(), Some(database.to_owned())));
    }
    let tenant = enter(catalog, user, DEFAULT_TENANT)?;
    if catalog.database(tenant.id, name).is_some() {
        return Some((tenant, DEFAULT_TENANT.to_owned(), Some(name.to_owned())));
    }
    (name == "postgres" || name == user.name).then(|| (tenant, name.to_owned(), None))
}
