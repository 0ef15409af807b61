//! The new value of a column of which `SET a[i] = v` or `SET a.field = v` assigns a part.

use datafusion::sql::sqlparser::ast::{AccessExpr, DataType, Expr, Subscript};
use expressions::functions::parts_assigned::{ARRAY_WITH, DOCUMENT_WITH, TO_THE_END};
use model::sqlstate::DATATYPE_MISMATCH;
use values::column_types::composite_of;
use values::error::{Error, Result};
use values::pg_type as pg;

use super::conversions::plain_cast;
use crate::analyzer::Analyzer;
use crate::catalog::Relation;
use crate::typed::Typed;

impl Analyzer<'_> {
    /// Analyzes the pair `(a[i], v)` of `sql::parser::elements`.
    pub(super) fn with_part(&mut self, pair: &Expr) -> Result<Typed> {
        let pair = if let Expr::Tuple(pair) = pair { pair.as_slice() } else { &[] };
        let [Expr::CompoundFieldAccess { root, access_chain }, value] = pair else {
            return Err(Error::syntax("a subscript is expected"));
        };
        let (whole, value) = (self.whole_value(root)?, self.expr(value)?);
        self.value_with(whole, access_chain, value)
    }

    /// Analyzes what gets the part. For INSERT it is `(NULL::t).a`, and a row type has a composite column as a text.
    fn whole_value(&mut self, tree: &Expr) -> Result<Typed> {
        let value = self.expr(tree)?;
        if let Expr::CompoundFieldAccess { root, access_chain } = tree
            && let Expr::Cast { data_type: DataType::Custom(table, _), .. } = super::bare(root)
            && let [AccessExpr::Dot(Expr::Identifier(column))] = access_chain.as_slice()
            && let Relation::Table { rows, .. } =
                self.relation_for_types(&super::rows::idents(table)?)?
            && let Some(own) =
                composite_of(rows.schema().field_with_name(&sql::parser::fold(column))?)
        {
            let ty = self.of_user_type(&own)?;
            return Typed::null_of(if value.ty.is_array() { ty.array() } else { ty });
        }
        Ok(value)
    }

    fn value_with(
        &mut self,
        whole: Typed,
        access_chain: &[AccessExpr],
        value: Typed,
    ) -> Result<Typed> {
        if let [first, rest @ ..] = access_chain
            && !rest.is_empty()
            && whole.ty.base == typing::RECORD
        {
            let outer = self.copy(&whole)?;
            let part = self.accessed(outer, first)?;
            let part = self.value_with(part, rest, value)?;
            return self.value_with(whole, &access_chain[..1], part);
        }
        let ty = whole.ty.clone();
        let changed = match ty.oid() {
            _ if ty.is_array() => self.array_with(whole, access_chain, value)?,
            typing::RECORD if let [AccessExpr::Dot(Expr::Identifier(name))] = access_chain => {
                self.record_with(&whole, &sql::parser::fold(name), value)?
            }
            pg::HSTORE
                if let [AccessExpr::Subscript(Subscript::Index { index })] = access_chain =>
            {
                let all = vec![whole, self.expr(index)?, value];
                self.expand("coalesce($1, '') || hstore(ARRAY[$2::text, $3::text])", all)?
            }
            pg::JSONB => self.document_with(whole, access_chain, value)?,
            _ => {
                return Err(Error::new(
                    DATATYPE_MISMATCH,
                    format!(
                        "cannot subscript type {} because it does not support subscripting",
                        ty.name()
                    ),
                ));
            }
        };
        Ok(changed.with_type(ty))
    }

    fn record_with(&mut self, record: &Typed, name: &str, value: Typed) -> Result<Typed> {
        let ty = self.field(record.clone(), name)?.ty;
        let (new, mut fields) = (self.convert_exactly(value, &ty)?, self.named_fields(record)?);
        fields.iter_mut().filter(|(own, _)| own == name).for_each(|(_, old)| *old = new.clone());
        self.record(fields)
    }

    fn array_with(&mut self, array: Typed, chain: &[AccessExpr], value: Typed) -> Result<Typed> {
        let mut bound = |tree: Option<&Expr>, otherwise: i64| -> Result<Typed> {
            let bound = tree.map_or(Ok(Typed::literal(otherwise)), |tree| self.expr(tree))?;
            self.describe_as(&bound, pg::INT4);
            self.convert(bound, &self.usual(pg::INT8))
        };
        let several_dimensions = || {
            Error::unsupported("an assignment to a part of an array of several dimensions")
                .hint("assign the whole array")
        };
        let (first, last, new) = match chain {
            _ if array.ty.dimensions() > 1 => return Err(several_dimensions()),
            [AccessExpr::Subscript(Subscript::Index { index })] => {
                let (at, element) = (bound(Some(index), 1)?, array.ty.element());
                let value = self.convert(value, &element)?;
                let value = Typed::new(plain_cast(value, &element.form), element.clone());
                (self.copy(&at)?, at, self.array_of(vec![value], element)?)
            }
            [
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }),
            ] => (
                bound(lower_bound.as_ref(), 1)?,
                bound(upper_bound.as_ref(), TO_THE_END)?,
                self.convert(value, &array.ty)?,
            ),
            _ => return Err(several_dimensions()),
        };
        let new = Typed::new(plain_cast(new, &array.ty.form), array.ty.clone());
        self.implementation(ARRAY_WITH, vec![array, first, last, new])
    }

    fn document_with(
        &mut self,
        document: Typed,
        chain: &[AccessExpr],
        value: Typed,
    ) -> Result<Typed> {
        let mismatch = |message: &str| Err(Error::new(DATATYPE_MISMATCH, message));
        if !value.ty.is_unknown() && !value.ty.form.is_string() {
            return mismatch("a part of jsonb must get a value of type jsonb");
        }
        let value = self.convert(value, &document.ty)?;
        let mut arguments = vec![document, value];
        for access in chain {
            let AccessExpr::Subscript(Subscript::Index { index }) = access else {
                return mismatch("jsonb subscript does not support slices");
            };
            let key = self.expr(index)?;
            let oid = match &key.ty.form {
                form if form.is_integer() => pg::INT8,
                form if form.is_string() || key.ty.is_unknown() => pg::TEXT,
                _ => return mismatch("jsonb subscript must be an integer or a text"),
            };
            arguments.push(self.convert(key, &self.usual(oid))?);
        }
        self.implementation(DOCUMENT_WITH, arguments)
    }
}
