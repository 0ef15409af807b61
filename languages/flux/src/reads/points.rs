//! The times and values of one field of one series, while they are read.

use std::rc::Rc;

use influxql::{DataType, Value as Stored};

use crate::column::{Cells, Kind};
use crate::value::Value;

/// One of the three lists of values is in use, as `kind` says.
pub(super) struct Points {
    pub kind: Kind,
    pub times: Vec<i64>,
    floats: Vec<f64>,
    integers: Vec<i64>,
    others: Vec<Value>,
}

impl Points {
    pub(super) fn new(data_type: DataType) -> Self {
        let (times, floats, integers, others) = Default::default();
        Self { kind: kind_of(data_type), times, floats, integers, others }
    }

    pub(super) fn of(data_type: DataType, points: impl Iterator<Item = (i64, Stored)>) -> Self {
        let mut all = Self::new(data_type);
        all.extend(points);
        all
    }

    /// Adds the points that are not null, and returns the memory that they take.
    pub(super) fn extend(&mut self, points: impl Iterator<Item = (i64, Stored)>) -> usize {
        let (before, mut strings) = (self.bytes(), 0);
        for (time, value) in points {
            strings += string_bytes(&value);
            match value {
                Stored::Float(value) => self.floats.push(value),
                // Sums of either kind of integer come as signed ones.
                Stored::Integer(sum) if self.kind == Kind::UInt => {
                    self.others.push(Value::UInt(sum.cast_unsigned()))
                }
                Stored::Integer(value) => self.integers.push(value),
                Stored::Unsigned(value) => self.others.push(Value::UInt(value)),
                Stored::Boolean(value) => self.others.push(Value::Bool(value)),
                Stored::String(text) => self.others.push(Value::from(&*text)),
                Stored::Null | Stored::Time(_) => continue,
            }
            self.times.push(time);
        }
        self.bytes() - before + strings
    }

    /// Returns the times and the values, sorted by time.
    pub(super) fn sorted(self) -> (Vec<i64>, Cells) {
        fn arranged<T: Clone>(values: Vec<T>, order: &[usize]) -> Vec<T> {
            if order.is_empty() {
                values
            } else {
                order.iter().map(|row| values[*row].clone()).collect()
            }
        }
        let mut order = Vec::new();
        if !self.times.is_sorted() {
            order.extend(0..self.times.len());
            order.sort_by_key(|row| self.times[*row]);
        }
        let cells = match self.kind {
            Kind::Float => Cells::Floats(Rc::new(arranged(self.floats, &order))),
            Kind::Int => Cells::Integers(Rc::new(arranged(self.integers, &order))),
            _ => Cells::Values(Rc::new(arranged(self.others, &order))),
        };
        (arranged(self.times, &order), cells)
    }

    fn bytes(&self) -> usize {
        let numbers = self.times.capacity() + self.floats.capacity() + self.integers.capacity();
        let own = if numbers == 0 { 0 } else { size_of::<Self>() };
        own + numbers * size_of::<i64>() + self.others.capacity() * size_of::<Value>()
    }
}

pub(super) fn kind_of(data_type: DataType) -> Kind {
    match data_type {
        DataType::Float => Kind::Float,
        DataType::Integer => Kind::Int,
        DataType::Unsigned => Kind::UInt,
        DataType::Boolean => Kind::Bool,
        _ => Kind::String,
    }
}

pub(super) fn string_bytes(value: &Stored) -> usize {
    if let Stored::String(text) = value { size_of::<Stored>() + text.len() } else { 0 }
}
