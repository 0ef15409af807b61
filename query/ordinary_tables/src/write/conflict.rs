//! ON CONFLICT: which unique indexes decide, and what becomes of the rows whose key is taken.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr, VisitorMut};
use model::ordinary::{ColumnType, Index, IndexKey, IndexKind, OrdinaryTable};
use sql::ast::{parts, quoted};
use sql::parser::fold;
use sql::parser::insert::inference;
use sql::visit::visit_mut;
use sql::written::read_expression;
use values::error::{Error, Result};

use crate::row::RowId;
use crate::write::change::Assignments;
use crate::write::compiled::truth_values;
use crate::write::insert::Unwritten;
use crate::write::writer::{Found, Keys, Writer};
use crate::write::{Context, Relation, Table, stale, take_rows, true_rows};

/// The name of the rows that an INSERT proposes.
pub(super) const EXCLUDED: &str = "excluded";

/// An ON CONFLICT whose names are resolved.
pub(super) struct OnConflict<'a> {
    table: &'a Table<'a>,
    arbiters: Vec<&'a Index>,
    /// What DO UPDATE assigns, and its WHERE; `None` for DO NOTHING.
    pub(super) update: Option<(Assignments, Option<&'a Expr>)>,
}

/// The proposed rows, by their position.
#[derive(Default)]
struct Sorted {
    inserted: Vec<usize>,
    /// Each with the row that has its key.
    conflicting: Vec<(usize, RowId)>,
}

impl<'a> OnConflict<'a> {
    pub(super) fn of(table: &'a Table<'a>, on: &'a ast::OnConflict) -> Result<Self> {
        let update = match &on.action {
            ast::OnConflictAction::DoNothing => None,
            ast::OnConflictAction::DoUpdate(update) => {
                Some((Assignments::of(table, &update.assignments)?, update.selection.as_ref()))
            }
        };
        let arbiters = match &on.conflict_target {
            None if update.is_some() => {
                let message =
                    "ON CONFLICT DO UPDATE requires inference specification or constraint name";
                return Err(Error::syntax(message).hint("For example, ON CONFLICT (column_name)."));
            }
            None => table.unique_indexes().collect(),
            Some(ast::ConflictTarget::Columns(names)) => {
                inferred(table, names.iter().cloned().map(Expr::Identifier).collect(), None)?
            }
            Some(ast::ConflictTarget::OnConstraint(name)) => match inference(name)? {
                Some((keys, predicate)) => inferred(table, keys, predicate)?,
                None => vec![constraint(table, &parts(name)?.join("."))?],
            },
        };
        Ok(Self { table, arbiters, update })
    }

    /// Decides which rows are inserted, and which are updated.
    pub(super) async fn run(
        &self,
        ctx: &'a Context<'a>,
        alias: &ast::Ident,
        proposed: &RecordBatch,
        params: &[ScalarValue],
    ) -> Result<Unwritten<'a>> {
        let table = self.table;
        ctx.check_rows(table, proposed).await?;
        let mut keys = Vec::with_capacity(self.arbiters.len());
        for index in &self.arbiters {
            keys.push(ctx.keys(table, index, proposed).await?);
        }
        let count = proposed.num_rows();
        let (writer, owners) = self.owners(ctx, &keys, count).await?;
        let Sorted { inserted, conflicting } = self.sorted(&keys, &owners, count)?;
        let (mut positions, mut written, mut replaced) = (Vec::new(), Vec::new(), None);
        if !conflicting.is_empty() {
            let (rows, ids): (Vec<usize>, Vec<RowId>) = conflicting.into_iter().unzip();
            if ids.iter().any(|id| ctx.is_written(table, *id)) {
                return Err(affected_twice());
            }
            let existing = writer.read(table, ids).await?;
            let relations = vec![
                (alias.clone(), existing.rows),
                (quoted(EXCLUDED), take_rows(proposed, rows.iter().copied())?),
            ];
            let chosen = self.chosen(ctx, &relations, &existing.ids, params).await?;
            let of_chosen = |(name, all): &Relation| {
                Ok((name.clone(), take_rows(all, chosen.iter().copied())?))
            };
            let relations = relations.iter().map(of_chosen).collect::<Result<Vec<_>>>()?;
            let old = Found {
                ids: chosen.iter().map(|at| existing.ids[*at]).collect(),
                rows: relations[0].1.clone(),
            };
            let assignments = self.update.as_ref().map_or(&[][..], |(all, _)| &all.0);
            let new = ctx.updated(table, assignments, relations, params).await?;
            replaced = Some((old, new.clone()));
            positions.extend(chosen.iter().map(|at| rows[*at]));
            written.push(new);
        }
        let new = take_rows(proposed, inserted.iter().copied())?;
        positions.extend(inserted);
        written.push(new.clone());
        let mut order: Vec<usize> = (0..positions.len()).collect();
        order.sort_unstable_by_key(|at| positions[*at]);
        let all = take_rows(&concat_batches(&table.columns, &written)?, order)?;
        Ok(Unwritten { writer, replaced, inserted: new, all })
    }

    /// Finds the rows that have the proposed keys. DO UPDATE locks them, and then takes another snapshot.
    async fn owners(
        &self,
        ctx: &'a Context<'a>,
        keys: &[Keys],
        count: usize,
    ) -> Result<(Writer<'a>, HashMap<Bytes, RowId>)> {
        let unique = |keys: &Keys| {
            (0..count).filter_map(|row| keys.unique(row).cloned()).collect::<Vec<_>>()
        };
        let entries: Vec<Bytes> = keys.iter().flat_map(unique).collect();
        let mut writer = Writer::open(ctx, self.table.schema.database).await?;
        writer.enter(self.table).await?;
        let found = writer.access.get(&entries).await?;
        let mut owners = HashMap::new();
        for (entry, id) in entries.iter().zip(&found) {
            if let Some(id) = id {
                owners.insert(entry.clone(), RowId::from_bytes(id)?);
            }
        }
        if self.update.is_some() && !owners.is_empty() {
            let ids: Vec<RowId> = owners.values().copied().collect();
            ctx.lock(&self.table.row_keys(&ids)).await?;
            writer = Writer::open(ctx, self.table.schema.database).await?;
            writer.enter(self.table).await?;
            if writer.access.unchecked().get(&entries).await? != found {
                return Err(stale());
            }
        }
        Ok((writer, owners))
    }

    fn sorted(
        &self,
        keys: &[Keys],
        owners: &HashMap<Bytes, RowId>,
        count: usize,
    ) -> Result<Sorted> {
        let (mut sorted, mut inserted) = (Sorted::default(), HashSet::new());
        for row in 0..count {
            let own = || keys.iter().filter_map(|keys| keys.unique(row));
            let owner = own().find_map(|key| owners.get(key));
            match (owner, own().any(|key| inserted.contains(&key[..])), &self.update) {
                (None, false, _) => {
                    inserted.extend(own().map(|key| &key[..]));
                    sorted.inserted.push(row);
                }
                (_, _, None) => {}
                (Some(id), ..) => sorted.conflicting.push((row, *id)),
                (None, true, _) => return Err(affected_twice()),
            }
        }
        Ok(sorted)
    }

    /// Returns the conflicts that meet the WHERE of DO UPDATE.
    async fn chosen(
        &self,
        ctx: &Context<'_>,
        relations: &[Relation],
        ids: &[RowId],
        params: &[ScalarValue],
    ) -> Result<Vec<usize>> {
        let mut chosen: Vec<usize> = (0..ids.len()).collect();
        if let Some((_, Some(selection))) = &self.update {
            let values = ctx.evaluate_in_order(relations.to_vec(), &[selection], params).await?;
            chosen = true_rows(&truth_values(&values[0])?);
        }
        let last: HashMap<RowId, usize> = ids.iter().copied().zip(0..).collect();
        if chosen.iter().any(|at| last[&ids[*at]] != *at) {
            return Err(affected_twice());
        }
        Ok(chosen)
    }
}

fn affected_twice() -> Error {
    Error::new("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time").hint(
        "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
    )
}

fn constraint<'a>(table: &Table<'a>, name: &str) -> Result<&'a Index> {
    let definition = table.definition;
    let mut constraints = table.unique_indexes().filter(|index| index.kind != IndexKind::Unique);
    constraints.find(|index| index.name == name).ok_or_else(|| {
        let checks = definition.checks.iter().map(|check| &check.name);
        if checks
            .chain(definition.foreign_keys.iter().map(|key| &key.name))
            .any(|other| other == name)
        {
            return Error::new("42809", "constraint in ON CONFLICT clause has no associated index");
        }
        Error::new(
            "42704",
            format!("constraint \"{name}\" for table \"{}\" does not exist", table.name()),
        )
    })
}

/// Returns the unique indexes with these keys, in any order, whose condition the predicate repeats.
fn inferred<'a>(
    table: &Table<'a>,
    keys: Vec<Expr>,
    predicate: Option<Expr>,
) -> Result<Vec<&'a Index>> {
    let keys: Vec<Expr> = keys.into_iter().map(normalized).collect();
    for key in &keys {
        if let Expr::Identifier(name) = key
            && table.definition.column(&name.value).is_none()
        {
            return Err(Error::new("42703", format!("column \"{}\" does not exist", name.value)));
        }
    }
    let said = predicate.map(normalized).map(conjuncts).unwrap_or_default();
    let (mut same, mut alike) = (Vec::new(), Vec::new());
    for index in table.unique_indexes() {
        let own = index.keys.iter().map(|key| match key {
            IndexKey::Column(id, _) => {
                Ok(Expr::Identifier(quoted(table.columns.field(table.position(*id)?).name())))
            }
            IndexKey::Expression(text) => read_expression(text).map(normalized),
        });
        let own = own.collect::<Result<Vec<_>>>()?;
        let needed = index.predicate.as_deref().map(read_expression).transpose()?;
        let needed = needed.map(normalized).map(conjuncts).unwrap_or_default();
        let matches = |equal: &dyn Fn(&Expr, &Expr) -> bool| {
            let is_within = |these: &[Expr], those: &[Expr]| {
                these.iter().all(|one| those.iter().any(|other| equal(one, other)))
            };
            is_within(&own, &keys) && is_within(&keys, &own) && is_within(&needed, &said)
        };
        if matches(&|one, other| one == other) {
            same.push(index);
        } else if same.is_empty()
            && matches(&|one, other| {
                simplified(table.definition, one) == simplified(table.definition, other)
            })
        {
            alike.push(index);
        }
    }
    let found = if same.is_empty() { alike } else { same };
    if found.is_empty() {
        let message =
            "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        return Err(Error::new("42P10", message));
    }
    Ok(found)
}

fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition {
        Expr::BinaryOp { left, op: ast::BinaryOperator::And, right } => {
            [conjuncts(*left), conjuncts(*right)].concat()
        }
        other => vec![other],
    }
}

/// Removes what two spellings of an expression may differ in: parentheses, quotes, table names, casts to text.
fn normalized(mut expression: Expr) -> Expr {
    struct Spelling;

    impl VisitorMut for Spelling {
        type Break = ();

        fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
            match expression {
                Expr::Nested(inner)
                | Expr::Cast { expr: inner, data_type: ast::DataType::Text, .. } => {
                    *expression = inner.as_ref().clone();
                }
                Expr::Identifier(name) => *name = quoted(&fold(name)),
                Expr::CompoundIdentifier(names) => {
                    *expression =
                        Expr::Identifier(quoted(&names.last().map(fold).unwrap_or_default()));
                }
                Expr::Function(function) => {
                    function.name =
                        vec![ast::Ident::new(function.name.to_string().to_lowercase())].into();
                }
                _ => {}
            }
            ControlFlow::Continue(())
        }
    }
    let walked = visit_mut(&mut expression, &mut Spelling);
    debug_assert!(walked.is_continue(), "nothing stops the walk");
    expression
}

/// Undoes what the catalog's spelling adds to a [`normalized`] expression: implicit casts, and ANY for IN.
fn simplified(table: &OrdinaryTable, expression: &Expr) -> Expr {
    struct Additions<'a>(&'a OrdinaryTable);

    impl VisitorMut for Additions<'_> {
        type Break = ();

        fn post_visit_expr(&mut self, part: &mut Expr) -> ControlFlow<()> {
            match part {
                // A quotient of integers differs from one of wider numbers.
                Expr::BinaryOp { op: ast::BinaryOperator::Divide, .. } => {
                    return ControlFlow::Break(());
                }
                Expr::Cast { expr, data_type, .. } if may_be_implicit(self.0, expr, data_type) => {
                    *part = expr.as_ref().clone();
                }
                Expr::AnyOp { left, compare_op: ast::BinaryOperator::Eq, right, .. } => {
                    if let Expr::Array(array) = right.as_ref() {
                        *part = Expr::InList {
                            expr: left.clone(),
                            list: array.elem.clone(),
                            negated: false,
                        };
                    }
                }
                _ => {}
            }
            ControlFlow::Continue(())
        }
    }
    let mut simple = expression.clone();
    // An outermost cast is never implicit.
    let within = match &mut simple {
        Expr::Cast { expr, .. } => expr.as_mut(),
        other => other,
    };
    if visit_mut(within, &mut Additions(table)).is_break() { expression.clone() } else { simple }
}

/// Returns whether a cast only gives a quoted literal its type, or widens a number.
fn may_be_implicit(table: &OrdinaryTable, value: &Expr, to: &ast::DataType) -> bool {
    use ast::DataType::{DoublePrecision, Numeric};
    let widens = matches!(to, DoublePrecision | Numeric(ast::ExactNumberInfo::None));
    match value {
        Expr::Identifier(name) => table.column(&name.value).is_some_and(|(_, column)| {
            widens
                && matches!(column.column_type, ColumnType::I16 | ColumnType::I32 | ColumnType::I64)
        }),
        Expr::Value(literal) if matches!(literal.value, ast::Value::Number(..)) => widens,
        Expr::Value(_) => !to.to_string().contains('('),
        Expr::Array(array) => array.elem.iter().all(|one| may_be_implicit(table, one, to)),
        _ => false,
    }
}
