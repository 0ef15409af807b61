//! Arrays: their constructor, subscripts and operators, and ANY and ALL of their elements.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::{Expr, ident, lit};
use datafusion::sql::sqlparser::ast;
use expressions::functions::array_search::{self, HAS_ELEMENT};
use expressions::functions::each_element::{self, ELEMENT};
use expressions::functions::nth_value;
use model::sqlstate::{DATATYPE_MISMATCH, WRONG_OBJECT_TYPE};
use typing::SqlType;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::comparisons::comparison;
use super::operators::{fitting, part_of, symbol_of};
use super::patterns::pattern_operator;
use super::{Choice, balanced, bare, negated_if, plain_cast};
use crate::analyzer::Analyzer;
use crate::errors::{Located, no_operator, refuse};
use crate::typed::{Origin, Typed};

/// The most comparisons that ANY or ALL of known elements is written out as.
const COMPARISONS_MAX: usize = 1_000;

/// `$1 op ALL ($2)` of an array that is computed, where `{}` is what makes it false.
const ALL_OF_ARRAY: &str = "CASE WHEN $2 IS NULL THEN NULL WHEN own.cardinality($2) = 0 THEN true WHEN $1 IS NULL THEN NULL
    WHEN {} THEN false WHEN own.array_position($2, $3) IS NOT NULL THEN NULL ELSE true END";

/// For each comparison: what makes it false of some element, and the comparison that is its opposite.
const REFUTATIONS: [(&str, &str, &str); 5] = [
    ("=", "array_min($2) <> $1 OR array_max($2) <> $1", "<>"),
    (">", "$1 <= array_max($2)", "<="),
    (">=", "$1 < array_max($2)", "<"),
    ("<", "$1 >= array_min($2)", ">="),
    ("<=", "$1 > array_min($2)", ">"),
];

impl Analyzer<'_> {
    /// `ARRAY[…]`.
    pub(crate) fn array(&mut self, elements: Vec<Typed>) -> Result<Typed> {
        if elements.is_empty() {
            return self.array_of(elements, SqlType::of_form(DataType::Null));
        }
        let (elements, ty) = self.unify(elements, Choice::List("ARRAY"))?;
        self.array_of(elements, ty)
    }

    /// Checks the lengths of the computed arrays within `ARRAY[…]`.
    pub(super) fn stacked(&mut self, array: Typed) -> Result<Typed> {
        let is_computed = |items: Vec<Typed>| {
            items.iter().any(|one| one.ty.is_array() && Self::items(one).is_none())
        };
        if array.ty.has_vectors()
            || array.expr.is_volatile()
            || !Self::items(&array).is_some_and(is_computed)
        {
            return Ok(array);
        }
        let (ty, item) = (array.ty.clone(), array.ty.item().unwrap_or_else(|| array.ty.element()));
        let both = vec![array, self.array_of(Vec::new(), item)?];
        Ok(self.expand("CASE WHEN __is_stacked($1) THEN $1 ELSE $2 END", both)?.with_type(ty))
    }

    /// Makes an array of values that have one type.
    pub(super) fn array_of(&mut self, items: Vec<Typed>, item: SqlType) -> Result<Typed> {
        if items.is_empty() {
            let empty = ScalarValue::List(ScalarValue::new_list_nullable(&[], &item.form));
            return Ok(Typed::new(Expr::Literal(empty, None), item.array()));
        }
        let items = items.into_iter().map(|value| plain_cast(value, &item.form)).collect();
        Ok(Typed::new(make_array(items), item.array()))
    }

    /// Makes an array with dimensions of some lengths.
    pub(super) fn shaped(
        &mut self,
        elements: Vec<Typed>,
        lengths: &[usize],
        element: &SqlType,
    ) -> Result<Typed> {
        let (mut items, mut item) = match elements.is_empty() {
            true => return self.array_of(elements, element.clone()),
            false => self.unify(elements, Choice::List("ARRAY"))?,
        };
        for length in lengths.iter().skip(1).rev() {
            items = items
                .chunks(*length)
                .map(|row| self.array_of(row.to_vec(), item.clone()))
                .collect::<Result<_>>()?;
            item = item.array();
        }
        self.array_of(items, item)
    }

    /// Returns the items of an array that is written out or constant.
    pub(crate) fn items(array: &Typed) -> Option<Vec<Typed>> {
        let item = array.ty.item()?;
        let exprs = match &array.expr {
            Expr::ScalarFunction(call) if call.name() == "make_array" => call.args.clone(),
            Expr::Literal(ScalarValue::List(list), _) if !array.is_null() => {
                let values = list.value(0);
                let literal = |row| {
                    ScalarValue::try_from_array(&values, row)
                        .ok()
                        .map(|value| Expr::Literal(value, None))
                };
                (0..values.len()).map(literal).collect::<Option<_>>()?
            }
            _ => return None,
        };
        Some(exprs.into_iter().map(|expr| Typed::new(expr, item.clone())).collect())
    }

    /// Returns the elements of such an array through all its dimensions.
    pub(crate) fn elements(array: &Typed) -> Option<Vec<Typed>> {
        let items = Self::items(array)?;
        if array.ty.dimensions() == 1 {
            return Some(items);
        }
        Some(items.iter().map(Self::elements).collect::<Option<Vec<_>>>()?.concat())
    }

    /// Subscripts and fields behind an expression.
    pub(super) fn access(
        &mut self,
        root: &ast::Expr,
        mut chain: &[ast::AccessExpr],
    ) -> Result<Typed> {
        let mut value = match root {
            ast::Expr::Identifier(first) => {
                let mut names = vec![first.clone()];
                while let [ast::AccessExpr::Dot(ast::Expr::Identifier(name)), rest @ ..] = chain {
                    names.push(name.clone());
                    chain = rest;
                }
                self.column(&names)?
            }
            other => self.before_field(other)?,
        };
        let slices = chain
            .iter()
            .filter(|access| {
                matches!(access, ast::AccessExpr::Subscript(ast::Subscript::Slice { .. }))
            })
            .count();
        if slices > 0 && chain.len() > 1 && value.ty.dimensions() > 1 {
            return self.slice_of_dimensions(value, chain);
        }
        for (at, access) in chain.iter().enumerate() {
            if at > 0 {
                self.height += 1;
                value = super::at_height(value, self.height);
            }
            value = self.accessed(value, access)?;
        }
        // In PostgreSQL, too few subscripts find no element.
        let lacks_subscripts = slices == 0
            && value.ty.is_array()
            && !value.ty.is_vector()
            && matches!(chain.last(), Some(ast::AccessExpr::Subscript(_)));
        if lacks_subscripts
            && !matches!(&value.expr, Expr::ScalarFunction(call) if call.name() == "get_field")
        {
            return Typed::null_of(value.ty.element());
        }
        Ok(value)
    }

    pub(super) fn accessed(&mut self, value: Typed, access: &ast::AccessExpr) -> Result<Typed> {
        match access {
            ast::AccessExpr::Dot(ast::Expr::Identifier(name)) => self.written_field(value, name),
            ast::AccessExpr::Dot(index)
            | ast::AccessExpr::Subscript(ast::Subscript::Index { index }) => {
                let index = self.expr(index)?;
                self.subscript(value, index)
            }
            ast::AccessExpr::Subscript(ast::Subscript::Slice {
                lower_bound,
                upper_bound,
                stride,
            }) => self.slice(value, [lower_bound, upper_bound, stride].map(Option::as_ref)),
        }
    }

    fn position_in_array(&mut self, index: Typed) -> Result<Typed> {
        if !index.ty.is_number() && !index.ty.is_unknown() {
            return Err(Error::new(DATATYPE_MISMATCH, "array subscript must have type integer"));
        }
        self.describe_as(&index, pg::INT4);
        self.convert(index, &self.usual(pg::INT8))
    }

    fn subscript(&mut self, value: Typed, index: Typed) -> Result<Typed> {
        if value.ty.base == pg::NAME && !value.ty.is_array() && index.ty.form.is_integer() {
            return self.expand("substr($1, $2 + 1, 1)", vec![value, index]);
        }
        if let Some(part) = self.extension_operator(&value, "[]", &index)? {
            return Ok(part);
        }
        let Some(item) = value.ty.item() else {
            return match (&value.ty.form, index.text()) {
                (DataType::Map(..), _) => self.implementation("get_field", vec![value, index]),
                (DataType::Struct(_), Some(name)) => self.field(value.clone(), name),
                (DataType::Utf8, _) if !value.is_quoted() => {
                    let (ty, key) = (part_of(&value.ty), self.text_of(index)?);
                    Ok(self.implementation("jsonb_extract_path", vec![value, key])?.with_type(ty))
                }
                _ => {
                    let message = format!(
                        "cannot subscript type {} because it does not support subscripting",
                        value.ty.name()
                    );
                    Err(Error::new(DATATYPE_MISMATCH, message))
                }
            };
        };
        let mut index = self.position_in_array(index)?;
        if value.ty.is_from_zero() {
            index = self.expand("$1 + 1", vec![index])?;
        }
        if !self.is_in_template() {
            // The implementation would count from the end.
            index = self.expand("CASE WHEN $1 > 0 THEN $1 END", vec![index])?;
        }
        if let (Expr::AggregateFunction(call), Some(&ScalarValue::Int64(Some(place @ 1..)))) =
            (&value.expr, index.expr.as_literal())
            && call.func.name() == "array_agg"
            && !call.params.order_by.is_empty()
            && !call.params.distinct
        {
            // It needs only so many values of each group.
            let mut call = call.clone();
            call.func = if place == 1 { first_value_udaf() } else { nth_value::aggregate() };
            call.params.args.extend((place > 1).then_some(index.expr));
            return Ok(Typed::new(Expr::AggregateFunction(call), item));
        }
        let element = self.implementation("array_element", vec![value, index])?;
        Ok(if element.ty.form == item.form { element.with_type(item) } else { element })
    }

    /// `a[1:2][3:4]`. Beside a slice, `[n]` means `[1:n]`.
    fn slice_of_dimensions(
        &mut self,
        mut array: Typed,
        chain: &[ast::AccessExpr],
    ) -> Result<Typed> {
        let (ty, mut item) = (array.ty.clone(), array.ty.clone());
        let empty = self.array_of(Vec::new(), ty.item().unwrap_or_else(|| ty.element()))?;
        for (depth, access) in chain.iter().enumerate() {
            let bounds = match access {
                ast::AccessExpr::Subscript(ast::Subscript::Index { index }) if item.is_array() => {
                    [None, Some(index), None]
                }
                ast::AccessExpr::Subscript(ast::Subscript::Slice {
                    lower_bound,
                    upper_bound,
                    stride,
                }) if item.is_array() => [lower_bound, upper_bound, stride].map(Option::as_ref),
                _ => return Err(Error::unsupported("a slice beyond the dimensions of its array")),
            };
            if depth == 0 {
                array = self.slice(array, bounds)?;
            } else {
                for bound in self.exprs(bounds.into_iter().flatten())? {
                    let computed = || Error::unsupported("a computed slice of an inner dimension");
                    let constant = self.constant(&bound.expr)?.filter(|_| !bound.is_parameter());
                    if constant.ok_or_else(computed)?.is_null() {
                        return Typed::null_of(ty);
                    }
                }
                let body = self.slice(Typed::new(ident(ELEMENT), item.clone()), bounds)?;
                let function = each_element::function(body.expr, item.form.clone(), self.state)?;
                array.expr = function.call(vec![array.expr]);
            }
            item = item.item().unwrap_or(item);
        }
        let text = "CASE WHEN own.cardinality($1) = 0 THEN $2 ELSE $1 END";
        Ok(self.expand(text, vec![array, empty])?.with_type(ty))
    }

    fn slice(
        &mut self,
        array: Typed,
        [from, to, stride]: [Option<&ast::Expr>; 3],
    ) -> Result<Typed> {
        let Some(item) = array.ty.item() else {
            return Err(Error::new(
                DATATYPE_MISMATCH,
                format!("cannot take a slice of type {}", array.ty.name()),
            ));
        };
        let shifts = array.ty.is_from_zero();
        let mut arguments = vec![array];
        for (bound, otherwise, least) in
            [(from, 1, 1), (to, i32::MAX.into(), 0), (stride, 1_i64, i64::MIN)]
        {
            let is_shifted = shifts && bound.is_some() && least >= 0;
            let mut bound =
                bound.map_or(Ok(Typed::literal(otherwise)), |bound| self.expr(bound))?;
            bound = self.position_in_array(bound)?;
            if is_shifted {
                bound = self.expand("$1 + 1", vec![bound])?;
            }
            bound = self.expand(
                "CASE WHEN $1 < $2 THEN $2 ELSE $1 END",
                vec![bound, Typed::literal(least)],
            )?;
            arguments.push(bound);
        }
        let mut slice = self.implementation("array_slice", arguments)?;
        (slice.ty.base, slice.ty.labels) = (SqlType::of_form(item.form.clone()).base, None);
        if item.form == DataType::Utf8 || item.is_object() {
            (slice.ty.base, slice.ty.labels) = (item.base, item.labels);
        }
        (slice.ty.fields, slice.ty.detail) = (item.fields, item.detail);
        slice.ty.modifier = item.modifier;
        Ok(slice)
    }

    /// `||` of two arrays, or of an array and an element.
    pub(super) fn concatenated_arrays(
        &mut self,
        left: Typed,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let (left, right) = (self.padded(left)?, self.padded(right)?);
        let is_missing =
            |value: &Typed| value.is_null() && (value.ty.is_unknown() || value.ty.is_array());
        let like = if left.ty.is_array() { left.ty.clone() } else { right.ty.clone() };
        let as_computed =
            |array: Typed| Self::inherit(Typed::of_form(array.expr, array.ty.form), &like);
        let function = match left.ty.dimensions().cmp(&right.ty.dimensions()) {
            _ if is_missing(&right) && left.ty.is_array() && !right.is_parameter() => {
                return Ok(Some(as_computed(left)));
            }
            _ if is_missing(&left) && right.ty.is_array() && !left.is_parameter() => {
                return Ok(Some(as_computed(right)));
            }
            std::cmp::Ordering::Equal => "array_concat",
            std::cmp::Ordering::Greater => "array_append",
            std::cmp::Ordering::Less => "array_prepend",
        };
        let both = vec![left, right];
        let mut both = match self.with_keyed_elements(&both)? {
            Some(both) => both,
            None => self.with_one_time_form(both)?,
        };
        self.with_own_scales(function, &mut both);
        self.empty_if_null(function, &mut both)?;
        let joined = fitting(self.implementation(function, both))?;
        Ok(joined.map(|joined| Self::inherit(joined, &like)))
    }

    /// Prepares the array that a function adds an element to. Arrow may keep the former elements of one that became
    /// NULL, and DataFusion would copy them.
    pub(crate) fn empty_if_null(&mut self, function: &str, arguments: &mut [Typed]) -> Result<()> {
        let (("array_append", [array, _]) | ("array_prepend", [_, array])) = (function, arguments)
        else {
            return Ok(());
        };
        let is_made = matches!(&array.expr, Expr::ScalarFunction(call) if matches!(call.name(), "array_append" | "array_prepend" | "array_concat" | "make_array"));
        if array.ty.dimensions() == 1
            && !is_made
            && !array.is_constant()
            && !array.expr.is_volatile()
        {
            let both = vec![self.copy(array)?, self.array_of(Vec::new(), array.ty.element())?];
            array.expr = plain_cast(self.implementation("coalesce", both)?, &array.ty.form);
        }
        Ok(())
    }

    /// `@>`, `<@` and `&&`.
    pub(super) fn searched_arrays(
        &mut self,
        left: Typed,
        symbol: &str,
        right: Typed,
    ) -> Result<Option<Typed>> {
        let (function, arguments) = match symbol {
            "&&" => (array_search::overlaps(), vec![left, right]),
            "@>" => (array_search::contains(), vec![left, right]),
            _ => (array_search::contains(), vec![right, left]),
        };
        let arguments = self.element_keys(arguments)?;
        fitting(self.scalar(&function, arguments))
    }

    /// `x op ANY (…)` and `x op ALL (…)`.
    pub(super) fn quantified(
        &mut self,
        tree: &ast::Expr,
        op: &ast::BinaryOperator,
        is_all: bool,
        right: &ast::Expr,
    ) -> Result<Typed> {
        let (value, array) = match right {
            ast::Expr::Subquery(query) => return self.compare_with_rows(tree, op, is_all, query),
            _ => (self.expr(tree)?, right),
        };
        let symbol = symbol_of(op)?;
        // Elements in brackets need no common type, because each is compared by itself.
        let elements = match bare(array) {
            ast::Expr::Array(ast::Array { elem, named: _ })
                if !elem.iter().any(|one| matches!(one, ast::Expr::Array(_))) =>
            {
                let elements = self.exprs(elem)?;
                // Literals alone make a `text[]`, beside which the case of a `citext` counts.
                let is_texts = value.ty.is(pg::CITEXT)
                    && !elements.is_empty()
                    && elements.iter().all(Typed::is_quoted);
                if is_texts || elements.iter().any(|one| one.ty.is_array()) {
                    Err(self.array(elements)?)
                } else {
                    Ok(elements)
                }
            }
            other => {
                let array = self.expr(other)?;
                self.elements_for(&value, array).at(other)?
            }
        };
        match elements {
            Ok(elements) => self.compare_with_each(value, &symbol, is_all, elements),
            Err(array) => self.compare_with_array(value, &symbol, is_all, array),
        }
        .after(tree)
    }

    /// Returns the elements that a value is compared with if they are known, and else their array.
    fn elements_for(
        &mut self,
        value: &Typed,
        array: Typed,
    ) -> Result<std::result::Result<Vec<Typed>, Typed>> {
        if let Some(slots) = self.element_slots(&array, &value.ty) {
            return Ok(Ok(slots));
        }
        self.need_value(&array);
        let element = if value.ty.is_unknown() { self.usual(pg::TEXT) } else { value.ty.clone() };
        let array = self.infer(array, &element.clone().array());
        if array.is_null() {
            return Ok(Ok(vec![Typed::null()]));
        }
        if let Some(text) = array.text() {
            self.note_array_reading(&array, &element);
            self.report_literal(&array, &element.array());
            return Ok(Ok(self.array_text(text)?.0));
        }
        if let Some(mut elements) = Self::elements(&array) {
            // The texts of a parameter are read as the type of the value.
            for text in elements.iter_mut().filter(|one| {
                matches!(array.origin, Origin::Parameter(_)) && one.ty.base == pg::TEXT
            }) {
                *text = text.text().map_or_else(Typed::null, Typed::quoted);
            }
            // Each element of a parameter needs only its own digits, which others may exceed.
            if array.is_parameter()
                && array.ty.element().form.is_decimal()
                && array.ty.element().form != element.form
            {
                elements = elements.into_iter().map(super::numerics::freed).collect();
            }
            return Ok(Ok(elements));
        }
        match &array.ty {
            ty if ty.is_array() => Ok(Err(array)),
            ty if ty.form.is_string() && array.is_constant() => {
                Ok(Err(self.convert(array, &element.array())?))
            }
            _ => Err(Error::new(
                WRONG_OBJECT_TYPE,
                "op ANY/ALL (array) requires array on right side",
            )),
        }
    }

    fn compare_with_each(
        &mut self,
        value: Typed,
        symbol: &str,
        is_all: bool,
        elements: Vec<Typed>,
    ) -> Result<Typed> {
        if symbol == if is_all { "<>" } else { "=" } {
            return self.among(value, elements, is_all);
        }
        if comparison(symbol).is_some()
            && (elements.len() > COMPARISONS_MAX || value.expr.is_volatile())
        {
            let elements = elements.into_iter().map(|one| {
                if one.ty.is_unknown() { self.convert(one, &value.ty) } else { Ok(one) }
            });
            let elements = elements.collect::<Result<_>>()?;
            let array = self.array(elements)?;
            return self.compare_with_array(value, symbol, is_all, array);
        }
        let mut terms = Vec::new();
        for element in elements {
            let value = self.copy(&value)?;
            let holds = self.operator(value, symbol, element)?;
            terms.push(self.truth(holds, "ANY/ALL")?);
        }
        Ok(Typed::boolean(
            balanced(terms, if is_all { Expr::and } else { Expr::or })
                .unwrap_or_else(|| lit(is_all)),
        ))
    }

    fn compare_with_array(
        &mut self,
        mut value: Typed,
        symbol: &str,
        is_all: bool,
        mut array: Typed,
    ) -> Result<Typed> {
        let element = array.ty.element();
        let missing = no_operator(Some(&value.ty), symbol, &element);
        let is_time_parameter =
            array.is_parameter() && element.form.is_temporal() && element.base == value.ty.oid();
        if value.ty.is_unknown() || is_time_parameter {
            value = self.convert(value, &element)?;
        }
        while array.ty.dimensions() > 1 && !value.ty.is_array() {
            array = self.implementation("flatten", vec![array])?;
        }
        if value.ty.extension_type().is_some()
            && value.ty.base != pg::CITEXT
            && !matches!(symbol, "=" | "<>")
        {
            let what = format!("{} {symbol} ANY or ALL of a computed array", value.ty.name());
            return Err(Error::unsupported(what).hint("join with unnest of the array"));
        }
        if let Some(operator) = pattern_operator(symbol) {
            return self.matches_array([value, array], operator, is_all);
        }
        if value.ty.is_number()
            && let Ok(operator) = typing::resolve_operator(symbol, &[value.ty.oid(), element.oid()])
            && (value.ty.base == pg::NUMERIC || value.ty.base != element.base)
        {
            // Both get the form in which the operator compares them.
            let mut wide = [pg::FLOAT8, pg::FLOAT4, pg::NUMERIC].into_iter();
            if let Some(oid) = wide.find(|oid| operator.arguments.contains(oid)) {
                let ty = self.usual(if oid == pg::NUMERIC { oid } else { pg::FLOAT8 });
                (value, array) = (self.convert(value, &ty)?, self.convert(array, &ty.array())?);
            }
        }
        let mut both = self.element_keys(vec![value, array])?;
        let (value, array) = (both.remove(0), both.remove(0));
        if symbol == if is_all { "<>" } else { "=" } {
            let found =
                fitting(self.implementation(HAS_ELEMENT, vec![array, value]))?.ok_or(missing)?;
            return Ok(negated_if(is_all, found.expr));
        }
        // `x < ANY (a)` is `NOT (x >= ALL (a))`.
        let refutation = REFUTATIONS
            .iter()
            .find(|(own, _, opposite)| symbol == if is_all { *own } else { *opposite });
        let (_, refutation, _) = refutation.ok_or_else(|| {
            Error::unsupported(format!("{symbol} with ANY or ALL of a computed array"))
        })?;
        refuse(&[(
            array.ty.labels.is_some() && symbol.contains(['<', '>']) && symbol != "<>",
            "the order of enums in a computed array",
        )])?;
        let null = if array.ty.base == pg::BYTEA {
            Typed::null_of(array.ty.element())?
        } else {
            Typed::null()
        };
        let holds = fitting(
            self.expand(&ALL_OF_ARRAY.replace("{}", refutation), vec![value, array, null]),
        )?
        .ok_or(missing)?;
        Ok(negated_if(!is_all, holds.expr))
    }
}
