//! Built-in functions, and how they read their arguments and add steps to plans.

use std::rc::Rc;

use go_regex::Pattern;

use crate::context::Context;
use crate::error::{Error, Result, invalid};
use crate::interpret::call;
use crate::packages;
use crate::plan::{Operation, Plan, Step, Stream};
use crate::syntax::Position;
use crate::table::{Table, Tables};
use crate::time::{Duration, Location};
use crate::value::{Array, Closure, Dictionary, Record, Text, Value, depth_around};

/// The estimated memory of a node of a plan.
const PLAN_BYTES: usize = 1024;

pub(crate) struct Builtin {
    pub(crate) name: &'static str,
    /// The names, separated by spaces. If the first takes what is piped, `<-` is before it.
    pub(crate) parameters: &'static str,
    body: fn(&Arguments<'_>) -> Result<Value>,
}

/// One call of a built-in function.
pub(crate) struct Arguments<'a> {
    pub(crate) ctx: &'a Rc<Context>,
    pub(crate) builtin: &'static Builtin,
    pub(crate) position: Position,
    pub(crate) named: &'a [(&'a str, Value)],
    pub(crate) piped: Option<Value>,
}

/// A Rust type that an argument can be read as.
pub(crate) trait FromValue: Sized {
    fn from_value(value: &Value) -> Result<Self>;
}

pub(crate) const fn builtin(
    name: &'static str,
    parameters: &'static str,
    body: fn(&Arguments<'_>) -> Result<Value>,
) -> Builtin {
    Builtin { name, parameters, body }
}

impl Arguments<'_> {
    pub(crate) fn run(&self) -> Result<Value> {
        let after_pipe = self.builtin.parameters.strip_prefix("<-");
        let parameters = after_pipe.unwrap_or(self.builtin.parameters);
        for (name, value) in self.named {
            if !parameters.split_ascii_whitespace().any(|parameter| parameter == *name) {
                return invalid(format!(
                    "found unexpected argument {name}; the parameters are ({})",
                    parameters.replace(' ', ", ")
                ));
            }
            self.ctx.meter.work_on_bytes(value.bytes())?;
        }
        if self.piped.is_some() && after_pipe.is_none() {
            return invalid("the function takes nothing from |>");
        }
        self.ctx.admit((self.builtin.body)(self)?)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Value> {
        let is_piped = || self.builtin.parameters[2..].split(' ').next() == Some(name);
        let named = || self.named.iter().find(|(own, _)| *own == name).map(|(_, value)| value);
        self.piped.as_ref().filter(|_| is_piped()).or_else(named)
    }

    pub(crate) fn optional<T: FromValue>(&self, name: &str) -> Result<Option<T>> {
        self.find(name)
            .map(T::from_value)
            .transpose()
            .or_else(|error| invalid(format!("{error} (argument {name})")))
    }

    pub(crate) fn get<T: FromValue>(&self, name: &str) -> Result<T> {
        self.optional(name)?
            .ok_or_else(|| Error::invalid(format!("missing required argument {name}")))
    }

    pub(crate) fn or<T: FromValue>(&self, name: &str, default: T) -> Result<T> {
        Ok(self.optional(name)?.unwrap_or(default))
    }

    pub(crate) fn text(&self, name: &str) -> Result<Text> {
        self.get(name)
    }

    pub(crate) fn text_or(&self, name: &str, default: &str) -> Result<Text> {
        self.or(name, default.into())
    }

    /// Reads one of some words, of which the first is the default.
    pub(crate) fn choice(&self, name: &str, words: &[&'static str]) -> Result<&'static str> {
        let given = self.text_or(name, words[0])?;
        let found = words.iter().find(|word| ***word == *given);
        found.copied().ok_or_else(|| {
            Error::invalid(format!("{name} is {given:?}, but must be one of {words:?}"))
        })
    }

    pub(crate) fn positive(&self, name: &str) -> Result<usize> {
        match self.get(name)? {
            0 => invalid(format!("{name} must be greater than 0")),
            count => Ok(count),
        }
    }

    /// Reads a positive duration as nanoseconds; a second by default.
    pub(crate) fn unit(&self, name: &str) -> Result<i64> {
        match self.or(name, Duration::SECOND)?.approximate() {
            ..=0 => invalid(format!("{name} must be greater than 0")),
            unit => Ok(unit),
        }
    }

    pub(crate) fn column(&self) -> Result<Text> {
        self.text_or("column", "_value")
    }

    pub(crate) fn columns(&self) -> Result<Vec<Text>> {
        self.or("columns", vec!["_value".into()])
    }

    pub(crate) fn time_column(&self) -> Result<Text> {
        self.text_or("timeColumn", "_time")
    }

    pub(crate) fn location(&self) -> Result<Location> {
        Ok(self.optional("location")?.unwrap_or_else(|| self.ctx.location.borrow().clone()))
    }

    /// Reads a time, or a duration from now.
    pub(crate) fn time(&self, name: &str) -> Result<i64> {
        match self.get(name)? {
            Value::Time(time) => Ok(time),
            Value::Duration(duration) => Ok(duration.after(self.ctx.now.get())),
            other => invalid(format!(
                "expected time or duration but found {} (argument {name})",
                other.type_name()
            )),
        }
    }

    /// Reads a function that will be called with the given arguments.
    pub(crate) fn function(&self, name: &str, parameters: &[&str]) -> Result<Rc<Closure>> {
        let closure: Rc<Closure> = self.get(name)?;
        let own = &closure.lambda.parameters;
        let takes_all =
            parameters.iter().all(|name| own.iter().any(|parameter| *parameter.name == **name));
        if !takes_all
            || own.iter().any(|parameter| {
                parameter.default.is_none() && !parameters.contains(&&*parameter.name)
            })
        {
            return invalid(format!("{name} must have the parameters ({})", parameters.join(", ")));
        }
        Ok(closure)
    }

    pub(crate) fn input(&self) -> Result<Stream> {
        self.get("tables")
    }

    /// Pipes a stream into another built-in function.
    pub(crate) fn pipe(
        &self,
        input: Value,
        function: &str,
        named: &[(&str, Value)],
    ) -> Result<Value> {
        call(self.ctx, &packages::global(self.ctx, function)?, named, Some(input), self.position)
    }

    /// Makes a node that may give its tables any group keys.
    pub(crate) fn plan(
        &self,
        step: Step,
        inputs: Vec<Stream>,
        operation: Operation,
    ) -> Result<Plan> {
        let arguments = || self.named.iter().map(|(_, value)| value).chain(&self.piped);
        self.ctx.values.grow(PLAN_BYTES + arguments().map(Value::bytes).sum::<usize>())?;
        Ok(Plan {
            bounds: inputs.iter().filter_map(|input| input.bounds).reduce(|a, b| a.union(b)),
            depth: inputs
                .iter()
                .map(|input| input.depth + 1)
                .fold(depth_around(arguments()), usize::max),
            has_series_keys: false,
            function: self.builtin.name,
            position: self.position,
            step,
            inputs,
            operation,
        })
    }

    /// Makes a node with one input.
    pub(crate) fn transform(
        &self,
        step: Step,
        input: Stream,
        operation: impl Fn(&Rc<Context>, Tables) -> Result<Tables> + 'static,
    ) -> Result<Plan> {
        self.plan(
            step,
            vec![input],
            Box::new(move |ctx, mut inputs| operation(ctx, inputs.remove(0))),
        )
    }

    /// Makes a stream of tables that are at hand.
    pub(crate) fn literal(&self, tables: Vec<Table>) -> Result<Value> {
        self.ctx.values.grow(tables.iter().map(Table::bytes).sum())?;
        Ok(self
            .plan(
                Step::Other,
                Vec::new(),
                Box::new(move |_, _| Ok(Box::new(tables.clone().into_iter().map(Ok)))),
            )?
            .into())
    }

    /// Adds a step that changes each table by itself, and leaves its group key as it is.
    pub(crate) fn each(
        &self,
        step: Step,
        change: impl Fn(&Rc<Context>, Table) -> Result<Table> + 'static,
    ) -> Result<Value> {
        self.each_or_none(step, move |ctx, table| change(ctx, table).map(Some))
    }

    /// Like `each`, for a step that may drop tables.
    pub(crate) fn each_or_none(
        &self,
        step: Step,
        change: impl Fn(&Rc<Context>, Table) -> Result<Option<Table>> + 'static,
    ) -> Result<Value> {
        self.each_shared(step, Rc::new(change))
    }

    /// This is not generic, so it is compiled once for all steps.
    fn each_shared(&self, step: Step, change: Change<Option<Table>>) -> Result<Value> {
        let plan =
            self.transform(step, self.input()?, move |ctx, tables| {
                let (ctx, change) = (Rc::clone(ctx), Rc::clone(&change));
                Ok(Box::new(tables.filter_map(move |table| {
                    table.and_then(|table| change(&ctx, table)).transpose()
                })))
            })?;
        Ok(Plan { has_series_keys: plan.inputs[0].has_series_keys, ..plan }.into())
    }
}

/// What a step makes of one table.
pub(crate) type Change<T> = Rc<dyn Fn(&Rc<Context>, Table) -> Result<T>>;

impl From<Plan> for Value {
    fn from(plan: Plan) -> Self {
        Self::Stream(Rc::new(plan))
    }
}

/// Reads a type from one variant. This is a macro because a function cannot take a pattern.
macro_rules! from_variant {
    ($type:ty, $variant:ident, $name:literal) => {
        impl FromValue for $type {
            fn from_value(value: &Value) -> Result<Self> {
                match value {
                    Value::$variant(inner) => Ok(Clone::clone(inner)),
                    _ => invalid(format!("expected {} but found {}", $name, value.type_name())),
                }
            }
        }
    };
}

from_variant!(bool, Bool, "bool");
from_variant!(i64, Int, "int");
from_variant!(u64, UInt, "uint");
from_variant!(f64, Float, "float");
from_variant!(Text, String, "string");
from_variant!(Duration, Duration, "duration");
from_variant!(Pattern, Regex, "regexp");
from_variant!(Rc<Array>, Array, "array");
from_variant!(Rc<Record>, Record, "record");
from_variant!(Rc<Dictionary>, Dictionary, "dictionary");
from_variant!(Rc<Closure>, Closure, "a function of the script");
from_variant!(Stream, Stream, "stream");

impl FromValue for Value {
    fn from_value(value: &Value) -> Result<Self> {
        Ok(value.clone())
    }
}

impl FromValue for usize {
    fn from_value(value: &Value) -> Result<Self> {
        i64::from_value(value)?.try_into().or_else(|_| invalid("the number must not be negative"))
    }
}

impl<T: FromValue> FromValue for Vec<T> {
    fn from_value(value: &Value) -> Result<Self> {
        Rc::<Array>::from_value(value)?.values.iter().map(T::from_value).collect()
    }
}

impl FromValue for Location {
    fn from_value(value: &Value) -> Result<Self> {
        let record = Rc::<Record>::from_value(value)?;
        match (record.get("zone"), record.get("offset")) {
            (Some(Value::String(zone)), Some(Value::Duration(offset))) => Self::new(zone, *offset),
            _ => invalid("a location has a zone and an offset; make it with timezone.location()"),
        }
    }
}
