//! Shapes as the arguments of a call.
//!
//! A constant or large shape is read and prepared once in a batch, because a geofence meets many rows.

use std::cell::OnceCell;
use std::rc::Rc;

use expressions::overloads::Row;
use values::error::Result;
use values::spatial::{self, Spatial, invalid};

use crate::constructors::of_box;

/// The length of a stored point with its height and SRID. Points are faster to read than to look up.
const POINT_BYTES_MAX: usize = 66;

/// A shape, and what has been derived from it.
pub(crate) struct Operand {
    pub(crate) value: Spatial,
    pub(crate) planar: OnceCell<geo::Geometry>,
    pub(crate) validity: OnceCell<Result<()>>,
    pub(crate) spherical: OnceCell<Result<crate::sphere::Outline>>,
}

/// The methods of a [`Row`] that read shapes.
pub(crate) trait ShapeArguments {
    /// Gives a shape the reference system of an argument, unless that is left out.
    fn with_srid(&self, at: usize, value: Spatial) -> Result<Option<Spatial>>;

    /// Reads the first argument.
    fn shape(&self) -> Result<Spatial>;

    fn operand(&self, at: usize) -> Result<Rc<Operand>>;

    /// Reads the first two arguments, which must have one reference system.
    fn pair(&self) -> Result<[Rc<Operand>; 2]>;
}

impl ShapeArguments for Row<'_> {
    fn with_srid(&self, at: usize, value: Spatial) -> Result<Option<Spatial>> {
        let srid = spatial::srid(self.integer_or(at, value.srid.into()))?;
        Ok(Some(Spatial { srid, ..value }))
    }

    fn shape(&self) -> Result<Spatial> {
        parse(self.text(0))
    }

    fn operand(&self, at: usize) -> Result<Rc<Operand>> {
        self.prepared(at, POINT_BYTES_MAX, |text| {
            let (planar, validity, spherical) = Default::default();
            Ok(Operand { value: parse(text)?, planar, validity, spherical })
        })
    }

    fn pair(&self) -> Result<[Rc<Operand>; 2]> {
        let [left, right] = [self.operand(0)?, self.operand(1)?];
        check_srids([left.value.srid, right.value.srid]).map(|()| [left, right])
    }
}

/// Reads a shape, or a box as `ST_Extent` writes it.
fn parse(text: &str) -> Result<Spatial> {
    let corners = text.strip_prefix("BOX(").and_then(|rest| {
        let numbers =
            rest.strip_suffix(')')?.split([' ', ',']).take(5).map(|number| number.parse().ok());
        <[f64; 4]>::try_from(numbers.collect::<Option<Vec<f64>>>()?).ok()
    });
    match corners.filter(|corners| corners.iter().all(|number| number.is_finite())) {
        Some([west, south, east, north]) => {
            Ok(of_box(geo::Rect::new((west, south), (east, north))))
        }
        None => Spatial::parse(text),
    }
}

pub(crate) fn check_srids([one, other]: [i32; 2]) -> Result<()> {
    if one == other {
        return Ok(());
    }
    Err(invalid(format!("operation on mixed SRID geometries: {one} and {other}"))
        .hint("give both the same one with ST_SetSRID"))
}
