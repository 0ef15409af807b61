//! The search that fits `holtWinters`: Nelder-Mead with the adaptive coefficients of Gao and Han.
//!
//! Flux has the model of InfluxQL but another search, which finds other minima. Forecasts depend on
//! the path of the search, and so on the order of the arithmetic here.

use influxql::{Fitting, Meter, Result, squared_error};

pub(super) const FITTING: Fitting = Fitting { missing_factor: 1.0, search };

const FIRST_EDGE: f64 = 0.05;
/// The search ends when the error has not fallen by `GAIN_MIN` within `IDLE_STEPS_MAX` steps.
const GAIN_MIN: f64 = 1e-4;
const IDLE_STEPS_MAX: usize = 100;
const VALUES_BETWEEN_CHECKS: usize = 4096;
const STEPS_MAX: usize = 100_000;

/// The error of a model, and the model.
type Vertex = (f64, Vec<f64>);

struct Simplex<'a> {
    observed: &'a [f64],
    /// From the best to the worst.
    vertices: Vec<Vertex>,
    /// The center of all but the worst.
    center: Vec<f64>,
}

fn search(start: &[f64], observed: &[f64], meter: &mut Meter) -> Result<Vertex> {
    let mut simplex = Simplex { observed, vertices: Vec::new(), center: Vec::new() };
    let corner = |axis| {
        start
            .iter()
            .enumerate()
            .map(|(place, value)| if place == axis { value + FIRST_EDGE } else { *value })
            .collect()
    };
    simplex.reset((0..=start.len()).map(corner).collect(), meter)?;
    let (mut record, mut idle_steps) = (simplex.vertex(start.to_vec()).0, 0);
    for step in 0..STEPS_MAX {
        if step.is_multiple_of(VALUES_BETWEEN_CHECKS.div_ceil(observed.len())) {
            meter.check()?;
        }
        idle_steps += 1;
        if record - simplex.vertices[0].0 > GAIN_MIN {
            (record, idle_steps) = (simplex.vertices[0].0, 0);
        }
        if idle_steps == IDLE_STEPS_MAX {
            break;
        }
        simplex.step(meter)?;
    }
    Ok(simplex.vertices.swap_remove(0))
}

impl Simplex<'_> {
    fn vertex(&self, model: Vec<f64>) -> Vertex {
        (squared_error(&mut model.clone(), self.observed), model)
    }

    fn reset(&mut self, models: Vec<Vec<f64>>, meter: &mut Meter) -> Result<()> {
        let size = models.len() - 1;
        self.vertices.clear();
        for model in models {
            if size * self.observed.len() > VALUES_BETWEEN_CHECKS {
                meter.check()?;
            }
            self.vertices.push(self.vertex(model));
        }
        self.vertices.sort_by(|a, b| a.0.total_cmp(&b.0));
        let sum =
            |place: usize| self.vertices[..size].iter().map(|(_, model)| model[place]).sum::<f64>();
        self.center = (0..size).map(|place| sum(place) / size as f64).collect();
        Ok(())
    }

    fn step(&mut self, meter: &mut Meter) -> Result<()> {
        let share = 1.0 / self.center.len() as f64;
        let Some(better) = self.improve_worst(share) else {
            let best = &self.vertices[0].1;
            let shrink = |(_, model): &Vertex| {
                model
                    .iter()
                    .zip(best)
                    .map(|(value, best)| best + (1.0 - share) * (value - best))
                    .collect()
            };
            return self.reset(self.vertices.iter().map(shrink).collect(), meter);
        };
        self.vertices.pop();
        let rank = self.vertices.partition_point(|(error, _)| *error < better.0);
        self.vertices.insert(rank, better);
        let (entered, left) = (&self.vertices[rank].1, &self.vertices[self.center.len()].1);
        for (place, center) in self.center.iter_mut().enumerate() {
            *center = *center - share * left[place] + share * entered[place];
        }
        Ok(())
    }

    /// Looks for a better vertex on the line from the worst through the center.
    fn improve_worst(&self, share: f64) -> Option<Vertex> {
        let [(lowest, _), .., (second, _), (highest, worst)] = &self.vertices[..] else {
            return None;
        };
        let beyond = |scale: f64| {
            self.vertex(
                self.center
                    .iter()
                    .zip(worst)
                    .map(|(center, worst)| center + scale * (center - worst))
                    .collect(),
            )
        };
        let (reflected, contraction) = (beyond(1.0), 0.75 - share / 2.0);
        match reflected.0 {
            error if error < *lowest => {
                Some(beyond(1.0 + 2.0 * share)).filter(|far| far.0 < error).or(Some(reflected))
            }
            error if error < *second => Some(reflected),
            error if error < *highest => Some(beyond(contraction)).filter(|near| near.0 <= error),
            _ => Some(beyond(-contraction)).filter(|inside| inside.0 < *highest),
        }
    }
}
