//! The functions that convert and inspect single values.

use std::rc::Rc;

use super::display::display;
use crate::arguments::{Arguments, Builtin, builtin};
use crate::convert;
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::value::{Array, Value};

pub(super) const FUNCTIONS: &[Builtin] = &[
    builtin("bool", "v", |call| convert::to_bool(&call.get("v")?)),
    builtin("bytes", "v", |call| convert::to_bytes(&call.get("v")?)),
    builtin("duration", "v", |call| convert::to_duration(&call.get("v")?)),
    builtin("float", "v", |call| convert::to_float(&call.get("v")?)),
    builtin("int", "v", |call| convert::to_int(&call.get("v")?)),
    builtin("string", "v", |call| convert::to_string(&call.get("v")?)),
    builtin("time", "v", |call| convert::to_time(&call.get("v")?)),
    builtin("uint", "v", |call| convert::to_uint(&call.get("v")?)),
    builtin("display", "v", display),
    builtin("contains", "value set", contains),
    builtin("length", "<-arr", |call| {
        Ok(Value::Int(call.get::<Rc<Array>>("arr")?.values.len() as i64))
    }),
    builtin("die", "msg", |call| invalid(&*call.text("msg")?)),
];

pub(super) const TYPES: &[Builtin] = &[
    builtin("isType", "v type", |call| {
        Ok(Value::Bool(*call.get::<Value>("v")?.type_name() == *call.text("type")?))
    }),
    builtin("isNumeric", "v", |call| Ok(Value::Bool(call.get::<Value>("v")?.as_float().is_some()))),
];

pub(super) const DEBUG: &[Builtin] = &[
    builtin("null", "type", |_| Ok(Value::Null)),
    builtin("pass", "<-tables", |call| call.each(Step::Other, |_, table| Ok(table))),
];

fn contains(call: &Arguments<'_>) -> Result<Value> {
    let (value, set): (Value, Rc<Array>) = (call.get("value")?, call.get("set")?);
    match set.values.iter().find(|element| !element.is_null()) {
        _ if value.is_null() => Ok(Value::Bool(false)),
        Some(first)
            if first.type_name() != value.type_name()
                || (value.kind().is_none() && !matches!(value, Value::Duration(_))) =>
        {
            invalid(format!(
                "cannot look for a value of type {} in a set of {}",
                value.type_name(),
                first.type_name()
            ))
        }
        _ => Ok(Value::Bool(set.values.contains(&value))),
    }
}
