//! Stores a large tenant or list of grants as a *head* and one row for each *part*: a member, a
//! role or a grant. A change then writes, and sends to caches, only the parts that it has changed.
//!
//! Only the store and the stream to caches know this form. Commands, the change log and backups see
//! whole entities. Invariant: a row that was split stays so until it is deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::mem::swap;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use model::UserId;
use serde::{Deserialize, Serialize};

use super::{Row, damaged, row_of};
use crate::catalog::{AclItem, Catalog, Change, CustomRole, Entity, InstanceRole, Key, Role};
use crate::command::Formats;

/// A row with fewer parts is stored whole, because most tenants are small.
const PARTS_MIN: usize = 32;
/// The first byte of the key of a part.
const PART_KIND: u8 = 20;

/// The keys of the rows that the store has as a head and parts.
#[derive(Debug, Default)]
pub(super) struct SplitRows(BTreeSet<Key>);

/// Collects heads and parts, which may come in any order.
#[derive(Default)]
pub(super) struct Assembly(BTreeMap<Key, Pieces>);

#[derive(Default)]
struct Pieces {
    head: Option<Entity>,
    parts: PartChanges,
}

// FORMAT: docs/formats/meta.md, version 7
#[derive(Serialize, Deserialize)]
enum Piece {
    /// An entity without its parts.
    Head(Box<Entity>),
    Part(Key, Slot, Part),
}

/// The name of a part within its row.
// FORMAT: docs/formats/meta.md, version 7
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Slot {
    Member(UserId),
    Role(String),
    InstanceRole(UserId),
    Grant(GrantId),
}

// FORMAT: docs/formats/meta.md, version 7
#[derive(Serialize, Deserialize)]
enum Part {
    Member(Role),
    Role(CustomRole),
    InstanceRole(InstanceRole),
    Grant(LinkedGrant),
}

/// The grantee, the grantor, and the number of earlier items with the same two.
// FORMAT: docs/formats/meta.md, version 7
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct GrantId(UserId, UserId, u32);

/// Clients see the order of a list. With positions, a REVOKE would rewrite all later items.
// FORMAT: docs/formats/meta.md, version 7
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct LinkedGrant {
    after: Option<GrantId>,
    item: AclItem,
}

/// `None` removes a part.
type PartChanges = BTreeMap<Slot, Option<Part>>;

/// The parts of one entity.
#[derive(Default)]
struct Parts {
    members: OrdMap<UserId, Role>,
    roles: OrdMap<String, CustomRole>,
    instance_roles: OrdMap<UserId, InstanceRole>,
    grants: Vec<AclItem>,
}

/// Returns the key that a row is stored under.
pub(super) fn key_of(row: &[u8]) -> io::Result<Vec<u8>> {
    match Piece::decode(row)? {
        Some(Piece::Part(key, slot, _)) => part_key(key, &slot),
        Some(Piece::Head(entity)) => Ok(entity.key().bytes()),
        None => Ok(decode_whole(row)?.key().bytes()),
    }
}

impl SplitRows {
    /// Returns what the store must write for the changes that lead from one catalog to another.
    pub(super) fn rows_of(
        &mut self,
        changes: &[Change],
        before: &Catalog,
        after: &Catalog,
    ) -> io::Result<Vec<Row>> {
        let (mut rows, mut done) = (Vec::with_capacity(changes.len()), BTreeSet::new());
        for change in changes {
            let key = change.key();
            if !matches!(key, Key::Tenant(_) | Key::Acl(_)) {
                rows.push(row_of(change)?);
            } else if done.insert(key) {
                rows.extend(self.rows_of_key(key, before, after)?);
            }
        }
        Ok(rows)
    }

    fn rows_of_key(&mut self, key: Key, before: &Catalog, after: &Catalog) -> io::Result<Vec<Row>> {
        let ((head, parts), was_split) = (split(after, key), self.0.contains(&key));
        if !was_split && (parts.count() < PARTS_MIN || !after.uses_formats(Formats::SPLIT_ROWS)) {
            return Ok(vec![row_of(&after.row(key).0)?]);
        }
        if head.is_some() {
            self.0.insert(key);
        } else {
            self.0.remove(&key);
        }
        let (old_head, old_parts) = split(before, key);
        let (mut changed, mut rows) = (old_parts.changes_to(&parts), Vec::new());
        if !was_split {
            // The removals stay, because caches have the parts of the whole row.
            changed.extend(Parts::default().changes_to(&parts));
        }
        if !was_split || head != old_head {
            let head = head.map(|entity| Piece::Head(Box::new(entity)).encode());
            rows.push((key.bytes(), head.transpose()?));
        }
        for (slot, part) in changed {
            let stored_key = part_key(key, &slot)?;
            let part = part.map(|part| Piece::Part(key, slot, part).encode());
            rows.push((stored_key, part.transpose()?));
        }
        Ok(rows)
    }
}

impl Assembly {
    /// Keeps a head or a part. Returns the entity of any other row.
    pub(super) fn put(&mut self, row: &[u8]) -> io::Result<Option<Entity>> {
        match Piece::decode(row)? {
            Some(Piece::Head(entity)) => {
                let pieces = self.0.entry(entity.key()).or_default();
                pieces.head = Some(*entity);
            }
            Some(Piece::Part(key, slot, part)) => {
                self.0.entry(key).or_default().parts.insert(slot, Some(part));
            }
            None => return decode_whole(row).map(Some),
        }
        Ok(None)
    }

    /// Notes the removal of a part. Returns the key of any other row.
    pub(super) fn delete(&mut self, stored_key: &[u8]) -> io::Result<Option<Key>> {
        let [PART_KIND, name @ ..] = stored_key else {
            return Key::from_bytes(stored_key).map(Some).ok_or_else(|| damaged("a row's key"));
        };
        let (key, slot): (Key, Slot) = serde_json::from_slice(name).map_err(damaged)?;
        self.0.entry(key).or_default().parts.insert(slot, None);
        Ok(None)
    }

    /// Returns the keys of the rows of which it has pieces.
    pub(super) fn split_rows(&self) -> SplitRows {
        SplitRows(self.0.keys().copied().collect())
    }

    /// Returns the whole entities. What it lacks of them comes from `base`.
    pub(super) fn finish(self, base: &Catalog) -> io::Result<Vec<Entity>> {
        let mut entities = Vec::new();
        for (key, Pieces { head, parts: changes }) in self.0 {
            let (old_head, mut parts) = split(base, key);
            parts.change(changes)?;
            if let Some(mut entity) = head.or(old_head) {
                parts.swap_with(&mut entity);
                entities.push(entity);
            }
            if parts.count() > 0 {
                return Err(damaged(format!("{key:?} has parts that fit no head")));
            }
        }
        Ok(entities)
    }
}

impl Piece {
    /// Returns `None` for a row that is stored whole.
    fn decode(row: &[u8]) -> io::Result<Option<Self>> {
        let is_piece = row.starts_with(br#"{"Head""#) || row.starts_with(br#"{"Part""#);
        is_piece.then(|| serde_json::from_slice(row).map_err(damaged)).transpose()
    }

    fn encode(&self) -> io::Result<Vec<u8>> {
        serde_json::to_vec(self).map_err(damaged)
    }
}

impl Parts {
    fn swap_with(&mut self, entity: &mut Entity) {
        match entity {
            Entity::Tenant(tenant) => {
                swap(&mut self.members, &mut tenant.members);
                swap(&mut self.roles, &mut tenant.roles);
                if let Some(mode) = &mut tenant.postgres {
                    swap(&mut self.instance_roles, &mut mode.roles);
                }
            }
            Entity::Acl(_, acl) => swap(&mut self.grants, &mut acl.items),
            _ => {}
        }
    }

    fn count(&self) -> usize {
        self.members.len() + self.roles.len() + self.instance_roles.len() + self.grants.len()
    }

    fn changes_to(&self, new: &Self) -> PartChanges {
        let (old_grants, new_grants) = (linked(&self.grants), linked(&new.grants));
        differences(&self.members, &new.members, Slot::Member, Part::Member)
            .chain(differences(&self.roles, &new.roles, Slot::Role, Part::Role))
            .chain(differences(
                &self.instance_roles,
                &new.instance_roles,
                Slot::InstanceRole,
                Part::InstanceRole,
            ))
            .chain(differences(&old_grants, &new_grants, Slot::Grant, Part::Grant))
            .collect()
    }

    fn change(&mut self, changes: PartChanges) -> io::Result<()> {
        let mut grants = linked(&self.grants);
        for change in changes {
            match change {
                (Slot::Member(id), Some(Part::Member(role))) => _ = self.members.insert(id, role),
                (Slot::Member(id), None) => _ = self.members.remove(&id),
                (Slot::Role(name), Some(Part::Role(role))) => _ = self.roles.insert(name, role),
                (Slot::Role(name), None) => _ = self.roles.remove(&name),
                (Slot::InstanceRole(id), Some(Part::InstanceRole(role))) => {
                    self.instance_roles.insert(id, role);
                }
                (Slot::InstanceRole(id), None) => _ = self.instance_roles.remove(&id),
                (Slot::Grant(id), Some(Part::Grant(grant))) => _ = grants.insert(id, grant),
                (Slot::Grant(id), None) => _ = grants.remove(&id),
                _ => return Err(damaged("a part is not of the kind that its name says")),
            }
        }
        self.grants = in_order(&grants)?;
        Ok(())
    }
}

fn decode_whole(row: &[u8]) -> io::Result<Entity> {
    serde_json::from_slice(row).map_err(damaged)
}

// FORMAT: docs/formats/meta.md, version 7
fn part_key(key: Key, slot: &Slot) -> io::Result<Vec<u8>> {
    let mut bytes = vec![PART_KIND];
    serde_json::to_writer(&mut bytes, &(key, slot)).map_err(damaged)?;
    Ok(bytes)
}

/// Returns the head and the parts of a row, if the catalog has it.
fn split(catalog: &Catalog, key: Key) -> (Option<Entity>, Parts) {
    let mut parts = Parts::default();
    let Change::Put(mut entity) = catalog.row(key).0 else { return (None, parts) };
    parts.swap_with(&mut entity);
    (Some(*entity), parts)
}

/// Skips what the two maps share.
fn differences<'a, K: Ord + Clone, V: PartialEq + Clone>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
    slot: fn(K) -> Slot,
    part: fn(V) -> Part,
) -> impl Iterator<Item = (Slot, Option<Part>)> {
    old.diff(new).map(move |item| match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => {
            (slot(key.clone()), Some(part(value.clone())))
        }
        DiffItem::Remove(key, _) => (slot(key.clone()), None),
    })
}

fn linked(items: &[AclItem]) -> OrdMap<GrantId, LinkedGrant> {
    let (mut grants, mut after) = (OrdMap::new(), None);
    for item in items {
        let mut id = GrantId(item.grantee, item.grantor, 0);
        while grants.contains_key(&id) {
            id.2 += 1;
        }
        grants.insert(id, LinkedGrant { after: after.replace(id), item: *item });
    }
    grants
}

fn in_order(grants: &OrdMap<GrantId, LinkedGrant>) -> io::Result<Vec<AclItem>> {
    let mut followers: BTreeMap<_, _> =
        grants.iter().map(|(id, grant)| (grant.after, (*id, grant.item))).collect();
    let (mut items, mut last) = (Vec::with_capacity(grants.len()), None);
    while let Some((id, item)) = followers.remove(&last) {
        items.push(item);
        last = Some(id);
    }
    if items.len() < grants.len() {
        return Err(damaged("a list of grants lacks an item"));
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use model::{TableId, TenantId};
    use serde_json::json;

    use super::*;
    use crate::catalog::{Acl, Counters, Privileges, Securable, SystemRole, Tenant};
    use crate::machine::{changed, keyed, state_of};

    const TENANT: Key = Key::Tenant(TenantId(1));
    const TABLE: Securable = Securable::Relation(TableId(1));

    /// The catalog of a member, its store, and the cache of another node.
    #[derive(Default)]
    struct Copies {
        catalog: Catalog,
        split_rows: SplitRows,
        store: BTreeMap<Vec<u8>, Bytes>,
        cache: Catalog,
    }

    impl Copies {
        /// Returns the number of rows that were written.
        fn apply(&mut self, changes: &[Change]) -> usize {
            let before = self.catalog.clone();
            changes.iter().for_each(|change| self.catalog.absorb(change));
            let rows = self.split_rows.rows_of(changes, &before, &self.catalog).unwrap();
            self.cache = changed(&self.cache, &rows).unwrap();
            for (key, row) in rows.clone() {
                match row {
                    Some(row) => self.store.insert(key, row.into()),
                    None => self.store.remove(&key),
                };
            }
            assert_eq!(self.cache, self.catalog);
            rows.len()
        }

        fn restart(&mut self) {
            let rows: Vec<_> = self.store.values().cloned().collect();
            let (catalog, side) = state_of(&rows).unwrap();
            assert_eq!(catalog, self.catalog);
            assert_eq!(BTreeMap::from_iter(keyed(rows).unwrap()), self.store);
            (self.catalog, self.split_rows) = (catalog, side.split_rows);
        }

        fn tenant(&self) -> Tenant {
            let row = json!({"id": 1, "name": "t", "comment": "", "members": {}, "postgres": {}});
            let found = self.catalog.tenant_by_id(TenantId(1)).map(|one| Tenant::clone(one));
            found.unwrap_or_else(|| serde_json::from_value(row).unwrap())
        }

        fn acl(&self) -> Acl {
            self.catalog.acls.get(&TABLE).map_or(Acl::empty(UserId(1)), |acl| Acl::clone(acl))
        }
    }

    fn put(entity: Entity) -> Change {
        Change::Put(Box::new(entity))
    }

    fn formats(formats: u32) -> Change {
        put(Entity::Counters(Counters { formats, ..Counters::default() }))
    }

    fn role(inherits: SystemRole) -> CustomRole {
        CustomRole { inherits, grants: Vec::new(), dropped_tables: Vec::new() }
    }

    fn grant(grantee: u32) -> AclItem {
        let (privileges, options) = (Privileges::SELECT, Privileges::NONE);
        AclItem { grantee: UserId(grantee), grantor: UserId(1), privileges, options }
    }

    #[test]
    fn a_store_and_a_cache_follow_random_changes_across_an_upgrade_and_restarts() {
        let mut seed = 1_u32;
        let mut below = |limit: u32| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 8) % limit
        };
        let (mut copies, mut most_rows) = (Copies::default(), 0);
        copies.apply(&[formats(6)]);
        for step in 0..600 {
            let (mut tenant, mut acl) = (copies.tenant(), copies.acl());
            for _ in 0..below(12) {
                let (id, mode) = (UserId(below(200)), tenant.postgres.as_mut().unwrap());
                let inherits = [SystemRole::Owner, SystemRole::Member][below(2) as usize];
                match below(12) {
                    0 | 1 => _ = tenant.roles.insert(id.to_string(), role(inherits)),
                    2 => _ = tenant.roles.remove(&id.to_string()),
                    3 => _ = tenant.members.insert(id, Role::Custom(step.to_string())),
                    4 => _ = tenant.members.remove(&id),
                    5 => mode.roles.entry(id).or_default().connections_max = Some(step),
                    6 => _ = mode.roles.remove(&id),
                    7 => (tenant.comment, acl.owner) = (step.to_string(), id),
                    8 => acl.items.retain(|item| item.grantee != id),
                    9 => acl.items.insert(below(acl.items.len() as u32 + 1) as usize, grant(id.0)),
                    _ => acl.items.push(grant(id.0)),
                }
            }
            let deletes = [Change::Delete(TENANT), Change::Delete(Key::Acl(TABLE))];
            let puts = [put(Entity::Tenant(tenant)), put(Entity::Acl(TABLE, acl))];
            copies.apply(&match step {
                100 => [&[formats(Formats::SPLIT_ROWS)][..], &puts].concat(),
                300 | 599 => deletes.to_vec(),
                _ if below(10) == 0 => [deletes, puts].concat(),
                _ => puts.to_vec(),
            });
            assert!(step >= 100 || copies.store.len() == 3, "older nodes read no parts");
            most_rows = most_rows.max(copies.store.len());
            if below(10) == 0 {
                copies.restart();
            }
        }
        assert!(most_rows > 400, "{most_rows}");
        assert_eq!(copies.store.len(), 1, "only the counters stay");
    }

    #[test]
    fn a_change_among_a_thousand_parts_writes_at_most_two_rows() {
        let mut copies = Copies::default();
        let (mut tenant, mut acl) = (copies.tenant(), copies.acl());
        tenant.roles.extend((0..1_000).map(|id| (id.to_string(), role(SystemRole::Member))));
        acl.items.extend((0..1_000).map(grant));
        let both = [put(Entity::Tenant(tenant.clone())), put(Entity::Acl(TABLE, acl.clone()))];
        copies.apply(&[formats(Formats::SPLIT_ROWS)]);
        assert_eq!(copies.apply(&both), 2_002);
        copies.restart();
        tenant.roles.insert("500".to_owned(), role(SystemRole::Owner));
        assert_eq!(copies.apply(&[put(Entity::Tenant(tenant))]), 1);
        acl.items.remove(0);
        assert_eq!(copies.apply(&[put(Entity::Acl(TABLE, acl))]), 2);
    }

    /// Rows as version 7 stores them.
    const STORED: [&str; 7] = [
        r#"{"Head":{"Tenant":{"id":1,"name":"t","comment":"","members":{},"roles":{},"postgres":{}}}}"#,
        r#"{"Head":{"Acl":[{"Relation":1},{"owner":1,"items":[]}]}}"#,
        r#"{"Part":[{"Acl":{"Relation":1}},{"Grant":[9,1,0]},{"Grant":{"after":null,"item":{"grantee":9,"grantor":1,"privileges":2,"options":0}}}]}"#,
        r#"{"Part":[{"Acl":{"Relation":1}},{"Grant":[5,1,0]},{"Grant":{"after":[9,1,0],"item":{"grantee":5,"grantor":1,"privileges":2,"options":0}}}]}"#,
        r#"{"Part":[{"Tenant":1},{"Member":5},{"Member":{"Custom":"r"}}]}"#,
        r#"{"Part":[{"Tenant":1},{"Role":"r"},{"Role":{"inherits":"Member","grants":[]}}]}"#,
        r#"{"Part":[{"Tenant":1},{"InstanceRole":9},{"InstanceRole":{"is_superuser":true}}]}"#,
    ];

    #[test]
    fn the_rows_of_version_7_are_read() {
        let catalog = state_of(&STORED.map(Bytes::from)).unwrap().0;
        let tenant = catalog.tenant("t").unwrap();
        assert_eq!(catalog.acls[&TABLE].items, [grant(9), grant(5)]);
        assert_eq!(tenant.members[&UserId(5)], Role::Custom("r".to_owned()));
        assert_eq!(tenant.roles.get("r"), Some(&role(SystemRole::Member)));
        assert!(catalog.instance(tenant.id).unwrap().roles[&UserId(9)].is_superuser);
        assert_eq!(key_of(STORED[5].as_bytes()).unwrap(), b"\x14[{\"Tenant\":1},{\"Role\":\"r\"}]");
    }

    #[test]
    fn a_missing_head_or_link_is_damage() {
        for missing in 0..3 {
            let mut rows = STORED.map(Bytes::from).to_vec();
            rows.remove(missing);
            assert!(state_of(&rows).is_err(), "{missing}");
        }
    }
}
