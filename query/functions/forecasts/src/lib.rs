//! Forecasts of time series with their intervals. Nothing here knows syntax or tables.
//!
//! | module      | holds                                                       |
//! |-------------|-------------------------------------------------------------|
//! | `function`  | the function of a group's readings, and its arguments       |
//! | `grid`      | readings at even steps, and the times of the steps to come  |
//! | `smoothing` | the model, and the limits within which its library is safe  |

mod function;
mod grid;
mod smoothing;

pub use function::{FUNCTION, scalars};
