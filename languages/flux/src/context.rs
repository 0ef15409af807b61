//! What the steps of one script share: its source, its meter, its options and its results.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use go_regex::Pattern;

use crate::error::{Error, Result, over_limit};
use crate::meter::{Meter, Reservation};
use crate::parser::TEXT_BYTES_MAX;
use crate::plan::{BucketName, Stream};
use crate::source::Source;
use crate::time::Location;
use crate::value::{Text, Value};

/// How deep values may hold each other. The steps of a stream count as well.
pub(crate) const DEPTH_MAX: usize = 500;
const CALLS_MAX: usize = 100;
const PATTERNS_CACHED_MAX: usize = 16;
/// The estimated memory of a regular expression, and of one with counts or Unicode classes.
const PATTERN_BYTES: usize = 32 << 10;
const LARGE_PATTERN_BYTES: usize = 2 << 20;
/// The stack that calls may use. The rest is for what the limits of depth allow inside a call.
const CALL_STACK_BYTES_MAX: usize = crate::STACK_BYTES / 4;

pub(crate) struct Context {
    pub(crate) source: Rc<dyn Source>,
    pub(crate) meter: Meter,
    /// The time at which the script began.
    pub(crate) system_time: i64,
    pub(crate) now: Cell<i64>,
    pub(crate) location: RefCell<Location>,
    /// The calls of `yield` and `to`, which run even if nothing uses their tables.
    pub(crate) effects: RefCell<Vec<Stream>>,
    /// Whether the statements have ended, and the results are being computed.
    pub(crate) is_planned: Cell<bool>,
    /// The memory of values. That of a call is given back if it returns a scalar.
    pub(crate) values: Reservation,
    patterns: RefCell<HashMap<Text, Pattern>>,
    calls: Cell<usize>,
    stack_start: usize,
}

impl Context {
    pub(crate) fn new(source: Rc<dyn Source>, meter: Meter, now: i64) -> Self {
        Self {
            source,
            values: meter.reservation(),
            meter,
            system_time: now,
            now: Cell::new(now),
            location: RefCell::default(),
            effects: RefCell::default(),
            is_planned: Cell::new(false),
            patterns: RefCell::default(),
            calls: Cell::new(0),
            stack_start: stack_address(),
        }
    }

    /// Counts a value that has just been made.
    pub(crate) fn admit(&self, value: Value) -> Result<Value> {
        if value.depth() > DEPTH_MAX {
            return over_limit(format!("values or steps are nested more than {DEPTH_MAX} deep"));
        }
        self.values.grow(value.bytes())?;
        Ok(value)
    }

    /// Fails unless there is memory for `count` things that are about to be made.
    pub(crate) fn afford(&self, count: usize, bytes_each: usize) -> Result<()> {
        self.meter.reserve(count.saturating_mul(bytes_each)).map(drop)
    }

    /// Runs the body of a function.
    pub(crate) fn in_call<T>(&self, body: impl FnOnce() -> Result<T>) -> Result<T> {
        let calls = self.calls.get();
        if calls >= CALLS_MAX || self.stack_start.abs_diff(stack_address()) > CALL_STACK_BYTES_MAX {
            return over_limit(format!(
                "calls are nested too deep; at most {CALLS_MAX} are allowed"
            ));
        }
        self.calls.set(calls + 1);
        let result = body();
        self.calls.set(calls);
        result
    }

    /// Runs something whose values are dead or counted elsewhere when it ends.
    pub(crate) fn temporarily<T>(&self, body: impl FnOnce() -> Result<T>) -> Result<T> {
        let (bytes, effects) = (self.values.bytes(), self.effects.borrow().len());
        let result = body();
        if self.effects.borrow().len() == effects {
            self.values.shrink_to(bytes);
        }
        result
    }

    /// Compiles a regular expression, which scripts often do for every row.
    pub(crate) fn pattern(&self, text: Text) -> Result<Pattern> {
        let mut patterns = self.patterns.borrow_mut();
        if let Some(pattern) = patterns.get(&text) {
            return Ok(pattern.clone());
        }
        if patterns.len() == PATTERNS_CACHED_MAX {
            patterns.clear();
        }
        let pattern = compile(&text, &self.values)?;
        Ok(patterns.entry(text).or_insert(pattern).clone())
    }

    pub(crate) fn bucket_name(&self, bucket: &BucketName) -> Result<String> {
        match bucket {
            BucketName::Name(name) => Ok(name.to_string()),
            BucketName::Id(id) => {
                let found = self.source.buckets()?.into_iter().find(|bucket| bucket.id == **id);
                found
                    .map(|bucket| bucket.name)
                    .ok_or_else(|| Error::invalid(format!("no bucket has the ID {id:?}")))
            }
        }
    }
}

/// Compiles a regular expression, and counts its memory.
pub(crate) fn compile(text: &str, memory: &Reservation) -> Result<Pattern> {
    if text.len() > TEXT_BYTES_MAX {
        return over_limit(format!("a regular expression is longer than {TEXT_BYTES_MAX} bytes"));
    }
    let is_large = text.len() * 64 > PATTERN_BYTES
        || ["{", r"\p", r"\P"].iter().any(|part| text.contains(part));
    memory.grow(if is_large { LARGE_PATTERN_BYTES } else { PATTERN_BYTES })?;
    Pattern::new(text).map_err(Error::invalid)
}

fn stack_address() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}
