//! Calls and operators of full-text search. PostgreSQL's signatures choose among them.

use datafusion::logical_expr::Expr;
use expressions::functions::objects::cast_function;
use typing::{Resolved, resolve_operator};
use values::error::Result;
use values::pg_type::{REGCONFIG, TEXT, TSQUERY, TSVECTOR};

use crate::analyzer::Analyzer;
use crate::typed::Typed;

/// The functions that take the session's configuration unless a call names one.
const CONFIGURED: [&str; 8] = [
    "json_to_tsvector",
    "jsonb_to_tsvector",
    "phraseto_tsquery",
    "plainto_tsquery",
    "to_tsquery",
    "to_tsvector",
    "ts_headline",
    "websearch_to_tsquery",
];

impl Analyzer<'_> {
    /// Computes a function or an operator of `tsvector` or `tsquery`; `None` for any other.
    pub(super) fn text_search_call(
        &mut self,
        name: &str,
        arguments: &[Typed],
        resolved: &Resolved,
    ) -> Result<Option<Typed>> {
        let mut types = resolved.arguments.iter().chain([&resolved.returns]);
        if !types.any(|oid| matches!(*oid, TSVECTOR | TSQUERY)) {
            return Ok(None);
        }
        let own_name = format!("__ts_{name}");
        if !super::geography::has_function(&own_name) {
            return Ok(None);
        }
        let mut all = Vec::new();
        if CONFIGURED.contains(&name) && resolved.arguments[0] != REGCONFIG {
            all.push(self.expand("current_setting('default_text_search_config')", Vec::new())?);
        }
        for (value, &oid) in arguments.iter().zip(&resolved.arguments) {
            all.push(match oid {
                REGCONFIG => {
                    let name = self.configuration_name(value)?;
                    // A table must not get an expression that every write fails on.
                    name.text().map_or(Ok(()), text_search::check_configuration)?;
                    name
                }
                _ => self.as_declared(value.clone(), oid, &[])?,
            });
        }
        let value = self.extension_call(&own_name, &all)?;
        value.map(|value| self.as_declared(value, resolved.returns, &[])).transpose()
    }

    pub(crate) fn text_search_operator(
        &mut self,
        left: &Typed,
        symbol: &str,
        right: &Typed,
    ) -> Result<Option<Typed>> {
        let Ok(resolved) = resolve_operator(symbol, &[left.ty.oid(), right.ty.oid()]) else {
            return Ok(None);
        };
        let both = vec![left.clone(), right.clone()];
        if symbol == "@@" && resolved.arguments == [TEXT, TSQUERY] {
            return self.expand("to_tsvector($1) @@ $2", both).map(Some);
        }
        if symbol == "@@" && resolved.arguments == [TEXT, TEXT] {
            return self.expand("to_tsvector($1) @@ plainto_tsquery($2)", both).map(Some);
        }
        self.text_search_call(symbol, &both, &resolved)
    }

    /// Returns the name of a configuration. That of `'english'::regconfig` needs no catalog, so an index may have it.
    fn configuration_name(&mut self, value: &Typed) -> Result<Typed> {
        if let Expr::ScalarFunction(call) = &value.expr
            && Some(call.name()) == cast_function("regconfig")
            && let Some(name) = call.args[0].as_literal().and_then(|name| name.try_as_str()?)
        {
            return Ok(Typed::literal(name));
        }
        let is_number = value.ty.form.is_integer();
        let value = if is_number {
            self.as_declared(value.clone(), REGCONFIG, &[])?
        } else {
            value.clone()
        };
        self.text_of(value)
    }
}
