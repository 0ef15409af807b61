//! The extensions that a tenant has or may create, and the rows of their types in `pg_type`.

use model::extension_type::ExtensionType;
use sql::statement::routines::{EXTENSIONS, INDEX_EXTENSIONS};
use values::extension_types;

use crate::pg_catalog::SystemCatalog;
use crate::pg_catalog::exported::{Exported, PG_CATALOG_OID};
use crate::pg_catalog::objects::{OWNER_OID, Objects, PUBLIC, schema_oid};
use crate::pg_catalog::rows::Rows;
use crate::timescale;

/// Among those of PostgreSQL's own objects, so that pg_dump leaves the extension out.
const TIMESCALE_OID: i32 = 16_000;
/// Where the OIDs of other extensions begin, which pg_dump writes.
const EXTENSIONS_OID: i32 = 1 << 27;

/// Returns the extensions that were created, but for TimescaleDB.
pub(super) fn created(system: &SystemCatalog) -> Vec<String> {
    let catalog = system.catalog();
    let tenant = catalog.tenant_by_id(system.identity.tenant);
    tenant.map(|tenant| tenant.extensions.clone()).unwrap_or_default()
}

/// Adds the rows of `pg_extension`.
pub(super) fn add_installed(rows: &mut Rows<'_>, system: &SystemCatalog, exported: &Exported) {
    let created = created(system);
    let built_in = exported
        .fields("pg_extension", [0])
        .filter_map(|[oid]| Some((oid.parse().ok()?, "plpgsql")));
    let others = (EXTENSIONS_OID..).zip(created.iter().map(String::as_str));
    for (oid, name) in
        built_in.chain(others).chain(timescale(system).map(|name| (TIMESCALE_OID, name)))
    {
        // PostgreSQL cannot restore pgcrypto into pg_catalog, which has a function of the same name.
        let schema = if name == "pgcrypto" { public_schema(system) } else { PG_CATALOG_OID };
        rows.add([
            ("oid", oid.into()),
            ("extname", name.into()),
            ("extowner", OWNER_OID.into()),
            ("extnamespace", schema.into()),
            ("extrelocatable", false.into()),
            ("extversion", version(name).into()),
        ]);
    }
}

/// Adds the rows of `pg_available_extensions`.
pub(super) fn add_available(rows: &mut Rows<'_>, system: &SystemCatalog) {
    let created = created(system);
    let names = EXTENSIONS.into_iter().map(|(name, _)| name).chain(INDEX_EXTENSIONS);
    for name in names.chain(["timescaledb"]) {
        let (is_installed, comment) = match name {
            "plpgsql" => (true, "PL/pgSQL procedural language"),
            "timescaledb" => {
                (timescale(system).is_some(), "The interface of TimescaleDB, implemented by CnosDB")
            }
            _ => (created.iter().any(|one| one == name), "Its interface, implemented by CnosDB"),
        };
        rows.add([
            ("name", name.into()),
            ("default_version", version(name).into()),
            ("installed_version", is_installed.then(|| version(name)).into()),
            ("comment", comment.into()),
        ]);
    }
}

/// Adds the rows of `pg_type`. Drivers look up each OID that they get, but take a name for the sign
/// of its extension. So a type has another name until its extension is created or a column has it.
pub(super) fn add_types(rows: &mut Rows<'_>, system: &SystemCatalog, objects: &Objects) {
    let created = created(system);
    for ty in ExtensionType::ALL.into_iter().filter(|ty| !ty.is_built_in()) {
        let (element, (array, _)) = (extension_types::oid(ty), extension_types::array(ty));
        let mut columns = objects.relations.iter().flat_map(|relation| &relation.columns);
        let is_used = created.iter().any(|name| name == ty.extension())
            || columns.any(|column| [element, array].contains(&column.type_oid));
        // pg_dump would write the definition of a type in another schema.
        let is_public = is_used && system.dumped_types().is_none();
        let schema = if is_public { public_schema(system) } else { PG_CATALOG_OID };
        let name = format!("{}{}", if is_used { "" } else { "cnosdb_" }, ty.name());
        for (oid, name) in [(element, &name), (array, &format!("_{name}"))] {
            let is_array = oid == array;
            // array_in, array_out, array_recv and array_send, or those of texts.
            let [input, output, receive, send]: [i32; 4] =
                if is_array { [750, 751, 2_400, 2_401] } else { [46, 47, 2_414, 2_415] };
            rows.add([
                ("oid", oid.into()),
                ("typname", name.into()),
                ("typnamespace", schema.into()),
                ("typowner", OWNER_OID.into()),
                ("typlen", (-1_i32).into()),
                ("typtype", "b".into()),
                ("typcategory", if is_array { "A" } else { "U" }.into()),
                ("typisdefined", true.into()),
                ("typdelim", ",".into()),
                ("typelem", if is_array { element } else { 0 }.into()),
                ("typarray", if is_array { 0 } else { array }.into()),
                ("typinput", input.into()),
                ("typoutput", output.into()),
                ("typreceive", receive.into()),
                ("typsend", send.into()),
                ("typalign", "i".into()),
                ("typstorage", "x".into()),
                ("typtypmod", (-1_i32).into()),
            ]);
        }
    }
}

/// Finds a type by a name such as `public."geometry"[]`, after the users' types.
pub(super) fn find_type(text: &str) -> Option<i32> {
    let path = text.split(['(', '[']).next()?.trim().replace('"', "").to_lowercase();
    let ty = ExtensionType::named(path.strip_prefix("public.").unwrap_or(&path))?;
    Some(if text.ends_with("[]") { extension_types::array(ty).0 } else { extension_types::oid(ty) })
}

/// Returns the name of TimescaleDB's extension, if it was created.
pub(super) fn timescale(system: &SystemCatalog) -> Option<&'static str> {
    system.catalog().tenant_by_id(system.identity.tenant)?.has_timescale.then_some("timescaledb")
}

fn version(name: &str) -> &'static str {
    let mut known = EXTENSIONS.into_iter().chain([("timescaledb", timescale::VERSION)]);
    known.find(|(own, _)| *own == name).map_or("1.0", |(_, version)| version)
}

fn public_schema(system: &SystemCatalog) -> i32 {
    let catalog = system.catalog();
    catalog
        .database(system.identity.tenant, PUBLIC)
        .map_or(PG_CATALOG_OID, |one| schema_oid(one.id))
}
