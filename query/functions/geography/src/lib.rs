//! The functions and operators of PostGIS, `cube`, `earthdistance`, `ltree` and `hstore`, and those of
//! ranges, `point` and full-text search, which are held in the same way.
//!
//! | module         | holds                                                   |
//! |----------------|---------------------------------------------------------|
//! | `function`     | a signature with its code, and how it runs over a batch |
//! | `notations`    | shapes from and to text, bytes and GeoJSON; casts       |
//! | `constructors` | shapes from numbers and from other shapes               |
//! | `accessors`    | the coordinates and the parts of a shape                |
//! | `plane`        | measures and relations of `geometry`                    |
//! | `globe`        | those of `geography`, which `sphere` has the arcs for   |
//! | `geohashes`    | geohashes                                               |
//! | `cubes`        | `cube` and `earthdistance`                              |
//! | `ranges`       | ranges                                                  |
//! | `points`       | `point`                                                 |
//! | `pairs`        | `hstore`                                                |
//! | `text_search`  | `tsvector` and `tsquery`                                |
//! | `paths`        | `ltree`                                                 |
//!
//! The analyzer chooses among the signatures. A new function is a row in one of these modules, a
//! line in `docs/sql/geography.md`, and a query in `tests/clients/geography.sql`.

mod accessors;
mod constructors;
mod cubes;
mod function;
mod geohashes;
mod globe;
mod notations;
mod pairs;
mod paths;
mod plane;
mod points;
mod ranges;
mod sphere;
mod text_search;

use std::sync::Arc;

use datafusion::logical_expr::ScalarUDF;

pub use function::Function;
pub use text_search::check_configuration;

/// The schema by which a call reaches one of these functions although a user's has its name.
pub const SCHEMA: &str = "pg_extension";

/// Returns the signatures of a name or of an operator's symbol, the preferred ones first.
pub fn named(name: &str) -> impl Iterator<Item = &'static Function> {
    all().filter(move |function| function.names.contains(&name))
}

/// Returns the implementations, for the registry.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    all().map(Function::implementation).collect()
}

fn all() -> impl Iterator<Item = &'static Function> {
    let tables = [
        notations::ALL,
        constructors::ALL,
        accessors::ALL,
        plane::ALL,
        globe::ALL,
        geohashes::ALL,
        cubes::ALL,
        paths::ALL,
        ranges::ALL,
        points::ALL,
        pairs::ALL,
        text_search::ALL,
    ];
    tables.into_iter().flatten()
}
