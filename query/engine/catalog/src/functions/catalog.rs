//! Functions that tell of objects of the catalog by their OIDs, as psql, drivers and tools call them.

use deparser::Style;
use values::error::Error;
use values::named::ObjectNames;
use values::pg_type::{
    BOOL, INT4, INT8, NAME, NAME_ARRAY, OID, REGCLASS, REGNAMESPACE, REGPROCEDURE, REGTYPE, TEXT,
};

use crate::functions::lookups::{Answer, Call, Lookup};
use crate::pg_catalog::exported::{FunctionRow, PG_CATALOG_OID, exported};
use crate::pg_catalog::listings::{full_name, own_index_definition};
use crate::pg_catalog::relations::{LABEL, NEXT_VALUE, PG_CLASS};
use crate::pg_catalog::routines::Function;
use crate::pg_catalog::rows::text_array;
use crate::pg_catalog::texts::Texts;
use crate::pg_catalog::{partitions, types};

/// The encoding of everything, and its number.
const ENCODING: (&str, i32) = ("UTF8", 6);

/// The constraints of the domains of `information_schema`: name, definition and pretty definition. The exported
/// catalog has only their parse trees.
const DOMAIN_CHECKS: [[&str; 3]; 2] = [
    ["cardinal_number_domain_check", "CHECK ((VALUE >= 0))", "CHECK (VALUE >= 0)"],
    [
        "yes_or_no_check",
        "CHECK (((VALUE)::text = ANY ((ARRAY['YES'::character varying, 'NO'::character varying])::text[])))",
        "CHECK (VALUE::text = ANY (ARRAY['YES'::character varying, 'NO'::character varying]::text[]))",
    ],
];

pub(super) const LOOKUPS: &[Lookup] = &[
    Lookup { takes_null: true, ..Lookup::new("format_type", (2, 2), TEXT, format_type) },
    Lookup::new("__type_names", (1, 1), TEXT, type_names),
    Lookup::new("pg_get_userbyid", (1, 1), NAME, user_by_id),
    Lookup::new("pg_table_is_visible", (1, 1), BOOL, |call| {
        let oid = call.number(0).unwrap_or_default();
        Ok(call.session.names.is_visible(oid).map(truth))
    }),
    Lookup::new("pg_get_indexdef", (1, 3), TEXT, index_definition_of),
    Lookup::new("pg_get_constraintdef", (1, 2), TEXT, constraint_definition),
    Lookup::new("pg_get_viewdef", (1, 2), TEXT, view_definition),
    Lookup::new("pg_get_expr", (2, 3), TEXT, expression),
    Lookup::new("pg_get_serial_sequence", (2, 2), TEXT, serial_sequence),
    Lookup::new("pg_sequence_last_value", (1, 1), INT8, |_| {
        let error = Error::unsupported("pg_sequence_last_value");
        Err(error.hint("read last_value of pg_sequences"))
    }),
    Lookup::new("pg_get_function_arguments", (1, 1), TEXT, |call| {
        of_function(
            call,
            |own| {
                let arguments = own.arguments(|one| texts(call, 1).parameter_default(own, one));
                crate::timescale::jobs::dump_note(&call.session.names.system, own) + &arguments
            },
            |found| Ok(types::function_arguments(exported()?, found, true)),
        )
    }),
    Lookup::new("pg_get_function_identity_arguments", (1, 1), TEXT, |call| {
        of_function(
            call,
            |own| own.arguments(|_| None),
            |found| Ok(types::function_arguments(exported()?, found, false)),
        )
    }),
    Lookup::new("pg_get_function_result", (1, 1), TEXT, |call| {
        of_function(call, Function::result, |found| Ok(types::function_result(exported()?, found)))
    }),
    Lookup::new("pg_get_functiondef", (1, 1), TEXT, |call| {
        of_function(call, Function::statement, |found| {
            types::function_definition(exported()?, found)
        })
    }),
    Lookup::new("pg_indexam_has_property", (2, 2), BOOL, index_method_property),
    Lookup::new("pg_describe_object", (3, 3), TEXT, describe_object),
    Lookup::new("obj_description", (1, 2), TEXT, object_description),
    Lookup::new("shobj_description", (2, 2), TEXT, shared_description),
    Lookup::new("col_description", (2, 2), TEXT, |call| {
        description(call, call.number(1).unwrap_or_default(), "pg_class")
    }),
    Lookup::new("pg_get_replica_identity_index", (1, 1), OID, |call| {
        let (oid, objects) = (call.relation(0)?, call.session.names.system.objects());
        let mut indexes = objects.by_oid(oid).into_iter().flat_map(|found| &found.parts.indexes);
        Ok(indexes.find(|index| index.is_primary).map(|index| index.oid.to_string()))
    }),
    Lookup::new("pg_relation_is_publishable", (1, 1), BOOL, |call| {
        let oid = call.relation(0)?;
        let objects = call.session.names.system.objects();
        Ok(Some(truth(objects.by_oid(oid).is_some_and(|found| found.letter() == "r"))))
    }),
    Lookup::new("pg_encoding_to_char", (1, 1), NAME, |call| {
        let known = call.number(0) == Some(ENCODING.1);
        Ok(Some(if known { ENCODING.0 } else { "" }.to_owned()))
    }),
    Lookup::new("pg_char_to_encoding", (1, 1), INT4, |call| {
        let name = call.text(0).to_ascii_uppercase().replace(['-', '_'], "");
        Ok(Some(if name == ENCODING.0 { ENCODING.1 } else { -1 }.to_string()))
    }),
    Lookup::new("getdatabaseencoding", (0, 0), NAME, |_| Ok(Some(ENCODING.0.to_owned()))),
    Lookup::new("pg_client_encoding", (0, 0), NAME, |_| Ok(Some(ENCODING.0.to_owned()))),
    Lookup::new("current_schemas", (1, 1), NAME_ARRAY, current_schemas),
    Lookup::new("pg_partition_ancestors", (1, 1), OID, |call| call.relation(0).map(text)),
    Lookup::new("pg_partition_root", (1, 1), REGCLASS, |call| {
        Ok(partitions::root(&call.session.names.system.objects(), call.relation(0)?).and_then(text))
    }),
    Lookup::new("pg_get_partkeydef", (1, 1), TEXT, |call| {
        Ok(partitions::key_text(&call.session.names.system, call.relation(0)?))
    }),
    Lookup::new("pg_get_partition_constraintdef", (1, 1), TEXT, |call| {
        Ok(partitions::condition_text(&call.session.names.system, call.relation(0)?))
    }),
    Lookup::new("pg_tablespace_location", (1, 1), TEXT, |_| Ok(Some(String::new()))),
    // None of these objects is here.
    Lookup::new("pg_get_ruledef", (1, 2), TEXT, |_| Ok(None)),
    Lookup::new("pg_get_statisticsobjdef", (1, 1), TEXT, |_| Ok(None)),
    Lookup::new("pg_get_statisticsobjdef_columns", (1, 1), TEXT, |_| Ok(None)),
    Lookup::new("pg_get_triggerdef", (1, 2), TEXT, |call| {
        let objects = call.session.names.system.objects();
        Ok(objects
            .triggers
            .iter()
            .find(|one| Some(one.oid) == call.number(0))
            .and_then(|one| texts(call, 1).trigger(one)))
    }),
    Lookup::new("pg_get_function_sqlbody", (1, 1), TEXT, |_| Ok(None)),
    // All of PostgreSQL's own are found by their names alone.
    visible("pg_collation_is_visible"),
    visible("pg_conversion_is_visible"),
    Lookup::new("pg_function_is_visible", (1, 1), BOOL, |call| {
        Ok(call.number(0).map(|oid| truth(call.session.names.is_function_visible(oid))))
    }),
    visible("pg_opclass_is_visible"),
    visible("pg_operator_is_visible"),
    visible("pg_opfamily_is_visible"),
    visible("pg_statistics_obj_is_visible"),
    visible("pg_ts_config_is_visible"),
    visible("pg_ts_dict_is_visible"),
    visible("pg_ts_parser_is_visible"),
    visible("pg_ts_template_is_visible"),
    Lookup::new("pg_type_is_visible", (1, 1), BOOL, type_is_visible),
];

const fn visible(name: &'static str) -> Lookup {
    Lookup::new(name, (1, 1), BOOL, |_| Ok(Some(truth(true))))
}

pub(super) fn truth(is_true: bool) -> String {
    if is_true { "t" } else { "f" }.to_owned()
}

fn text(value: impl ToString) -> Option<String> {
    Some(value.to_string())
}

/// Returns what writes SQL in the style that an argument asks for: `pretty`, or a column to wrap at.
fn texts<'a>(call: &Call<'a>, style_at: usize) -> Texts<'a> {
    let column = call.number(style_at);
    let is_pretty = column.is_some() || call.text(style_at) == "t";
    Texts::new(&call.session.names, Style { is_pretty, wrap_column: column.unwrap_or_default() })
}

fn format_type(call: &Call<'_>) -> Answer {
    let Some(oid) = call.number(0) else { return Ok(None) };
    if oid == 0 {
        return Ok(text("-"));
    }
    let (names, modifier) = (&call.session.names, call.number(1));
    if let Some(modifier) = modifier.filter(|modifier| *modifier < -1)
        && let Some(all) = names.system.dumped_types()
    {
        let message = "a table was changed while its definition was dumped";
        let changed = || Error::new(model::sqlstate::SERIALIZATION_FAILURE, message);
        let dumped = all.get(modifier).ok_or_else(changed)?;
        let name = names.type_name(oid, Some(dumped.modifier)).ok_or_else(changed)?;
        return Ok(Some(name + &dumped.suffix));
    }
    let name = names.type_name(oid, modifier);
    Ok(Some(name.unwrap_or_else(|| "???".to_owned())))
}

/// Answers `oidvectortypes` for OIDs with blanks between them.
fn type_names(call: &Call<'_>) -> Answer {
    let name = |oid: &str| match oid.parse::<i32>() {
        Ok(0) => "-".to_owned(),
        oid => oid
            .ok()
            .and_then(|oid| call.session.names.type_name(oid, None))
            .unwrap_or_else(|| "???".to_owned()),
    };
    Ok(Some(call.text(0).split_whitespace().map(name).collect::<Vec<_>>().join(", ")))
}

fn user_by_id(call: &Call<'_>) -> Answer {
    let oid = call.number(0).unwrap_or_default();
    let found = call.session.names.system.role(oid);
    Ok(Some(found.unwrap_or_else(|| format!("unknown (OID={oid})"))))
}

fn type_is_visible(call: &Call<'_>) -> Answer {
    let (names, oid) = (&call.session.names, call.number(0).unwrap_or_default());
    if let Some(found) = exported()?.type_by_oid(oid) {
        return Ok(text(truth(found.schema != exported()?.information_schema)));
    }
    let objects = names.system.objects();
    let found = objects.enum_by_oid(oid).map(|one| (&one.schema_name, &one.defined.name));
    let found = found.or_else(|| objects.owning(oid).map(|one| (&one.schema_name, &one.name)));
    Ok(found.map(|(schema, name)| truth(names.is_type_visible(schema, name))))
}

fn current_schemas(call: &Call<'_>) -> Answer {
    let (path, system) = (&call.session.names.path, &call.session.names.system);
    let has_temporary = !system.temporary.is_empty();
    let is_listed = |schema: &&str| {
        (call.text(0) == "t" || path.named().iter().any(|name| name == schema))
            && (*schema != meta::TEMPORARY_SCHEMA
                || has_temporary
                || path.current() == Some(*schema))
    };
    Ok(Some(text_array(path.searched().filter(is_listed))))
}

fn index_definition_of(call: &Call<'_>) -> Answer {
    let (names, oid) = (&call.session.names, call.relation(0)?);
    let objects = names.system.objects();
    let found = objects.owning(oid).and_then(|table| Some((table, table.parts.index(oid)?)));
    let Some((table, index)) = found else { return Ok(own_index_definition(exported()?, oid)) };
    let texts = texts(call, 2);
    if let Some(place) = call.number(1).filter(|place| *place != 0) {
        let key = usize::try_from(place).ok().and_then(|place| index.keys.get(place - 1));
        return Ok(Some(key.map(|key| texts.key(table, key)).unwrap_or_default()));
    }
    Ok(Some(texts.index(table, index)))
}

/// Writes a default, a CHECK's condition or that of a partial index. The catalog has them as text.
fn expression(call: &Call<'_>) -> Answer {
    let (names, stored) = (&call.session.names, call.text(0));
    if let Some((oid, label)) = stored.strip_prefix(LABEL).and_then(|rest| rest.split_once(' ')) {
        return Ok(oid.parse().ok().and_then(|oid| names.label(label, oid)));
    }
    if let Some(oid) = stored.strip_prefix(partitions::BOUNDS) {
        return partitions::bounds_text(&names.system, oid.parse().unwrap_or_default());
    }
    if let Some(sequence) = stored.strip_prefix(NEXT_VALUE) {
        return Ok(sequence.parse().ok().and_then(|oid| names.next_value(oid)));
    }
    let objects = names.system.objects();
    let table = call.number(1).and_then(|oid| objects.by_oid(oid));
    Ok(table.map(|table| texts(call, 2).expression(table, &stored)).or_else(|| text(&*stored)))
}

/// Names the sequence that a column owns.
fn serial_sequence(call: &Call<'_>) -> Answer {
    let (oid, column) = (call.relation(0)?, call.text(1));
    let objects = call.session.names.system.objects();
    let Some(table) = objects.by_oid(oid) else { return Ok(None) };
    let Some((_, place)) = table.columns.iter().zip(1..).find(|(own, _)| own.name == column) else {
        let message = format!("column \"{column}\" of relation \"{}\" does not exist", table.name);
        return Err(Error::new("42703", message));
    };
    let owned = objects.relations.iter().find(|one| {
        one.parts.sequence.as_ref().is_some_and(|sequence| sequence.owner == Some((oid, place)))
    });
    Ok(owned.map(full_name))
}

fn constraint_definition(call: &Call<'_>) -> Answer {
    let (names, oid) = (&call.session.names, call.number(0).unwrap_or_default());
    let objects = names.system.objects();
    if let Some(table) = objects.owning(oid)
        && let Some(found) = table.parts.constraint(oid)
    {
        let own = texts(call, 1).constraint(table, found);
        let Some(reference) = found.reference() else { return Ok(text(own)) };
        let parent = names.name(REGCLASS, reference.parent);
        return Ok(parent.map(|parent| format!("{own}{parent}{}", reference.rest)));
    }
    let of_domain = objects.enums.iter().flat_map(|one| &one.checks).find(|one| one.oid == oid);
    if let Some(condition) = of_domain.and_then(|check| check.condition()) {
        let condition = condition.get(call.text(1) == "t");
        return Ok(Some(format!("CHECK ({condition})")));
    }
    let (exported, wanted) = (exported()?, oid.to_string());
    let mut constraints = exported.fields("pg_constraint", [0, 1, 3, 7, 18]);
    let Some([_, own_name, kind, table, key]) = constraints.find(|[found, ..]| *found == wanted)
    else {
        return Ok(None);
    };
    let kind = match &*kind {
        "p" => "PRIMARY KEY",
        "u" => "UNIQUE",
        _ => {
            let found = DOMAIN_CHECKS.iter().find(|[known, ..]| *known == own_name);
            let is_pretty = call.text(1) == "t";
            return Ok(
                found.and_then(|[_, full, pretty]| text(if is_pretty { pretty } else { full }))
            );
        }
    };
    let columns = exported.fields("pg_attribute", [0, 5, 1]).filter(|[of, ..]| *of == table);
    let columns: Vec<_> = columns.collect();
    let name = |place: &str| columns.iter().find(|[_, known, _]| known == place);
    let key = key.trim_matches(['{', '}']).split(',').filter_map(name);
    let names: Vec<&str> = key.map(|[.., name]| &**name).collect();
    Ok(Some(format!("{kind} ({})", names.join(", "))))
}

fn view_definition(call: &Call<'_>) -> Answer {
    let oid = call.relation(0)?;
    if let Some(found) = exported()?.relation(oid) {
        let mut views = exported()?.fields("pg_views", [1, 3]);
        return Ok(views.find(|[name, _]| *name == found.name).map(|[_, text]| text.into_owned()));
    }
    let objects = call.session.names.system.objects();
    Ok(objects.by_oid(oid).and_then(|view| texts(call, 1).view(view)))
}

fn of_function(
    call: &Call<'_>,
    write_own: impl Fn(&Function) -> String,
    write: impl Fn(&FunctionRow) -> Result<String, Error>,
) -> Answer {
    if let Some(own) = call
        .session
        .names
        .system
        .objects()
        .functions
        .iter()
        .find(|one| Some(one.oid) == call.number(0))
    {
        return Ok(Some(write_own(own)));
    }
    exported()?.function_by_oid(call.number(0).unwrap_or_default()).map(write).transpose()
}

/// Returns the kind and the name of an object that an OID of a table and one within it name.
fn describe_object(call: &Call<'_>) -> Answer {
    let names = &call.session.names;
    let (Some(class), Some(oid)) = (call.number(0), call.number(1)) else { return Ok(None) };
    let class = names.relation_name(class).map(|(_, name)| name).unwrap_or_default();
    let (kind, reg) = match class.as_str() {
        "pg_class" => ("table", REGCLASS),
        "pg_proc" => ("function", REGPROCEDURE),
        "pg_type" => ("type", REGTYPE),
        "pg_namespace" => ("schema", REGNAMESPACE),
        "pg_language" => {
            let mut languages = exported()?.fields("pg_language", [0, 1]);
            let found = languages.find(|[known, _]| known.parse() == Ok(oid));
            return Ok(found.map(|[_, name]| format!("language {name}")));
        }
        _ => return Ok(None),
    };
    Ok(names.name(reg, oid).map(|name| format!("{kind} {name}")))
}

fn object_description(call: &Call<'_>) -> Answer {
    description(call, 0, &call.text(1))
}

/// Returns the comment on an object of the tenant's or of PostgreSQL's own; `part` is the number of a column, or 0.
fn description(call: &Call<'_>, part: i32, table: &str) -> Answer {
    let (exported, oid) = (exported()?, call.number(0).unwrap_or_default());
    let table = exported.relation_named(PG_CATALOG_OID, table).map(|found| found.oid);
    let objects = call.session.names.system.objects();
    // A schema may have the OID of a table, which is more likely meant.
    let likely = table.or_else(|| objects.by_oid(oid).map(|_| PG_CLASS));
    let (first, last) = likely.map_or((0, i32::MAX), |table| (table, table));
    let own = objects.descriptions.range((oid, part, first)..=(oid, part, last)).next();
    Ok(own
        .map(|(_, text)| text.as_str())
        .or_else(|| exported.description(oid, table, part))
        .map(str::to_owned))
}

/// Answers `pg_indexam_has_property` for B-trees, the only indexes here.
fn index_method_property(call: &Call<'_>) -> Answer {
    const BTREE: i32 = 403;
    let known = ["can_order", "can_unique", "can_multi_col", "can_exclude", "can_include"];
    Ok((call.number(0) == Some(BTREE) && known.contains(&&*call.text(1))).then(|| truth(true)))
}

fn shared_description(call: &Call<'_>) -> Answer {
    let system = &call.session.names.system;
    let (catalog, table) = (system.catalog(), call.relation(1).ok());
    let mut all = catalog
        .instance(system.identity.tenant)
        .into_iter()
        .flat_map(crate::pg_catalog::instance::comments);
    Ok(all
        .find(|one| (Some(one.0), Some(one.1)) == (call.number(0), table))
        .map(|one| one.2.clone()))
}
