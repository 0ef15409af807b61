//! Follows a path through a document, depth first. Parts of the document are borrowed; only `.keyvalue()` copies them.
//!
//! A document that does not fit the path makes a condition unknown. Faults of the path and limits are errors there too.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::RangeInclusive;

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive};
use model::sqlstate::SQL_JSON_OBJECT_NOT_FOUND;

use crate::error::{Error, Result};
use crate::json::{Json, Part};
use crate::json_path::object_ids::Documents;
use crate::json_path::{
    DEEPEST, Method, Node, Path, Step, Value, Walk, is_mismatch, numbers, times,
};
use crate::regex::Matcher;

/// The most values that a path leads to.
const VALUES_MAX: usize = 1_000_000;
/// The most steps, comparisons and digits that one document may cost.
const WORK_MAX: usize = 50_000_000;

impl Path {
    /// Adds what a path leads to, up to an error. A condition gives true, false or null.
    ///
    /// # Errors
    /// What `strict` mode misses, what has the wrong type, and 54000 for too much work.
    pub fn follow<'a>(&'a self, walk: &'a Walk<'a>, found: &mut Vec<Value<'a>>) -> Result<()> {
        self.scope(walk, |scope| scope.add(&self.root, found))
    }

    /// Returns whether a path leads to anything.
    ///
    /// # Errors
    /// As [`Self::follow`]; in `lax` mode only before the first value.
    pub fn exists(&self, walk: &Walk<'_>) -> Result<bool> {
        self.scope(walk, |scope| scope.exists(&self.root))
    }

    fn scope<'a, T>(&self, walk: &'a Walk<'a>, run: impl FnOnce(Scope<'_, 'a>) -> T) -> T {
        let (is_strict, work, current) = (self.is_strict, &Cell::new(0), &Cow::Borrowed(walk.root));
        let variables = Documents::new(walk.variables, 1, None);
        let (documents, last_document) =
            (&Documents::new(walk.root, 0, Some(&variables)), &Cell::new(1));
        run(Scope {
            walk,
            work,
            documents,
            last_document,
            is_strict,
            skips_missing: !is_strict,
            current,
            last: 0,
        })
    }
}

#[derive(Clone, Copy)]
struct Scope<'s, 'a> {
    walk: &'a Walk<'a>,
    work: &'s Cell<usize>,
    documents: &'s Documents<'s>,
    last_document: &'s Cell<u64>,
    is_strict: bool,
    /// In `lax` mode, and after `.**`.
    skips_missing: bool,
    /// `@`.
    current: &'s Value<'a>,
    /// `last`.
    last: i64,
}

impl<'a> Scope<'_, 'a> {
    fn charge(&self, work: usize) -> Result<()> {
        crate::token::check()?;
        self.work.set(self.work.get() + work);
        if self.work.get() > WORK_MAX {
            return Err(Error::new("54000", "a JSON path takes too many steps"));
        }
        Ok(())
    }

    fn number(&self, value: &Json<'_>) -> Result<Option<BigDecimal>> {
        if let Json::Number(digits) = value {
            // Long numbers take quadratic time.
            self.charge(digits.len() * (1 + digits.len() / 1_000))?;
        }
        Ok(numbers::read(value))
    }

    fn add(&self, node: &'a Node, found: &mut Vec<Value<'a>>) -> Result<()> {
        let value = match node {
            Node::Root => Cow::Borrowed(self.walk.root),
            Node::Current => self.current.clone(),
            Node::Last => Cow::Owned(numbers::written(&self.last.into())),
            Node::Literal(value) => Cow::Borrowed(value),
            Node::Variable(_) if matches!(self.walk.variables, Json::Null) => {
                Cow::Borrowed(self.walk.variables)
            }
            Node::Variable(name) => {
                let missing =
                    || Error::new("42704", format!("could not find jsonpath variable \"{name}\""));
                Cow::Borrowed(&self.walk.variables.field(name).ok_or_else(missing)?.value)
            }
            Node::Steps(start, steps) => {
                return self
                    .values(start)?
                    .into_iter()
                    .try_for_each(|value| self.steps(value, steps, found));
            }
            Node::Signed(sign, inner) => {
                for value in self.operands(inner)? {
                    let number = self.number(&value)?.ok_or_else(|| {
                        let message = format!(
                            "operand of unary jsonpath operator {sign} is not a numeric value"
                        );
                        Error::new("2203B", message)
                    })?;
                    found.push(Cow::Owned(numbers::written(&if *sign == '-' {
                        -number
                    } else {
                        number
                    })));
                }
                return Ok(());
            }
            Node::Arithmetic(left, sign, right) => {
                let (left, right) = (self.operands(left)?, self.operands(right)?);
                let (left, right) =
                    self.single(&left)?.zip(self.single(&right)?).ok_or_else(|| {
                        let message = format!(
                            "operand of jsonpath operator {sign} is not a single numeric value"
                        );
                        Error::new("22038", message)
                    })?;
                Cow::Owned(numbers::written(&numbers::computed(&left, *sign, &right)?))
            }
            condition => Cow::Owned(self.holds(condition)?.map_or(Json::Null, Json::Bool)),
        };
        found.push(value);
        Ok(())
    }

    fn values(&self, node: &'a Node) -> Result<Vec<Value<'a>>> {
        let mut found = Vec::new();
        self.add(node, &mut found).map(|()| found)
    }

    /// Returns the values of a node, in `lax` mode with the elements of arrays instead of these.
    fn operands(&self, node: &'a Node) -> Result<Vec<Value<'a>>> {
        let mut found = Vec::new();
        for value in self.values(node)? {
            match *value {
                Json::Array(_) if !self.is_strict => {
                    self.steps(value, &[Step::AnyElement], &mut found)?
                }
                _ => found.push(value),
            }
        }
        Ok(found)
    }

    fn single(&self, values: &[Value<'_>]) -> Result<Option<BigDecimal>> {
        if let [one] = values { self.number(one) } else { Ok(None) }
    }

    fn steps(&self, value: Value<'a>, steps: &'a [Step], found: &mut Vec<Value<'a>>) -> Result<()> {
        self.charge(if let Cow::Owned(Json::Number(digits)) = &value { digits.len() } else { 1 })?;
        let [step, rest @ ..] = steps else {
            if found.len() >= VALUES_MAX {
                return Err(Error::new("54000", "a JSON path leads to too many values"));
            }
            found.push(value);
            return Ok(());
        };
        if let Cow::Owned(made @ (Json::Array(_) | Json::Object(_))) = &value {
            return self.steps_in_copy(made, steps, found);
        }
        let takes_array = matches!(
            step,
            Step::AnyElement
                | Step::Elements(_)
                | Step::Descendants(_)
                | Step::Method(Method::Size | Method::Type)
        );
        let Some(parts) = elements(&value).filter(|_| !takes_array && !self.is_strict) else {
            return self.step(value, step, rest, found);
        };
        self.charge(parts.len())?;
        parts.iter().try_for_each(|part| self.step(borrowed(part), step, rest, found))
    }

    /// Follows steps through a document that the path has made.
    fn steps_in_copy(
        &self,
        made: &Json<'_>,
        steps: &[Step],
        found: &mut Vec<Value<'a>>,
    ) -> Result<()> {
        self.last_document.update(|number| number + 1);
        let documents = &Documents::new(made, self.last_document.get(), Some(self.documents));
        let Self { walk, work, last_document, is_strict, skips_missing, last, .. } = *self;
        let (current, mut own) = (&Cow::Borrowed(&**self.current), Vec::new());
        Scope { walk, work, documents, last_document, is_strict, skips_missing, current, last }
            .steps(Cow::Borrowed(made), steps, &mut own)?;
        own.iter().try_for_each(|value| self.steps(Cow::Owned(self.copy(value)?), &[], found))
    }

    fn copy(&self, value: &Json<'_>) -> Result<Json<'static>> {
        let text = |text: &str| self.charge(text.len()).map(|()| Cow::Owned(text.to_owned()));
        let part =
            |part: &Part<'_>| self.charge(1).and_then(|()| self.copy(&part.value)).map(Part::from);
        Ok(match value {
            Json::Null => Json::Null,
            Json::Bool(holds) => Json::Bool(*holds),
            Json::Number(digits) => Json::Number(text(digits)?),
            Json::Text(own) => Json::Text(text(own)?),
            Json::DateTime(time) => Json::DateTime(*time),
            Json::Array(all) => Json::Array(all.iter().map(part).collect::<Result<_>>()?),
            Json::Object(all) => Json::Object(
                all.iter().map(|(key, own)| Ok((text(key)?, part(own)?))).collect::<Result<_>>()?,
            ),
        })
    }

    fn pairs(
        &self,
        object: &Json<'_>,
        mut next: impl FnMut(Value<'a>) -> Result<()>,
    ) -> Result<()> {
        let (Json::Object(fields), Some(id)) = (object, self.documents.id(object)) else {
            let message = "jsonpath item method .keyvalue() can only be applied to an object";
            return Err(Error::new(SQL_JSON_OBJECT_NOT_FOUND, message));
        };
        fields.iter().try_for_each(|(key, part)| {
            let pair = [
                ("id", Json::Number(id.to_string().into())),
                ("key", Json::Text(key.to_string().into())),
                ("value", self.copy(&part.value)?),
            ];
            next(Cow::Owned(Json::Object(pair.map(|(name, own)| (name.into(), own.into())).into())))
        })
    }

    fn step(
        &self,
        value: Value<'a>,
        step: &'a Step,
        rest: &'a [Step],
        found: &mut Vec<Value<'a>>,
    ) -> Result<()> {
        let missing = |sqlstate, what: &str| match self.skips_missing {
            true => Ok(()),
            false => Err(Error::new(sqlstate, what)),
        };
        let mut next = |value| self.steps(value, rest, found);
        let array = elements(&value);
        match (step, &value) {
            (Step::Field(name), &Cow::Borrowed(object @ Json::Object(_))) => match object
                .field(name)
            {
                Some(part) => next(borrowed(part)),
                None => missing("2203A", &format!("JSON object does not contain key \"{name}\"")),
            },
            (Step::Field(_), _) => {
                missing("2203A", "jsonpath member accessor can only be applied to an object")
            }
            (Step::AnyField, &Cow::Borrowed(Json::Object(fields))) => {
                fields.iter().try_for_each(|(_, part)| next(borrowed(part)))
            }
            (Step::AnyField, _) => missing(
                "2203C",
                "jsonpath wildcard member accessor can only be applied to an object",
            ),
            (Step::AnyElement | Step::Elements(_) | Step::Method(Method::Size), _)
                if self.is_strict && array.is_none() =>
            {
                missing("22039", "jsonpath array accessor can only be applied to an array")
            }
            // In `lax` mode any other value is an array of one element.
            (Step::AnyElement, _) => match array {
                Some(parts) => parts.iter().map(borrowed).try_for_each(next),
                None => next(value),
            },
            (Step::Pairs, _) => self.pairs(&value, next),
            (Step::Elements(ranges), _) => self.subscripted(&value, ranges, next),
            (Step::Filter(condition), _) => {
                let holds = Scope { current: &value, ..*self }.holds(condition)?;
                if holds == Some(true) { next(value) } else { Ok(()) }
            }
            (Step::DateTime(pattern), _) => {
                next(Cow::Owned(Json::DateTime(times::read(&value, pattern.as_deref())?)))
            }
            (Step::Method(method), _) => next(Cow::Owned(self.called(*method, &value)?)),
            (Step::Descendants(depths), _) => {
                Self { skips_missing: true, ..*self }.descend(value, depths, rest, found)
            }
        }
    }

    fn subscripted(
        &self,
        value: &Value<'a>,
        ranges: &'a [(Node, Option<Node>)],
        mut next: impl FnMut(Value<'a>) -> Result<()>,
    ) -> Result<()> {
        let array = elements(value);
        let within = Self { last: array.map_or(1, <[_]>::len) as i64 - 1, ..*self };
        for (from, to) in ranges {
            let from = within.subscript(from)?;
            let to = to.as_ref().map_or(Ok(from), |to| within.subscript(to))?;
            if (from < 0 || from > to || to > within.last) && !self.skips_missing {
                return Err(Error::new("22033", "jsonpath array subscript is out of bounds"));
            }
            for at in from.max(0)..=to.min(within.last) {
                next(array.map_or_else(|| value.clone(), |parts| borrowed(&parts[at as usize])))?;
            }
        }
        Ok(())
    }

    fn descend(
        &self,
        value: Value<'a>,
        depths: &RangeInclusive<usize>,
        rest: &'a [Step],
        found: &mut Vec<Value<'a>>,
    ) -> Result<()> {
        let mut pending = vec![(value, 0)];
        while let Some((value, depth)) = pending.pop() {
            self.charge(1)?;
            let below = |part| (borrowed(part), depth + 1);
            if depth < *depths.end() {
                pending.extend(elements(&value).unwrap_or_default().iter().rev().map(below));
                if let Cow::Borrowed(Json::Object(fields)) = value {
                    pending.extend(fields.iter().rev().map(|(_, part)| below(part)));
                }
            }
            let is_leaf = depth > 0 && !matches!(*value, Json::Array(_) | Json::Object(_));
            if depths.contains(&depth) || (is_leaf && *depths == (DEEPEST..=DEEPEST)) {
                self.steps(value, rest, found)?;
            }
        }
        Ok(())
    }

    fn subscript(&self, node: &'a Node) -> Result<i64> {
        let whole = self.single(&self.values(node)?)?.and_then(|number| number.to_i32());
        let message = "jsonpath array subscript is not a single numeric value in integer range";
        whole.map(i64::from).ok_or_else(|| Error::new("22033", message))
    }

    fn called(&self, method: Method, value: &Value<'a>) -> Result<Json<'a>> {
        let number = self.number(value)?;
        let result = match method {
            Method::Type => return Ok(Json::Text(value.type_name().into())),
            Method::Size => Some((elements(value).map_or(1, <[_]>::len) as u64).into()),
            Method::Double => numbers::double(value),
            Method::Abs => number.map(|number| number.abs()),
            Method::Ceiling => {
                number.map(|number| number.with_scale_round(0, RoundingMode::Ceiling))
            }
            Method::Floor => number.map(|number| number.with_scale_round(0, RoundingMode::Floor)),
        };
        result.as_ref().map(numbers::written).ok_or_else(|| {
            let name = format!("{method:?}").to_lowercase();
            Error::new("22036", format!("jsonpath item method .{name}() needs a numeric value"))
        })
    }

    fn exists(&self, node: &'a Node) -> Result<bool> {
        if let (Node::Signed(_, inner), false) = (node, self.is_strict) {
            return Ok(self
                .operands(inner)?
                .iter()
                .any(|value| matches!(**value, Json::Number(_))));
        }
        let mut found = Vec::new();
        match self.add(node, &mut found) {
            Err(error) if self.is_strict || found.is_empty() => Err(error),
            _ => Ok(!found.is_empty()),
        }
    }

    /// Returns whether a condition holds; `None` where it is unknown.
    fn holds(&self, node: &'a Node) -> Result<Option<bool>> {
        match self.test(node) {
            Err(error) if is_mismatch(&error) => Ok(None),
            tested => tested,
        }
    }

    fn test(&self, node: &'a Node) -> Result<Option<bool>> {
        match node {
            Node::And(left, right) | Node::Or(left, right) => {
                let decisive = Some(matches!(node, Node::Or(..)));
                let left = self.holds(left)?;
                let right = if left == decisive { left } else { self.holds(right)? };
                Ok(if right == decisive { right } else { left.and(right) })
            }
            Node::Not(inner) => Ok(self.holds(inner)?.map(|holds| !holds)),
            Node::IsUnknown(inner) => Ok(Some(self.holds(inner)?.is_none())),
            Node::Exists(inner) => self.exists(inner).map(Some),
            Node::Compare(left, sign, right) => {
                let (left, right) = (self.operands(left)?, self.operands(right)?);
                self.any(&left, |left| self.any(&right, |right| self.compare(left, sign, right)))
            }
            Node::StartsWith(left, right) => {
                let (left, right) = (self.operands(left)?, self.values(right)?);
                self.any(&left, |value| match (value, right.first().map(AsRef::as_ref)) {
                    (Json::Text(text), Some(Json::Text(prefix))) => {
                        Ok(Some(text.starts_with(prefix.as_ref())))
                    }
                    _ => Ok(None),
                })
            }
            Node::LikeRegex(left, pattern, flags) => self.any(&self.operands(left)?, |value| {
                let Json::Text(text) = value else { return Ok(None) };
                let matcher = Matcher::new(
                    &format!("{}{pattern}", self.walk.regex_prefix),
                    &super::regex_flags(flags),
                );
                matcher
                    .map_err(|error| Error::new("2201B", error.message))?
                    .is_match(text)
                    .map(Some)
            }),
            _ => Err(Error::internal("the reader of JSON paths checks conditions")),
        }
    }

    /// Returns whether a test holds for some value. In `strict` mode one unknown result makes the whole unknown.
    fn any(
        &self,
        values: &[Value<'_>],
        test: impl Fn(&Json<'_>) -> Result<Option<bool>>,
    ) -> Result<Option<bool>> {
        let (decisive, mut result) = ((!self.is_strict).then_some(true), Some(false));
        for value in values {
            self.charge(1)?;
            match test(value)? {
                Some(false) => {}
                one if one == decisive => return Ok(one),
                one => result = one,
            }
        }
        Ok(result)
    }

    fn compare(&self, left: &Json<'_>, sign: &str, right: &Json<'_>) -> Result<Option<bool>> {
        let order = match (left, right) {
            (Json::Null, Json::Null) => std::cmp::Ordering::Equal,
            (Json::Null, _) | (_, Json::Null) => return Ok(Some(sign == "!=")),
            (Json::Bool(left), Json::Bool(right)) => left.cmp(right),
            (Json::Text(left), Json::Text(right)) => left.cmp(right),
            (Json::DateTime(left), Json::DateTime(right)) => {
                let Some(order) = left.compare(right, self.walk.local.as_ref())? else {
                    return Ok(None);
                };
                order
            }
            (Json::Number(_), Json::Number(_)) => self.number(left)?.cmp(&self.number(right)?),
            _ => return Ok(None),
        };
        Ok(Some(match sign {
            "==" => order.is_eq(),
            "!=" => order.is_ne(),
            "<" => order.is_lt(),
            "<=" => order.is_le(),
            ">" => order.is_gt(),
            _ => order.is_ge(),
        }))
    }
}

fn borrowed<'a>(part: &'a Part<'a>) -> Value<'a> {
    Cow::Borrowed(&part.value)
}

/// Returns the elements of an array that is borrowed.
fn elements<'a>(value: &Value<'a>) -> Option<&'a [Part<'a>]> {
    match *value {
        Cow::Borrowed(Json::Array(parts)) => Some(parts),
        _ => None,
    }
}
