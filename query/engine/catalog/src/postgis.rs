//! PostGIS' tables of columns and reference systems, which programs for maps read.
//!
//! With the extension, each database has them, unless any has a relation of that name, which they
//! could hide in a search path.

use std::sync::Arc;

use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::Result;
use model::extension_type::{ExtensionType, ShapeModifier};
use model::ordinary::ColumnType;
use model::{Shape, TableSchema};
use runtime::access::{Need, Object, check};
use values::pg_type::{INT4, NAME, VARCHAR};
use values::spatial::WGS_84;

use crate::SessionCatalogs;
use crate::pg_catalog::rows::{Cell, Rows, SystemTable};

const SYSTEMS: &str = "spatial_ref_sys";
const GEOMETRIES: &str = "geometry_columns";
const GEOGRAPHIES: &str = "geography_columns";

/// The definitions of the EPSG's registry.
const DEGREES: &str = r#"GEOGCS["WGS 84",DATUM["WGS_1984",SPHEROID["WGS 84",6378137,298.257223563]],PRIMEM["Greenwich",0],UNIT["degree",0.0174532925199433],AUTHORITY["EPSG","4326"]]"#;
const MERCATOR_PARAMETERS: &str = r#"PROJECTION["Mercator_1SP"],PARAMETER["central_meridian",0],PARAMETER["scale_factor",1],PARAMETER["false_easting",0],PARAMETER["false_northing",0],UNIT["metre",1]"#;
const MERCATOR_PROJ: &str = "+proj=merc +a=6378137 +b=6378137 +lat_ts=0 +lon_0=0 +x_0=0 +y_0=0 +k=1 +units=m +nadgrids=@null +wktext +no_defs";

/// Returns whether a name is that of such a table, and the tenant has the extension.
pub(crate) fn has_table(catalogs: &SessionCatalogs, name: &str) -> bool {
    let is_installed = || {
        let catalog = catalogs.system.catalog();
        let tenant = catalog.tenant_by_id(catalogs.identity.tenant);
        let has_namesake = catalog.databases(catalogs.identity.tenant).any(|database| {
            catalog.relation(database.id, name).is_some()
                || catalog.view(database.id, name).is_some()
        });
        !has_namesake
            && tenant.is_some_and(|tenant| tenant.extensions.iter().any(|one| one == "postgis"))
    };
    [SYSTEMS, GEOMETRIES, GEOGRAPHIES].contains(&name) && is_installed()
}

/// Returns the rows of a table for which [`has_table`] holds.
pub(crate) fn table(catalogs: &SessionCatalogs, name: &str) -> Result<Arc<dyn TableProvider>> {
    let shape_column = if name == GEOMETRIES { "f_geometry_column" } else { "f_geography_column" };
    let columns: &[(&str, i32)] = match name {
        SYSTEMS => &[
            ("srid", INT4),
            ("auth_name", VARCHAR),
            ("auth_srid", INT4),
            ("srtext", VARCHAR),
            ("proj4text", VARCHAR),
        ],
        _ => &[
            ("f_table_catalog", VARCHAR),
            ("f_table_schema", NAME),
            ("f_table_name", NAME),
            (shape_column, NAME),
            ("coord_dimension", INT4),
            ("srid", INT4),
            ("type", VARCHAR),
        ],
    };
    let table = SystemTable::of(name, columns);
    let mut rows = Rows::new(&table);
    if name == SYSTEMS {
        add_systems(&mut rows);
    } else {
        add_columns(&mut rows, catalogs, name);
    }
    let batch = rows.finish()?;
    Ok(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
}

fn add_systems(rows: &mut Rows<'_>) {
    let mercator = format!(
        r#"PROJCS["WGS 84 / Pseudo-Mercator",{DEGREES},{MERCATOR_PARAMETERS},EXTENSION["PROJ4","{MERCATOR_PROJ}"],AUTHORITY["EPSG","3857"]]"#
    );
    let systems = [
        (3857, mercator.as_str(), MERCATOR_PROJ),
        (WGS_84, DEGREES, "+proj=longlat +datum=WGS84 +no_defs"),
    ];
    for (srid, text, proj) in systems {
        rows.add_all([srid.into(), "EPSG".into(), srid.into(), text.into(), proj.into()]);
    }
}

fn add_columns(rows: &mut Rows<'_>, catalogs: &SessionCatalogs, view: &str) {
    let (catalog, who) = (catalogs.system.catalog(), catalogs.identity);
    for database in catalog.databases(who.tenant) {
        let readable = catalog.relations(database.id).filter(|table| {
            check(&catalog, who, Need::Read(Object::table(database.id, table.id))).is_ok()
        });
        for table in readable {
            for (column, extension_type) in extension_columns(table) {
                let Some(description) = describe(extension_type, view) else { continue };
                let names = [&catalogs.system.name, &database.name, &table.name, column];
                rows.add_all(names.map(Cell::from).into_iter().chain(description));
            }
        }
    }
}

fn extension_columns(table: &TableSchema) -> Vec<(&String, ExtensionType)> {
    let columns: Vec<(&String, Option<&ColumnType>)> = match table.definition() {
        Some(table) => {
            table.columns.iter().map(|one| (&one.name, Some(&one.column_type))).collect()
        }
        None => table.columns.iter().map(|one| (&one.name, one.exact_type.as_ref())).collect(),
    };
    let typed = columns.into_iter().filter_map(|(name, column_type)| match column_type {
        Some(ColumnType::Extension(own)) => Some((name, *own)),
        _ => None,
    });
    typed.collect()
}

/// Returns the dimensions, the reference system and the shape, if a view lists the type.
fn describe(extension_type: ExtensionType, view: &str) -> Option<[Cell<'static>; 3]> {
    let ShapeModifier { shape, has_z, srid } =
        extension_type.modifier().unwrap_or(ShapeModifier { shape: None, has_z: false, srid: 0 });
    let dimensions = Cell::from(2 + i32::from(has_z));
    match (extension_type, view) {
        (ExtensionType::Geometry(_), GEOMETRIES) => {
            Some([dimensions, srid.into(), shape.map_or("GEOMETRY", Shape::name).into()])
        }
        (ExtensionType::Geography(modifier), GEOGRAPHIES) => {
            let title = format!(
                "{}{}",
                shape.map_or("Geometry", Shape::title),
                if has_z { "Z" } else { "" }
            );
            Some([
                if modifier.is_some() { dimensions } else { Cell::NULL },
                srid.into(),
                title.into(),
            ])
        }
        _ => None,
    }
}
