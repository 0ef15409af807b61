//! The part of the catalog that a backup holds: one database, or everything but the nodes.
//! An excerpt that is read from a store is checked before anything relies on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::ordinary::{ColumnDefault, Relation};
use model::{DatabaseId, NodeId, TableId, UserId};
use serde::{Deserialize, Serialize};

use crate::catalog::{
    Acl, Bucket, Catalog, Database, GrantObject, PlacementPolicy, Schedule, Securable, Table,
    Tenant, User, View, VnodePlace, VnodeState,
};
use crate::error::{Error, Result};
use crate::placement::choose;

/// Rows of a catalog, under the ids that they had there.
// FORMAT: docs/formats/backup.md, v1
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Excerpt {
    /// Empty in the excerpt of a database.
    pub users: Vec<User>,
    /// Empty in the excerpt of a database.
    pub tenants: Vec<Tenant>,
    /// Placement policies.
    pub policies: Vec<PlacementPolicy>,
    /// A database comes with its retention policies.
    pub databases: Vec<Database>,
    /// Tables of all kinds, and sequences.
    pub tables: Vec<Table>,
    /// Views and external tables.
    pub views: Vec<View>,
    /// Buckets, with their replica sets.
    pub buckets: Vec<Bucket>,
    /// Schedules.
    pub schedules: Vec<Schedule>,
    /// The owners and grants.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub acls: Vec<(Securable, Acl)>,
    /// The names of the roles in these, and of the owners of schedules.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub role_names: BTreeMap<UserId, String>,
    /// The highest id of a table that was handed out.
    pub last_table: u32,
    /// No id of an ordinary table's row begins with a higher number.
    pub last_row_session: u64,
}

fn cloned<'a, T: Clone + 'a>(rows: impl Iterator<Item = &'a Arc<T>>) -> Vec<T> {
    rows.map(|row| T::clone(row)).collect()
}

impl Catalog {
    /// Returns everything but the nodes.
    pub fn excerpt(&self) -> Excerpt {
        let mut all = self.excerpt_of(cloned(self.all_databases()));
        all.acls.extend(self.stored_acls(self.tenants().map(|one| Securable::Database(one.id))));
        Excerpt {
            users: cloned(self.users_and_roles()),
            tenants: cloned(self.tenants()),
            policies: cloned(self.policies()),
            schedules: cloned(self.schedules().filter(|one| !one.is_local())),
            ..all
        }
    }

    /// Returns a database with all that it holds.
    pub fn database_excerpt(&self, database: &Database) -> Excerpt {
        let policies = self.policy_databases(database).filter(|one| one.drop_at.is_none());
        self.excerpt_of([vec![database.clone()], cloned(policies)].concat())
    }

    /// Returns all databases of a tenant, without the tenant itself.
    pub fn tenant_excerpt(&self, tenant: model::TenantId) -> Excerpt {
        self.excerpt_of(cloned(
            self.all_databases().filter(|one| one.tenant == tenant && one.drop_at.is_none()),
        ))
    }

    /// Returns the number that the ids of new rows of ordinary tables begin with in a session. A restore raises it above
    /// those of all restored rows.
    pub fn row_session(&self, session: u64) -> u64 {
        self.counters.row_sessions_skipped.saturating_add(session)
    }

    fn stored_acls(&self, objects: impl Iterator<Item = Securable>) -> Vec<(Securable, Acl)> {
        objects.filter_map(|object| Some((object, Acl::clone(self.acls.get(&object)?)))).collect()
    }

    fn excerpt_of(&self, databases: Vec<Database>) -> Excerpt {
        let ids = || databases.iter().map(|database| database.id);
        let is_used = |policy: &&Arc<PlacementPolicy>| {
            databases.iter().any(|database| database.options.placement == Some(policy.id))
        };
        let is_own = |schedule: &&Arc<Schedule>| {
            !schedule.is_local()
                && schedule.definition.database.is_some_and(|of| ids().any(|id| id == of))
        };
        let buckets: Vec<_> = ids().flat_map(|id| self.database_buckets(id)).collect();
        let acls = self.stored_acls(databases.iter().flat_map(|one| self.securables(one)));
        let schedules: Vec<Schedule> = cloned(self.schedules().filter(is_own));
        let roles = acls.iter().flat_map(|(_, acl)| acl.roles());
        let roles = roles.chain(schedules.iter().map(|one| one.definition.owner));
        Excerpt {
            policies: cloned(self.policies().filter(is_used)),
            role_names: roles.filter_map(|id| Some((id, self.role_name(id)?.to_owned()))).collect(),
            acls,
            tables: cloned(ids().flat_map(|id| self.relations(id))),
            views: cloned(ids().flat_map(|id| self.views_and_snapshots(id))),
            buckets: cloned(buckets.iter()),
            schedules,
            last_table: self.counters.table,
            last_row_session: self.row_session(self.counters.session),
            databases,
            ..Excerpt::default()
        }
    }
}

impl Excerpt {
    /// Keeps one database with its retention policies, and nothing that belongs to no database.
    pub fn keep_database(&mut self, database: &Database) {
        let prefix = database.policy_database_name("");
        self.databases.retain(|one| {
            one.id == database.id
                || (one.tenant == database.tenant
                    && one.drop_at == database.drop_at
                    && one.name.starts_with(&prefix))
        });
        let kept: BTreeSet<DatabaseId> = self.databases.iter().map(|one| one.id).collect();
        self.tables.retain(|table| kept.contains(&table.database));
        self.views.retain(|view| kept.contains(&view.database));
        self.buckets.retain(|bucket| kept.contains(&bucket.database));
        self.schedules.retain(|one| one.definition.database.is_some_and(|id| kept.contains(&id)));
        (self.users, self.tenants) = (Vec::new(), Vec::new());
    }

    /// Drops the foreign keys whose parents are in a database that it lacks, and returns their names.
    pub fn drop_outer_references(&mut self) -> Vec<String> {
        let own: BTreeSet<TableId> = self.tables.iter().map(|table| table.id).collect();
        let tables =
            self.tables.iter_mut().filter_map(|one| one.relation.as_mut()?.definition_mut());
        let keys = tables
            .flat_map(|one| one.foreign_keys.extract_if(.., |key| !own.contains(&key.parent)));
        keys.map(|key| key.name).collect()
    }

    /// Returns the ids of its tables, sequences, views, indexes and constraints.
    pub fn table_ids(&self) -> Vec<TableId> {
        let mut ids: Vec<TableId> = self.views.iter().map(|view| view.id).collect();
        for table in &self.tables {
            ids.push(table.id);
            ids.extend(table.checks().iter().map(|check| check.id));
            if let Some(defined) = table.definition().or(table.declared()) {
                ids.extend(defined.indexes.iter().map(|index| index.id));
                ids.extend(defined.foreign_keys.iter().map(|key| key.id));
            }
        }
        let types = self.databases.iter().flat_map(|one| &one.enums).flat_map(|one| &one.body);
        ids.extend(types.flat_map(|body| &body.table.checks).map(|check| check.id));
        let former = self.databases.iter().flat_map(|one| one.expired.former_tables());
        ids.extend(former.map(|table| table.id));
        ids.extend(self.schedules.iter().filter_map(|one| Some(one.job.as_ref()?.id)));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Replaces each of [`Self::table_ids`], wherever it is named. The new id of a table is its
    /// object id too, because its original may still exist.
    ///
    /// # Errors
    /// `Corrupt` if a definition names an object that the excerpt lacks.
    pub fn renumber(&mut self, ids: &BTreeMap<TableId, TableId>) -> Result<()> {
        let renumber = |id: &mut TableId| {
            let missing = || Error::Corrupt(format!("relation {id} is named but not defined"));
            *id = *ids.get(id).ok_or_else(missing)?;
            Ok(())
        };
        for table in &mut self.tables {
            if let Some(own) = table.relation.as_deref_mut().and_then(Relation::definition_mut) {
                // Without all its partitions, it becomes a plain table with all rows.
                own.partitioning
                    .take_if(|all| all.partitions.iter().any(|one| !ids.contains_key(&one.table)));
            }
            let placed_as = table.placed_as.unwrap_or(table.id);
            renumber(&mut table.id)?;
            table.first_id = None;
            table.placed_as = Some(placed_as).filter(|id| table.is_series() && *id != table.id);
            let named = table.relation.as_deref_mut().map(ids_named_by);
            let checks = table.rules.checks.iter_mut().map(|check| &mut check.id);
            named.into_iter().flatten().chain(checks).try_for_each(renumber)?;
        }
        self.databases.iter_mut().for_each(|database| database.expired.renumber(ids));
        let types =
            self.databases.iter_mut().flat_map(|one| &mut one.enums).flat_map(|one| &mut one.body);
        for check in types.flat_map(|body| &mut body.table.checks) {
            check.id = *ids.get(&check.id).unwrap_or(&check.id);
        }
        self.views.iter_mut().try_for_each(|view| renumber(&mut view.id))?;
        self.schedules.retain_mut(|schedule| schedule.renumber_job(ids));
        self.acls.retain_mut(|(object, _)| match object {
            Securable::Relation(id) => renumber(id).is_ok(),
            _ => true,
        });
        let sets = self.views.iter_mut().filter_map(|view| view.materialized.as_mut());
        for materialized in sets {
            // Its table may have been dropped.
            materialized.set.take_if(|(table, _)| renumber(table).is_err());
        }
        for kept in self.buckets.iter_mut().filter_map(|bucket| bucket.thin.as_mut()) {
            kept.sets.retain_mut(|(table, _)| renumber(table).is_ok());
        }
        for tenant in &mut self.tenants {
            tenant.replacements.clear();
            for publication in tenant.publications.values_mut() {
                publication.parts.retain_mut(|part| renumber(&mut part.table).is_ok());
                let tables = publication.tables.iter().copied();
                publication.tables =
                    tables.filter_map(|mut id| renumber(&mut id).ok().map(|()| id)).collect();
            }
            for (name, mut role) in std::mem::take(&mut tenant.roles) {
                role.dropped_tables.clear();
                role.grants.retain_mut(|grant| match &mut grant.object {
                    GrantObject::Table(id) => renumber(id).is_ok(),
                    GrantObject::Database(_) => true,
                });
                tenant.roles.insert(name, role);
            }
        }
        Ok(())
    }

    /// Removes what nodes of older releases would drop.
    fn forget_replica_modes(&mut self) {
        let modes = self.tenants.iter_mut().filter_map(|tenant| tenant.postgres.as_mut());
        let defaults = modes.filter_map(|mode| mode.schema_options.as_mut());
        for options in self.databases.iter_mut().map(|one| &mut one.options).chain(defaults) {
            options.replica_mode = crate::ReplicaMode::Unrecorded;
        }
    }

    /// Chooses nodes for all replica sets. A database gives up its placement policy, then replicas, if the nodes are too
    /// few; the returned sentences say so. The vnodes are numbered from 0.
    ///
    /// # Errors
    /// There is no node.
    pub fn place(&mut self, catalog: &Catalog, nodes: &[NodeId]) -> Result<Vec<String>> {
        let (mut notices, mut turn, mut vnodes) = (Vec::new(), 0, 0..);
        if !catalog.uses_formats(crate::Formats::AUTO_REPLICAS) {
            self.forget_replica_modes();
        }
        for Database { id, name, options, .. } in &mut self.databases {
            let most = u32::try_from(nodes.len()).unwrap_or(u32::MAX).max(1);
            if options.replicas > most {
                let had = std::mem::replace(&mut options.replicas, most);
                notices.push(format!(
                    "database \"{name}\" gets REPLICA {most} instead of {had}: no more data nodes are ready"
                ));
            }
            let wanted = self.policies.iter().find(|one| Some(one.id) == options.placement);
            // A database alone takes the cluster's policy of that name.
            let policy = wanted.and_then(|wanted| match self.tenants.is_empty() {
                true => catalog.policy(&wanted.name).map(AsRef::as_ref),
                false => Some(wanted),
            });
            let mut replicas = options.replicas as usize;
            let is_auto = catalog.follows_cluster(options) && !options.wal_sync_off;
            if is_auto {
                replicas = catalog.replicas_under(policy, None).min(most) as usize;
            }
            let fits_count = |policy: &PlacementPolicy, count: usize| {
                (0..nodes.len()).all(|at| choose(catalog, Some(policy), (nodes, at), count).is_ok())
            };
            if is_auto && policy.is_some_and(|policy| !fits_count(policy, replicas)) {
                // Some nodes of the policy are not ready. The sets grow when they are.
                replicas = 1;
            }
            // The quota of the tenant that gets the database may allow fewer.
            options.is_resizing = is_auto && replicas > 1;
            let fits = |policy: &&PlacementPolicy| fits_count(policy, replicas);
            let policy = policy.filter(fits);
            if let (Some(PlacementPolicy { name: lost, .. }), None) = (wanted, policy) {
                notices.push(format!(
                    "database \"{name}\" loses placement policy \"{lost}\", which this cluster cannot follow"
                ));
            }
            options.placement = policy.map(|policy| policy.id);
            let buckets = self.buckets.iter_mut().filter(|bucket| bucket.database == *id);
            for set in buckets.flat_map(|bucket| &mut bucket.replica_sets) {
                let chosen = choose(catalog, policy, (nodes, turn), replicas)?;
                let founder = |(node, id)| VnodePlace {
                    id: model::VnodeId(id),
                    node,
                    state: VnodeState::Founder,
                    replaces: None,
                };
                set.vnodes = chosen.into_iter().zip(&mut vnodes).map(founder).collect();
                turn += 1;
            }
        }
        Ok(notices)
    }

    /// Checks that its rows fit together.
    ///
    /// # Errors
    /// `Corrupt`, saying what does not.
    pub fn check(&self) -> Result<()> {
        let wrong = |what: &str| Err(Error::Corrupt(what.to_owned()));
        let databases: BTreeSet<DatabaseId> = self.databases.iter().map(|one| one.id).collect();
        let tables = self.tables.iter().map(|table| (table.id, (table.database, &table.name)));
        let has_table =
            |view: &View| tables.clone().any(|one| one == (view.id, (view.database, &view.name)));
        let (snapshots, views): (Vec<_>, Vec<_>) =
            self.views.iter().partition(|view| view.snapshot.is_some());
        if !snapshots.into_iter().all(has_table) {
            return wrong("a snapshot lacks its table");
        }
        let count = self.tables.len() + views.len();
        let view_ids: Vec<TableId> = views.iter().map(|view| view.id).collect();
        let views = views.iter().map(|view| (view.id, (view.database, &view.name)));
        let (ids, names): (BTreeSet<_>, BTreeSet<_>) = tables.chain(views).unzip();
        if databases.len() < self.databases.len() || ids.len() < count || names.len() < count {
            return wrong("an object is defined twice");
        }
        let mut ids = self.table_ids();
        ids.extend(self.tables.iter().filter_map(|table| table.first_id));
        if ids.iter().any(|id| !(1..=self.last_table).contains(&id.0)) {
            return wrong("the id of a relation was never handed out");
        }
        let object_ids = self.tables.iter().map(Table::object_id);
        let object_ids: BTreeSet<TableId> = object_ids.chain(view_ids).collect();
        if object_ids.len() < count {
            return wrong("two relations have the same object id");
        }
        let of_buckets = self.buckets.iter().map(|bucket| &bucket.database);
        if !names.iter().map(|(of, _)| of).chain(of_buckets).all(|of| databases.contains(of)) {
            return wrong("a database is named but not defined");
        }
        let mut buckets: Vec<&Bucket> = self.buckets.iter().collect();
        buckets.sort_by_key(|one| (one.database, one.holds_tables(), one.times.min));
        let collide = |pair: &[&Bucket]| {
            pair[0].database == pair[1].database
                && pair[0].holds_tables() == pair[1].holds_tables()
                && (pair[0].holds_tables() || pair[0].times.max >= pair[1].times.min)
        };
        if buckets.windows(2).any(collide) || buckets.iter().any(|one| one.replica_sets.is_empty())
        {
            return wrong("buckets overlap or have no replica set");
        }
        Ok(())
    }
}

pub(crate) fn ids_named_by(relation: &mut Relation) -> Vec<&mut TableId> {
    let table = match relation {
        Relation::Table(table) | Relation::Undecided(table) => table,
        Relation::Hypertable(table) => &mut table.definition,
        Relation::Sequence(sequence) => {
            return sequence.owner.iter_mut().map(|(table, _)| table).collect();
        }
    };
    let sequences =
        table.columns.iter_mut().filter_map(|column| match column.default.as_mut()? {
            ColumnDefault::Serial(sequence) | ColumnDefault::Identity { sequence, .. } => {
                Some(sequence)
            }
            ColumnDefault::Expression(_) | ColumnDefault::Generated(_) => None,
        });
    let indexes = table.indexes.iter_mut().map(|index| &mut index.id);
    let checks = table.checks.iter_mut().map(|check| &mut check.id);
    let keys = table.foreign_keys.iter_mut();
    let keys = keys.flat_map(|key| [&mut key.id, &mut key.parent, &mut key.parent_index]);
    let partitions = table.partitioning.iter_mut().flat_map(|all| &mut all.partitions);
    sequences
        .chain(indexes)
        .chain(checks)
        .chain(keys)
        .chain(partitions.map(|one| &mut one.table))
        .collect()
}
