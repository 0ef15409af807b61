//! The functions and operators of PostGIS, `cube`, `earthdistance` and `point`.
//!
//! | module         | holds                                                   |
//! |----------------|---------------------------------------------------------|
//! | `operands`     | shapes as the arguments of a call                       |
//! | `notations`    | shapes from and to text, bytes and GeoJSON; casts       |
//! | `constructors` | shapes from numbers and from other shapes               |
//! | `accessors`    | the coordinates and the parts of a shape                |
//! | `plane`        | measures and relations of `geometry`                    |
//! | `globe`        | those of `geography`, which `sphere` has the arcs for   |
//! | `join_bounds`  | the extents by which a join on shapes searches          |
//! | `maps`         | reprojection, buffers, simplification and extents       |
//! | `geohashes`    | geohashes                                               |
//! | `cubes`        | `cube` and `earthdistance`                              |
//! | `points`       | `point`                                                 |
//!
//! The analyzer chooses among the signatures. A new function is a row in one of these modules, a
//! line in `docs/sql/geography.md`, and a query in `tests/clients/geography.sql`.

mod accessors;
mod constructors;
mod cubes;
mod geohashes;
mod globe;
pub mod join_bounds;
mod maps;
mod notations;
mod operands;
mod plane;
mod points;
mod sphere;

use expressions::overloads::Function;

/// The schema by which a call reaches a function of an extension although a user's has its name.
pub const SCHEMA: &str = "pg_extension";

/// Returns all signatures, the preferred ones first.
pub fn functions() -> impl Iterator<Item = &'static Function> {
    let tables = [
        notations::ALL,
        constructors::ALL,
        accessors::ALL,
        plane::ALL,
        globe::ALL,
        maps::ALL,
        geohashes::ALL,
        cubes::ALL,
        points::ALL,
        join_bounds::ALL,
    ];
    tables.into_iter().flatten()
}
