//! Rewrites the views, defaults, checks and other stored SQL that depend on a changed type.
//!
//! Invariant: a text that was valid stays so, with as many columns. The analyzer knows a type only by
//! its name and its definition, so this also catches an edit that has hit a namesake.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::routines::signature_type;
use catalog::uses::{self, names};
use datafusion::sql::sqlparser::ast;
use meta::{
    Catalog, Command, Dependent, Part, StoredText, TextForm, Used, UsesCommand, ViewChange,
};
use model::ordinary::ColumnDefault;
use model::user_type::UserType;
use model::{TableSchema, sqlstate};
use session::Session;
use session::planning::type_uses::TypeUses;
use session::planning::uses::{bind, submit_record};
use sql::fragment::Fragment;
use sql::view_sources;
use values::error::{Error, Result};
use values::value_rewrite::ValueRewrite;

use super::TypeChange;
use super::editor::{Editor, rewrite_value};

/// The stored SQL that may depend on a type.
pub(super) struct Texts {
    /// The objects through which it does.
    objects: Vec<Used>,
    definitions: BTreeMap<Dependent, Vec<Text>>,
    /// The domains over the type, each with its new default and checks.
    domains: Vec<(UserType, Vec<Text>)>,
}

/// A stored query or expression, and what it becomes.
struct Text {
    /// The text as the catalog has it.
    old: String,
    /// The same, with the present names of the tables of a view.
    stored: StoredText,
    /// The items of FROM whose columns an expression names.
    from: Option<Fragment>,
    new: String,
    /// The number of its columns; `None` if it is broken already.
    columns_count: Option<usize>,
}

impl Texts {
    /// Finds and edits them, while the catalog has the old type. `tables` have columns of it.
    pub(super) async fn find(
        session: &Session,
        change: &TypeChange,
        tables: &[Arc<TableSchema>],
    ) -> Result<Self> {
        let (objects, dependents) = dependents_of(change, tables);
        let mut definitions = BTreeMap::new();
        for dependent in dependents {
            Box::pin(check_unsealed(session, change, dependent)).await?;
            let mut texts = Vec::new();
            let mut arguments = rewrites_of_arguments(change, dependent).into_iter();
            for stored in change.before.texts(dependent) {
                let from = relations_of(&change.before, dependent, &stored.part);
                let assigned = match (&stored.part, &stored.form) {
                    (Part::Function(_), TextForm::Expression) => arguments.next().flatten(),
                    (part, _) => rewrite_of_column(change, dependent, part),
                };
                let mut text = Text::new(stored, from);
                if let Some(view) = change.before.view_of(dependent)
                    && text.stored.form == TextForm::Query
                {
                    text.stored.text = view_sources::definition(&change.before, view).into_owned();
                    text.new.clone_from(&text.stored.text);
                }
                Box::pin(text.edit(session, change, dependent, assigned)).await?;
                texts.push(text);
            }
            definitions.insert(dependent, texts);
        }
        let mut domains = Vec::new();
        for domain in change.types().into_iter().filter(|own| own.domain().is_some()) {
            domains.push(Box::pin(edit_domain(session, change, domain)).await?);
        }
        Ok(Self { objects, definitions, domains })
    }

    pub(super) fn dependents(&self) -> BTreeSet<Dependent> {
        self.definitions.keys().copied().collect()
    }

    /// Stores and checks the new texts, once the catalog has the new type.
    pub(super) async fn rewrite(&mut self, session: &Session, change: &TypeChange) -> Result<()> {
        let expect = UsesCommand::Expect(self.objects.clone(), self.dependents());
        session.submit_all(vec![Command::Uses(expect)]).await?;
        for (domain, _) in self.domains.iter().filter(|(_, texts)| has_changes(texts)) {
            session.submit_all(vec![change.define(domain, domain)]).await?;
        }
        for (domain, texts) in &self.domains {
            for text in texts {
                Box::pin(text.check(session, change, &format!("type {}", domain.name))).await?;
            }
        }
        for dependent in self.in_order(&change.before) {
            let Some(texts) = self.definitions.get_mut(&dependent) else { continue };
            for text in texts.iter_mut() {
                let name = change.before.describe_part(dependent, &text.stored.part);
                let name = name.unwrap_or_default();
                if let Err(error) = Box::pin(text.check(session, change, &name)).await {
                    // The edit was that of a namesake, if the text works without it.
                    text.new.clone_from(&text.stored.text);
                    Box::pin(text.check(session, change, &name)).await.map_err(|_| error)?;
                }
            }
            if has_changes(texts) {
                session.submit_all(commands_of(&session.catalog(), dependent, texts)).await?;
            }
        }
        Ok(())
    }

    /// Returns the definitions, each after the functions and the views that its analysis may read.
    fn in_order(&self, catalog: &Catalog) -> Vec<Dependent> {
        let mut all = Vec::from_iter(self.dependents());
        all.sort_by_key(|dependent| !matches!(dependent, Dependent::Functions(_)));
        uses::in_order(all, &|dependent| match catalog.view_of(dependent) {
            Some(_) => {
                let read = uses::of(catalog, dependent).relations_read();
                read.into_iter().map(Dependent::Relation).collect()
            }
            None => Vec::new(),
        })
    }

    /// Records again what the definitions use. Their tables may have been replaced by now.
    pub(super) async fn bind(&self, session: &Session) -> Result<()> {
        let catalog = session.catalog();
        let tenant = catalog.tenant_by_id(session.identity().tenant);
        for dependent in self.dependents() {
            let successor = match (dependent, tenant) {
                (Dependent::Relation(id), Some(it)) => Dependent::Relation(it.successor(id)),
                _ => dependent,
            };
            submit_record(session, successor).await?;
        }
        Ok(())
    }
}

impl Text {
    fn new(stored: StoredText, from: Option<Fragment>) -> Self {
        Self {
            old: stored.text.clone(),
            new: stored.text.clone(),
            stored,
            from,
            columns_count: None,
        }
    }

    async fn analyze(&self, session: &Session, text: &str) -> Result<TypeUses> {
        let mut query = names::query_of(&self.stored.form, text)?;
        if let (Some(from), ast::SetExpr::Select(select)) = (&self.from, query.body.as_mut()) {
            let rows = from.clause("SELECT 1 FROM {0}").query()?;
            select.from = rows.body.as_select().map(|rows| rows.from.clone()).unwrap_or_default();
        }
        TypeUses::of(session, query).await
    }

    /// Computes the new text. `assigned` is the change of the type that its result is assigned to.
    async fn edit(
        &mut self,
        session: &Session,
        change: &TypeChange,
        dependent: Dependent,
        assigned: Option<ValueRewrite>,
    ) -> Result<()> {
        if !matches!(self.stored.form, TextForm::Query | TextForm::Expression) {
            return Ok(());
        }
        let uses = match self.analyze(session, &self.stored.text).await {
            Ok(uses) => uses,
            Err(error) if error.is_transient() => return Err(error),
            Err(_) => return Ok(()),
        };
        self.columns_count = Some(uses.columns_count);
        self.new = names::edited(&self.stored.form, &self.stored.text, &|query| {
            Editor::new(change, dependent, &uses).edit(query)?;
            if let (Some(assigned), ast::SetExpr::Select(select)) = (&assigned, query.body.as_mut())
                && let [ast::SelectItem::ExprWithAlias { expr, .. }] = &mut select.projection[..]
            {
                rewrite_value(expr, assigned)?;
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Refuses the change if the new text does not work as the old one did. `name` is its owner's.
    async fn check(&self, session: &Session, change: &TypeChange, name: &str) -> Result<()> {
        let Some(columns_count) = self.columns_count else { return Ok(()) };
        let reason = match self.analyze(session, &self.new).await {
            Ok(uses) if uses.columns_count == columns_count => return Ok(()),
            Ok(_) => "It would have other columns.".to_owned(),
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => error.message,
        };
        let message = format!("{name} cannot follow the change of type {}", change.old.name);
        Err(Error::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .detail(reason)
            .hint("drop it first, and create it again afterwards"))
    }
}

fn has_changes(texts: &[Text]) -> bool {
    texts.iter().any(|text| text.new != text.stored.text)
}

/// Returns the objects that may have values of the type, and the definitions that use these.
fn dependents_of(
    change: &TypeChange,
    tables: &[Arc<TableSchema>],
) -> (Vec<Used>, BTreeSet<Dependent>) {
    let (catalog, database) = (&change.before, &change.database);
    let types = change.types().into_iter().map(|own| Used::Enum(database.id, own.number));
    let mut objects: BTreeSet<_> =
        types.chain(tables.iter().flat_map(|table| Used::whole(table.id))).collect();
    // Each round adds the views and the functions that use the objects so far.
    loop {
        let known = Vec::from_iter(objects.iter().copied());
        let mut dependents = uses::dependents(catalog, database.tenant, &known);
        for dependent in &dependents {
            match *dependent {
                Dependent::Relation(id) if catalog.view_by_id(id).is_some() => {
                    objects.extend(Used::whole(id));
                }
                Dependent::Functions(id) => {
                    let uses = uses::of(catalog, *dependent);
                    objects.extend(uses.objects.iter().filter_map(|(part, object)| match part {
                        Part::Function(number) if known.contains(object) => {
                            Some(Used::Function(id, *number))
                        }
                        _ => None,
                    }));
                }
                _ => {}
            }
        }
        if objects.len() == known.len() {
            let ids = tables.iter().map(|table| table.id);
            dependents
                .extend(ids.flat_map(|id| [Dependent::Relation(id), Dependent::Policies(id)]));
            return (known, dependents);
        }
    }
}

/// Refuses a materialized view that reads the type, if it has sealed states: these have old values.
async fn check_unsealed(
    session: &Session,
    change: &TypeChange,
    dependent: Dependent,
) -> Result<()> {
    let catalog = &change.before;
    let Some(view) = catalog.view_of(dependent).filter(|view| catalog.sealed_of(view).is_some())
    else {
        return Ok(());
    };
    let types = change.types();
    let has_type = |object: Used| match object {
        Used::Enum(database, number) => {
            database == change.database.id && types.iter().any(|own| own.number == number)
        }
        Used::Column(id, column) => catalog
            .table_by_id(id)
            .is_some_and(|table| change.columns(table).any(|own| own.id == column)),
        _ => false,
    };
    let mut read = uses::read_through(catalog, view.id);
    read.retain(|id| catalog.view_by_id(*id).is_some());
    for id in read {
        let binding = Box::pin(bind(session, catalog, Dependent::Relation(id))).await;
        if binding.uses.objects.iter().any(|(_, object)| has_type(*object)) {
            let (view, name) = (&view.name, &change.old.name);
            let message = format!("materialized view \"{view}\" has sealed values of \"{name}\"");
            return Err(Error::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .hint("its expired windows cannot be rewritten: keep the type, or drop the view"));
        }
    }
    Ok(())
}

/// Returns the items of FROM that an expression of a table may name.
fn relations_of(catalog: &Catalog, dependent: Dependent, part: &Part) -> Option<Fragment> {
    let Dependent::Relation(id) = dependent else { return None };
    let (database, name) = catalog.relation_name(id)?;
    let table = Fragment::dotted([catalog.database_by_id(database)?.name.as_str(), name]);
    match part {
        Part::Check(_) | Part::Index(_) | Part::Generated(_) => Some(table),
        Part::Trigger(_) => Some(table.clause("{0} AS \"old\", {0} AS \"new\"")),
        _ => None,
    }
}

/// Returns how the values of a column change, if a part is its default or generates it.
fn rewrite_of_column(
    change: &TypeChange,
    dependent: Dependent,
    part: &Part,
) -> Option<ValueRewrite> {
    let (Dependent::Relation(id), Part::Default(name) | Part::Generated(name)) = (dependent, part)
    else {
        return None;
    };
    let column = change.columns(change.before.table_by_id(id)?).find(|own| own.name == *name)?;
    change.value_rewrite(&column.column_type)
}

/// Returns the same for each default of the functions of a database, in the order of their texts.
fn rewrites_of_arguments(change: &TypeChange, dependent: Dependent) -> Vec<Option<ValueRewrite>> {
    let Dependent::Functions(id) = dependent else { return Vec::new() };
    let routines = change.before.database_by_id(id).into_iter().flat_map(|own| &own.routines);
    let arguments = routines.flat_map(|own| &own.arguments).filter(|own| own.default.is_some());
    let of_type = |name: &str| {
        let (home, own) = signature_type(&change.before, id, name)?;
        let value_rewrite = change.rewrite_of_name(&own.name, name.ends_with("[]"));
        value_rewrite.filter(|_| home.id == change.database.id)
    };
    arguments.map(|argument| of_type(&argument.type_name)).collect()
}

/// Returns a domain with its new default and checks, and these texts.
async fn edit_domain(
    session: &Session,
    change: &TypeChange,
    mut domain: UserType,
) -> Result<(UserType, Vec<Text>)> {
    let mut texts = Vec::new();
    let Some(table) = domain.body.as_mut().map(|body| &mut body.table) else {
        return Ok((domain, texts));
    };
    let Some(value) = table.columns.first_mut() else { return Ok((domain, texts)) };
    let base = value.column_type.clone();
    let parts = [&Fragment::name(&change.database.name), &Fragment::column_type(&base)];
    let from = Fragment::fill("(SELECT CAST(NULL AS {0}.{1}) AS \"value\") AS v", &parts);
    let default = match &mut value.default {
        Some(ColumnDefault::Expression(text)) => Some((text, change.value_rewrite(&base))),
        _ => None,
    };
    let checks = table.checks.iter_mut().map(|check| (&mut check.condition, None));
    for (old, assigned) in Vec::from_iter(default.into_iter().chain(checks)) {
        let stored =
            StoredText { part: Part::Whole, form: TextForm::Expression, text: old.clone() };
        let mut text = Text::new(stored, Some(from.clone()));
        text.edit(session, change, Dependent::Functions(change.database.id), assigned).await?;
        old.clone_from(&text.new);
        texts.push(text);
    }
    Ok((domain, texts))
}

/// Returns the commands that store the new texts of a definition.
fn commands_of(catalog: &Catalog, dependent: Dependent, texts: &[Text]) -> Vec<Command> {
    let old = texts.iter().map(|text| text.old.clone()).collect();
    let new = texts.iter().map(|text| text.new.clone()).collect();
    let mut commands = vec![Command::Uses(UsesCommand::Rewrite { dependent, old, new })];
    // The new query of a view has the present names of its tables, so it needs no notes of those.
    if let Some(view) = catalog.view_of(dependent).filter(|view| !view.renamed.is_empty())
        && let Some(query) = texts.iter().find(|text| text.stored.form == TextForm::Query)
    {
        let (definition, columns) = (query.new.clone(), view.columns.clone());
        commands.push(view.altered(ViewChange::Replace { definition, columns }));
    }
    commands
}
