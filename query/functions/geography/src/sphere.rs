//! Shapes on the unit sphere, whose edges are the shorter arcs of great circles.
//!
//! Positions are vectors, so the poles and the date line are no special cases. A ring encloses the
//! smaller of its two sides, in whichever direction it runs.

use std::f64::consts::TAU;
use std::ops::{Add, Mul, Sub};

use values::error::Result;
use values::spatial::{Figure, Position, invalid};
use values::token;

/// Positions that are nearer than this angle are one: a hundredth of a millimetre on the Earth.
const TOLERANCE: f64 = 1.5e-12;

#[derive(Clone, Copy)]
pub(crate) struct Vector([f64; 3]);

/// The edges and the areas of a shape. A point is an edge of no length.
#[derive(Default)]
pub(crate) struct Outline {
    edges: Vec<Edge>,
    /// One position of each part.
    samples: Vec<Vector>,
    /// The rings of each polygon, the outer one first.
    polygons: Vec<Vec<Vec<Vector>>>,
}

struct Edge {
    ends: [Vector; 2],
    /// The axis of its circle, unless it has no length.
    axis: Option<Vector>,
    chord: f64,
}

impl Outline {
    pub(crate) fn of(figure: &Figure) -> Result<Self> {
        let mut outline = Self::default();
        for part in figure.parts() {
            let paths: Vec<_> = part.paths().into_iter().map(vectors).collect();
            outline.samples.push(paths[0][0]);
            for ends in paths.iter().flat_map(|path| path.windows(path.len().min(2))) {
                outline.edges.push(Edge::new([ends[0], ends[ends.len() - 1]])?);
            }
            if matches!(part, Figure::Polygon(_)) {
                outline.polygons.push(paths);
            }
        }
        Ok(outline)
    }

    pub(crate) fn has_area(&self) -> bool {
        !self.polygons.is_empty()
    }

    /// Returns the two nearest positions of two shapes, twice the same if they meet; `None` if one is empty.
    pub(crate) fn nearest(&self, other: &Self) -> Result<Option<[Vector; 2]>> {
        for (area, shape) in [(self, other), (other, self)] {
            for &sample in &shape.samples {
                if area.encloses(sample)? {
                    return Ok(Some([sample; 2]));
                }
            }
        }
        let (mut best, mut gap) = (None, f64::INFINITY);
        for own in &self.edges {
            token::check()?;
            for edge in &other.edges {
                if (own.ends[0] - edge.ends[0]).length() - own.chord - edge.chord > gap {
                    continue;
                }
                let there = own.ends.map(|end| [end, edge.nearest(end)]);
                let back = edge.ends.map(|end| [own.nearest(end), end]);
                let crossing = own.crossing(edge).map(|at| [at; 2]);
                for [from, to] in there.into_iter().chain(back).chain(crossing) {
                    match (from - to).length() {
                        ..TOLERANCE => return Ok(Some([from; 2])),
                        chord if chord < gap => (best, gap) = (Some([from, to]), chord),
                        _ => {}
                    }
                }
            }
        }
        Ok(best)
    }

    /// Returns whether no position on the edges of another shape lies outside of this one.
    pub(crate) fn covers_edges(&self, other: &Self) -> Result<bool> {
        for edge in &other.edges {
            // Between two places where it meets this shape's edges, it is all inside or all outside.
            let mut stops = edge.ends.to_vec();
            for own in self.edges.iter().filter(|_| edge.axis.is_some()) {
                stops.extend(edge.crossing(own));
                stops.extend(own.ends.into_iter().filter(|end| edge.touches(*end)));
            }
            let along = |stop: &Vector| (*stop - edge.ends[0]).length();
            stops.sort_by(|one, other| along(one).total_cmp(&along(other)));
            for middle in stops.windows(2).map(|ends| (ends[0] + ends[1]).unit()) {
                if !self.encloses(middle)? && !self.edges.iter().any(|own| own.touches(middle)) {
                    return Ok(false);
                }
            }
        }
        Ok(!other.edges.is_empty())
    }

    /// Returns the least and the greatest coordinate on an axis through the centre of the sphere.
    pub(crate) fn range(&self, axis: usize) -> Result<Option<(f64, f64)>> {
        let reach = |sign: f64| -> Result<Option<f64>> {
            let pole = Vector([0, 1, 2].map(|at| if at == axis { sign } else { 0.0 }));
            let reaches = self.edges.iter().map(|edge| edge.nearest(pole).dot(pole));
            Ok(if self.encloses(pole)? { Some(1.0) } else { reaches.reduce(f64::max) })
        };
        Ok(reach(-1.0)?.map(|least| -least).zip(reach(1.0)?))
    }

    /// The answer for a position on an edge is either.
    fn encloses(&self, point: Vector) -> Result<bool> {
        token::check()?;
        let is_in = |ring: &Vec<Vector>| area_without(ring, point) > TAU;
        Ok(self.polygons.iter().any(|rings| is_in(&rings[0]) && !rings[1..].iter().any(is_in)))
    }
}

/// Returns the area that a ring encloses.
pub(crate) fn area(ring: &[Position]) -> f64 {
    let ring = vectors(ring);
    let side = area_without(&ring, ring[0] * -1.0);
    side.min(2.0 * TAU - side)
}

/// Returns the area of the side of a ring on which a point does not lie. That is the sum of the signed
/// triangles between its edges and the point's antipode, here with differences that keep their digits.
fn area_without(ring: &[Vector], point: Vector) -> f64 {
    let triangles = ring.windows(2).map(|ends| {
        let (from, to) = (ends[0] - point, ends[1] - point);
        2.0 * point.dot(from.cross(ends[1] - ends[0])).atan2(from.dot(to))
    });
    triangles.sum::<f64>().abs()
}

fn vectors(path: &[Position]) -> Vec<Vector> {
    path.iter().copied().map(Vector::of).collect()
}

impl Edge {
    fn new(ends @ [from, to]: [Vector; 2]) -> Result<Self> {
        if (from + to).length() < TOLERANCE {
            return Err(invalid("an edge of a geography joins two antipodes")
                .hint("add a point between them"));
        }
        let chord = (to - from).length();
        Ok(Self { ends, axis: (chord > TOLERANCE).then(|| from.cross(to - from).unit()), chord })
    }

    /// Returns whether a position of its circle lies between its ends.
    fn spans(&self, point: Vector) -> bool {
        (self.ends[0] - point).dot(self.ends[1] - point) <= 0.0
    }

    fn nearest(&self, point: Vector) -> Vector {
        let [from, to] = self.ends;
        let foot = self.axis.map(|axis| axis.cross(point).cross(axis).unit());
        let end = if (from - point).length() <= (to - point).length() { from } else { to };
        foot.filter(|foot| self.spans(*foot)).unwrap_or(end)
    }

    fn touches(&self, point: Vector) -> bool {
        (self.nearest(point) - point).length() < TOLERANCE
    }

    fn crossing(&self, other: &Self) -> Option<Vector> {
        let (axis, [from, to]) = (self.axis?, other.ends);
        let (before, after) = (axis.dot(from), axis.dot(to));
        let point = (before * after < 0.0).then(|| (from * after.abs() + to * before.abs()).unit());
        point.filter(|point| self.spans(*point))
    }
}

impl Vector {
    pub(crate) fn of([longitude, latitude, _]: Position) -> Self {
        let ((y, x), (z, radius)) =
            (longitude.to_radians().sin_cos(), latitude.to_radians().sin_cos());
        Self([radius * x, radius * y, z])
    }

    pub(crate) fn position(self) -> Position {
        let [x, y, z] = self.0;
        [y.atan2(x).to_degrees(), z.atan2(x.hypot(y)).to_degrees(), 0.0]
    }

    pub(crate) fn angle(self, other: Self) -> f64 {
        2.0 * (self - other).length().atan2((self + other).length())
    }

    fn dot(self, other: Self) -> f64 {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        a * x + b * y + c * z
    }

    fn cross(self, other: Self) -> Self {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        Self([b * z - c * y, c * x - a * z, a * y - b * x])
    }

    fn length(self) -> f64 {
        self.dot(self).sqrt()
    }

    fn unit(self) -> Self {
        self * self.length().recip()
    }
}

impl Add for Vector {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        Self([a + x, b + y, c + z])
    }
}

impl Sub for Vector {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let ([a, b, c], [x, y, z]) = (self.0, other.0);
        Self([a - x, b - y, c - z])
    }
}

impl Mul<f64> for Vector {
    type Output = Self;

    fn mul(self, factor: f64) -> Self {
        Self(self.0.map(|number| number * factor))
    }
}
