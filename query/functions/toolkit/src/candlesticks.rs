//! `candlestick_agg` and `candlestick`. The volume is unknown as soon as that of one trade is.

use series_functions::{Price, Prices};
use values::error::Result;

use crate::aggregate::{State, aggregate, merge, rollup};
use crate::cells::{Cell, Row};
use crate::encoding::encode_fields;
use crate::function::Type::{Number, Summary, Time};
use crate::function::{Function, Parameter, accessor, scalar};

const SUMMARY: Parameter = ("candlestick", Summary("candlestick"));

#[derive(Debug)]
struct Candlestick {
    prices: Prices,
    volume: Option<f64>,
    /// The sum of price times volume.
    turnover: f64,
}
encode_fields!(Candlestick: prices, volume, turnover);
encode_fields!(Prices: open, high, low, close);

pub(crate) fn functions() -> Vec<Function> {
    let time = ("ts", Time);
    let [price, open, high, low, close, volume] =
        ["price", "open", "high", "low", "close", "volume"].map(|name| (name, Number));
    let mut all = vec![
        aggregate("candlestick_agg", &[time, price, volume], SUMMARY.1, |state, row| {
            let (price, volume) = (row.number(1), row.optional(2, Row::number));
            merge(state, Candlestick::at(row.time(0), [price; 4], price, volume))
        })
        .taking_null(2),
        scalar("candlestick", &[time, open, high, low, close, volume], SUMMARY.1, |row| {
            let prices @ [_, high, low, close] = [1, 2, 3, 4].map(|at| row.number(at));
            let (typical, volume) = ((high + low + close) / 3.0, row.optional(5, Row::number));
            Ok(Cell::summary(SUMMARY.1, &Candlestick::at(row.time(0), prices, typical, volume)))
        })
        .taking_null(5),
        rollup::<Candlestick>("rollup", SUMMARY),
        accessor("volume", SUMMARY, Number, |it: &Candlestick| it.volume),
        accessor("vwap", SUMMARY, Number, |it: &Candlestick| {
            Some(it.turnover / it.volume.filter(|all| *all > 0.0 && it.turnover.is_finite())?)
        }),
    ];
    let mut declare = |value, time, pick: fn(&Prices) -> Price| {
        all.push(accessor(value, SUMMARY, Number, move |it: &Candlestick| pick(&it.prices).0));
        all.push(accessor(time, SUMMARY, Time, move |it: &Candlestick| pick(&it.prices).1));
    };
    declare("open", "open_time", |prices| prices.open);
    declare("high", "high_time", |prices| prices.high);
    declare("low", "low_time", |prices| prices.low);
    declare("close", "close_time", |prices| prices.close);
    all
}

impl Candlestick {
    fn at(time: i64, prices: [f64; 4], typical_price: f64, volume: Option<f64>) -> Self {
        let [open, high, low, close] = prices.map(|price| (price, time));
        let turnover = typical_price * volume.unwrap_or_default();
        Self { prices: Prices { open, high, low, close }, volume, turnover }
    }
}

impl State for Candlestick {
    fn merge(&mut self, other: Self) -> Result<()> {
        self.prices.join(other.prices);
        self.volume = self.volume.zip(other.volume).map(|(own, other)| own + other);
        self.turnover += other.turnover;
        Ok(())
    }
}
