//! Arrays and JSON. A negative subscript counted from the end, and `jsonb` was compared by its text.

use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, BinaryOperator, DuplicateTreatment, Expr, FunctionArguments, Subscript,
};
use sql::ast::literal_text;
use values::pg_type as pg;

use crate::Rewriter;
use crate::fractions::Constant;
use crate::tree::{called, cast, digits_of, fill, is_comparison, operands, with_operands};

impl Rewriter<'_> {
    pub(crate) fn of_containers(&mut self, node: &Expr) -> Option<Expr> {
        match node {
            Expr::CompoundFieldAccess { root, access_chain } => {
                self.subscripted(root, access_chain)
            }
            Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
                self.joined_with_literal(left, right)
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::Arrow | BinaryOperator::LongArrow,
                right,
            } => {
                let is_element =
                    self.type_of(right).form.is_integer() && self.type_of(left).is(pg::JSONB);
                let template = "CASE WHEN jsonb_typeof($1) = 'array' THEN $2 END";
                is_element.then(|| Expr::Nested(Box::new(fill(template, &[left, node]))))
            }
            Expr::Cast { expr, data_type: ast::DataType::Array(_), .. } => {
                self.cast_to_array(node, expr)
            }
            _ if is_comparison(node) => self.jsonb_by_text(node),
            Expr::Function(ast::Function { args: FunctionArguments::List(list), .. })
                if list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
                    && called(node)? == "count" =>
            {
                self.jsonb_by_text(node)
            }
            _ => None,
        }
    }

    fn subscripted(&mut self, root: &Expr, chain: &[AccessExpr]) -> Option<Expr> {
        let (AccessExpr::Subscript(subscript), before) = chain.split_last()? else { return None };
        let array = &match before {
            [] => root.clone(),
            _ => Expr::CompoundFieldAccess {
                root: Box::new(root.clone()),
                access_chain: before.to_vec(),
            },
        };
        let ty = self.type_of(array);
        if !ty.is_array() || ty.is_from_zero() {
            return None;
        }
        let may_be_negative = |bound: &Expr| digits_of(bound).is_none();
        match subscript {
            Subscript::Index { index } if may_be_negative(index) || ty.dimensions() > 1 => {
                Some(fill("array_element($1, $2)", &[array, index]))
            }
            Subscript::Slice { lower_bound, upper_bound, stride: None }
                if lower_bound.iter().chain(upper_bound).any(may_be_negative) =>
            {
                let first = lower_bound.clone().unwrap_or_else(|| fill("1", &[]));
                let last = upper_bound.clone().unwrap_or_else(|| fill("-1", &[]));
                Some(fill("array_slice($1, $2, $3)", &[array, &first, &last]))
            }
            _ => None,
        }
    }

    /// Rewrites `||` of an array of texts and a literal that is no array.
    fn joined_with_literal(&mut self, left: &Expr, right: &Expr) -> Option<Expr> {
        let is_element =
            |operand| literal_text(operand).is_some_and(|it| !it.trim().starts_with('{'));
        let (array, template) = match (is_element(left), is_element(right)) {
            (false, true) => (left, "array_append($1, $2)"),
            (true, false) => (right, "array_prepend($1, $2)"),
            _ => return None,
        };
        let ty = self.type_of(array);
        (ty.is_array() && ty.element().form.is_string()).then(|| fill(template, &[left, right]))
    }

    /// A single value became an array of one element, and a cast to integers cut fractions off.
    fn cast_to_array(&mut self, node: &Expr, operand: &Expr) -> Option<Expr> {
        let from = self.type_of(operand);
        if !from.is_array() {
            let is_single = !from.is_unknown() && !self.is_valid(node);
            return with_operands(node, |_, value| is_single.then(|| fill("ARRAY[$1]", &[value])));
        }
        let cuts = from.element().form.is_floating()
            && from.dimensions() == 1
            && self.type_of(node).element().form.is_integer()
            && !operands(operand).iter().all(|element| Constant::of(element).is_some());
        with_operands(node, |_, array| {
            let template = "arrow_cast($1, 'List(Int64)')";
            cuts.then(|| fill(template, &[array]))
        })
    }

    fn jsonb_by_text(&mut self, node: &Expr) -> Option<Expr> {
        if !operands(node).iter().any(|operand| self.type_of(operand).is(pg::JSONB)) {
            return None;
        }
        with_operands(node, |_, operand| match literal_text(operand) {
            Some(_) => Some(cast(&cast(operand, "jsonb"), "text")),
            None => Some(cast(operand, "text")),
        })
    }
}
