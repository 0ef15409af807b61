//! The names that RAISE and EXCEPTION have for SQLSTATEs.

use model::sqlstate;
use values::error::{Error, Result};

pub(crate) const RAISE_EXCEPTION: &str = "P0001";
pub(crate) const NO_DATA_FOUND: &str = "P0002";
pub(crate) const TOO_MANY_ROWS: &str = "P0003";
pub(crate) const ASSERT_FAILURE: &str = "P0004";
pub(crate) const CASE_NOT_FOUND: &str = "20000";
pub(crate) const ERROR_IN_ASSIGNMENT: &str = "22005";
pub const DUPLICATE_FUNCTION: &str = "42723";
pub(crate) const INVALID_FUNCTION_DEFINITION: &str = "42P13";
pub(crate) const NO_RETURN: &str = "2F005";
pub(crate) const NO_ACTIVE_HANDLER: &str = "0Z002";

const NAMES: &str = "\
    active_sql_transaction=25001 admin_shutdown=57P01 ambiguous_column=42702 \
    ambiguous_function=42725 array_subscript_error=2202E assert_failure=P0004 \
    bad_copy_file_format=22P04 cannot_coerce=42846 cannot_connect_now=57P03 \
    cant_change_runtime_param=55P02 cardinality_violation=21000 case_not_found=20000 \
    character_not_in_repertoire=22021 check_violation=23514 configuration_limit_exceeded=53400 \
    connection_failure=08006 datatype_mismatch=42804 data_corrupted=XX001 data_exception=22000 \
    datetime_field_overflow=22008 deadlock_detected=40P01 dependent_objects_still_exist=2BP01 \
    disk_full=53100 division_by_zero=22012 duplicate_column=42701 duplicate_cursor=42P03 \
    duplicate_database=42P04 duplicate_function=42723 duplicate_object=42710 \
    duplicate_prepared_statement=42P05 duplicate_schema=42P06 duplicate_table=42P07 \
    error_in_assignment=22005 exclusion_violation=23P01 feature_not_supported=0A000 \
    foreign_key_violation=23503 generated_always=428C9 grouping_error=42803 \
    idle_in_transaction_session_timeout=25P03 idle_session_timeout=57P05 \
    insufficient_privilege=42501 insufficient_resources=53000 integrity_constraint_violation=23000 \
    internal_error=XX000 invalid_argument_for_logarithm=2201E \
    invalid_argument_for_ntile_function=22014 invalid_argument_for_power_function=2201F \
    invalid_argument_for_width_bucket_function=2201G invalid_authorization_specification=28000 \
    invalid_binary_representation=22P03 invalid_catalog_name=3D000 invalid_column_reference=42P10 \
    invalid_cursor_name=34000 invalid_datetime_format=22007 invalid_escape_sequence=22025 \
    invalid_foreign_key=42830 invalid_function_definition=42P13 invalid_name=42602 \
    invalid_object_definition=42P17 invalid_parameter_value=22023 invalid_password=28P01 \
    invalid_preceding_or_following_size=22013 invalid_regular_expression=2201B \
    invalid_row_count_in_limit_clause=2201W invalid_row_count_in_result_offset_clause=2201X \
    invalid_savepoint_specification=3B001 invalid_schema_name=3F000 \
    invalid_sql_json_subscript=22033 invalid_sql_statement_name=26000 \
    invalid_table_definition=42P16 invalid_text_representation=22P02 \
    invalid_transaction_state=25000 in_failed_sql_transaction=25P02 io_error=58030 \
    lock_not_available=55P03 non_numeric_sql_json_item=22036 not_null_violation=23502 \
    no_active_sql_transaction=25P01 no_data_found=P0002 null_value_not_allowed=22004 \
    numeric_value_out_of_range=22003 object_in_use=55006 object_not_in_prerequisite_state=55000 \
    out_of_memory=53200 plpgsql_error=P0000 program_limit_exceeded=54000 protocol_violation=08P01 \
    query_canceled=57014 raise_exception=P0001 read_only_sql_transaction=25006 reserved_name=42939 \
    restrict_violation=23001 sequence_generator_limit_exceeded=2200H serialization_failure=40001 \
    singleton_sql_json_item_required=22038 sql_json_array_not_found=22039 \
    sql_json_member_not_found=2203A sql_json_number_not_found=2203B \
    sql_json_object_not_found=2203C statement_completion_unknown=40003 statement_too_complex=54001 \
    string_data_right_truncation=22001 substring_error=22011 syntax_error=42601 \
    syntax_error_or_access_rule_violation=42000 too_many_connections=53300 too_many_rows=P0003 \
    undefined_column=42703 undefined_file=58P01 undefined_function=42883 undefined_object=42704 \
    undefined_parameter=42P02 undefined_table=42P01 unique_violation=23505 \
    untranslatable_character=22P05 windowing_error=42P20 wrong_object_type=42809";

/// Reads the name of a condition, or a code.
pub(crate) fn sqlstate_of(written: &str) -> Result<&'static str> {
    let mut known = NAMES.split(' ').filter_map(|pair| pair.split_once('='));
    if let Some((_, code)) = known.find(|(name, code)| [*name, *code].contains(&written)) {
        return Ok(code);
    }
    if written.len() != 5
        || !written.bytes().all(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase())
    {
        return Err(Error::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("unrecognized exception condition \"{written}\""),
        )
        .hint("give its SQLSTATE"));
    }
    sqlstate::interned(written).ok_or_else(|| {
        Error::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            format!("more than {} different SQLSTATEs", sqlstate::INTERNED_MAX),
        )
    })
}

/// Returns whether a handler catches an error. An empty condition is OTHERS. None catches a cancel,
/// or a conflict, after which the statement has to start again.
pub(crate) fn catches(condition: &str, error: &str) -> bool {
    let is_caught = error.starts_with(condition.strip_suffix("000").unwrap_or(condition));
    is_caught
        && ![sqlstate::QUERY_CANCELED, sqlstate::SERIALIZATION_FAILURE].contains(&error)
        && !(condition.is_empty() && error == ASSERT_FAILURE)
}
