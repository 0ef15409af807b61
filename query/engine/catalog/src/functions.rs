//! Functions that need the session, or what it sees of the catalog.
//!
//! | module       | holds                                                                       |
//! |--------------|-----------------------------------------------------------------------------|
//! | `lookups`    | the skeleton of functions that look something up for each row               |
//! | `catalog`    | `format_type`, `pg_get_indexdef`, `obj_description` and the like            |
//! | `privileges` | `has_table_privilege` and the like                                          |
//! | `server`     | transactions, running sessions                                              |
//! | `statistics` | sizes, `pg_stat_statements_reset`                                           |
//! | `settings`   | `current_setting`, `set_config`                                             |

mod catalog;
mod lookups;
mod privileges;
pub mod sequences;
mod server;
mod settings;
mod statistics;

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::{FunctionRegistry, SessionState};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature,
    Volatility,
};
use parking_lot::Mutex;

use crate::settings::Settings;

pub use lookups::SessionContext;

/// The functions that read the session through the options of a query, and so are the same for all.
static LOOKUPS: LazyLock<Vec<Arc<ScalarUDF>>> = LazyLock::new(|| {
    let all = [catalog::LOOKUPS, privileges::LOOKUPS, server::LOOKUPS, statistics::LOOKUPS];
    all.into_iter().flatten().map(lookups::function).collect()
});

/// What a session's own functions answer.
pub struct SessionNames {
    pub tenant: String,
    pub schema: Option<String>,
    pub user: String,
    pub settings: Arc<Mutex<Settings>>,
}

/// A function that answers the same to everything.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Constant {
    name: &'static str,
    value: ScalarValue,
    signature: Signature,
}

impl ScalarUDFImpl for Constant {
    fn name(&self) -> &'static str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.value.data_type())
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(ColumnarValue::Scalar(self.value.clone()))
    }
}

fn constant(name: &'static str, value: ScalarValue) -> ScalarUDF {
    let any = vec![TypeSignature::Nullary, TypeSignature::VariadicAny];
    let signature = Signature::one_of(any, Volatility::Stable);
    ScalarUDF::from(Constant { name, value, signature })
}

/// Registers PostgreSQL's information functions for a session.
pub fn register_functions(state: &mut SessionState, names: &SessionNames) -> Result<()> {
    // For the function that casts intervals and bytes to text.
    if let Some(style) = names.settings.lock().interval_style() {
        state.config_mut().options_mut().extensions.insert(style);
    }
    if let Some(output) = names.settings.lock().bytea_output() {
        state.config_mut().options_mut().extensions.insert(output);
    }
    for function in session_functions(names)?.into_iter().chain(LOOKUPS.iter().cloned()) {
        state.register_udf(function)?;
    }
    Ok(())
}

/// Returns the functions that hold the names or the settings of one session.
pub fn session_functions(names: &SessionNames) -> Result<Vec<Arc<ScalarUDF>>> {
    let version = format!("PostgreSQL {}", names.settings.lock().get("server_version")?);
    let role = names.settings.lock().current_user();
    let constants = [
        ("current_database", &names.tenant),
        ("current_catalog", &names.tenant),
        ("current_tenant", &names.tenant),
        ("current_user", &role),
        ("session_user", &names.user),
        ("current_role", &role),
        ("user", &role),
        ("version", &version),
    ];
    let constants =
        constants.map(|(name, value)| constant(name, ScalarValue::from(value.as_str())));
    let schema = constant("current_schema", ScalarValue::Utf8(names.schema.clone()));
    let own =
        constants.into_iter().chain([schema]).chain(settings::all(&names.settings)).map(Arc::new);
    Ok(own.collect())
}
