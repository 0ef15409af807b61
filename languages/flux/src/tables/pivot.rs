//! Turns rows into columns, and back.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use super::regroup::{Groups, cells};
use crate::arguments::{Arguments, Builtin, builtin};
use crate::column::{Column, Kind};
use crate::context::Context;
use crate::convert::scalar_text;
use crate::error::{Result, invalid};
use crate::plan::Step;
use crate::table::{Key, Table};
use crate::value::{Text, Value};

pub(crate) const FUNCTIONS: &[Builtin] =
    &[builtin("pivot", "<-tables rowKey columnKey valueColumn", pivot)];

pub(crate) const EXPERIMENTAL: &[Builtin] = &[builtin("unpivot", "<-tables otherColumns", unpivot)];

struct Pivot {
    row_key: Vec<Text>,
    column_key: Vec<Text>,
    value_column: Text,
}

/// The cells of a column that is being made.
struct Output {
    name: Text,
    kind: Kind,
    values: Vec<Value>,
}

fn pivot(call: &Arguments<'_>) -> Result<Value> {
    let pivot = Rc::new(Pivot {
        row_key: call.get("rowKey")?,
        column_key: call.get("columnKey")?,
        value_column: call.get("valueColumn")?,
    });
    if let Some(name) = pivot.row_key.iter().find(|name| pivot.column_key.contains(name)) {
        return invalid(format!("column {name:?} is in both rowKey and columnKey"));
    }
    let is_of_fields = pivot.row_key == ["_time".into()]
        && pivot.column_key == ["_field".into()]
        && &*pivot.value_column == "_value";
    let step = if is_of_fields { Step::PivotFields } else { Step::Other };
    let plan = call.transform(step, call.input()?, move |ctx, tables| {
        let (mut groups, memory) = (BTreeMap::<Key, Vec<Table>>::new(), ctx.meter.reservation());
        for table in tables {
            let mut table = table?;
            memory.grow(table.bytes())?;
            for column in &mut table.columns {
                column.is_key &=
                    !pivot.column_key.contains(&column.name) && column.name != pivot.value_column;
            }
            groups.entry(table.key()).or_default().push(table);
        }
        let (ctx, pivot) = (Rc::clone(ctx), Rc::clone(&pivot));
        Ok(Box::new(groups.into_values().map(move |parts| {
            let table = pivot.merge(&ctx, &parts);
            memory.shrink_to(memory.bytes().saturating_sub(parts.iter().map(Table::bytes).sum()));
            table
        })))
    });
    Ok(plan?.into())
}

impl Pivot {
    /// Makes one table. Rows and columns are in the order in which they first occur.
    fn merge(&self, ctx: &Context, parts: &[Table]) -> Result<Table> {
        let (mut rows, mut indexes, mut outputs) = (HashMap::new(), HashMap::new(), Vec::new());
        let (mut row_cells, memory) =
            (vec![Vec::new(); self.row_key.len()], ctx.meter.reservation());
        for part in parts {
            let find = |names: &[Text]| {
                names.iter().map(|name| part.column(name).map(Some)).collect::<Result<Vec<_>>>()
            };
            let (row_key, column_key, values) =
                (find(&self.row_key)?, find(&self.column_key)?, part.column(&self.value_column)?);
            let (mut index, varies) =
                (0, column_key.iter().flatten().any(|column| column.as_constant().is_none()));
            for row in 0..part.rows {
                if row == 0 || varies {
                    let name = column_name(&cells(&column_key, row));
                    index = *indexes.entry(Text::clone(&name)).or_insert(outputs.len());
                    if index == outputs.len() {
                        memory.grow(name.len() + (rows.len() + 4) * size_of::<Value>())?;
                        outputs.push(Output { name, kind: Kind::Null, values: Vec::new() });
                    }
                }
                let next = rows.len();
                let place = *rows.entry(cells(&row_key, row)).or_insert(next);
                if place == next {
                    memory.grow((outputs.len() + 2 * row_key.len() + 2) * size_of::<Value>())?;
                    row_cells
                        .iter_mut()
                        .zip(cells(&row_key, row))
                        .for_each(|(column, cell)| column.push(cell));
                }
                ctx.meter.work(1)?;
                let output = &mut outputs[index];
                output.kind = output.kind.unify(values.kind, &output.name)?;
                output.values.resize(rows.len(), Value::Null);
                output.values[place] = values.get(row);
            }
        }
        let mut table = Table { rows: rows.len(), ..parts[0].slice(0..0) };
        table.columns.retain(|column| column.is_key || self.row_key.contains(&column.name));
        for (name, values) in self.row_key.iter().zip(row_cells) {
            if !table.is_key(name) && table.rows > 0 {
                table.set(Column::infer(name, values)?);
            }
        }
        if let Some(column) = table.columns.iter().find(|column| indexes.contains_key(&column.name))
        {
            return invalid(format!(
                "the value {:?} of a column key is already the name of a column; rename that first",
                column.name
            ));
        }
        for Output { name, kind, mut values } in outputs {
            values.resize(table.rows, Value::Null);
            table.columns.push(Column::from_values(name, kind, values));
        }
        Ok(table)
    }
}

fn column_name(values: &[Value]) -> Text {
    let texts: Vec<_> = values
        .iter()
        .map(|value| scalar_text(value).unwrap_or_else(|| "null".to_owned()))
        .collect();
    texts.join("_").into()
}

fn unpivot(call: &Arguments<'_>) -> Result<Value> {
    let mut others = call.or("otherColumns", vec![Text::from("_time")])?;
    let is_key = !others.contains(&"_field".into());
    others.retain(|name| &**name != "_field");
    let plan = call.transform(Step::Other, call.input()?, move |ctx, tables| {
        let mut groups = Groups::new(ctx);
        for table in tables {
            let table = table?;
            others.iter().try_for_each(|name| table.column(name).map(drop))?;
            if table.find("_field").or(table.find("_value")).is_some() {
                return invalid("the input must have no column _field or _value; rename it first");
            }
            let (kept, fields): (Vec<_>, Vec<_>) = table
                .columns
                .into_iter()
                .partition(|column| column.is_key || others.contains(&column.name));
            for field in fields {
                let names =
                    Column { is_key, ..Column::constant("_field", Value::from(&*field.name)) };
                let columns = [&kept[..], &[names, field.renamed("_value")]].concat();
                groups.add(
                    Table { columns, rows: table.rows }.retain(|row| !field.get(row).is_null()),
                )?;
            }
        }
        Ok(Box::new(groups))
    });
    Ok(plan?.into())
}
