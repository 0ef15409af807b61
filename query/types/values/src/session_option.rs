//! Values of a session that travel among the options of its queries, where functions and analyzer rules find them.

/// Lets a type that is `Clone` and `Debug` be an extension of DataFusion's options, under a prefix. `SET` cannot reach it.
#[macro_export]
macro_rules! session_option {
    ($option:ty, $prefix:literal) => {
        impl ::datafusion::common::config::ConfigExtension for $option {
            const PREFIX: &'static str = $prefix;
        }

        impl ::datafusion::common::config::ExtensionOptions for $option {
            fn as_any(&self) -> &dyn ::std::any::Any {
                self
            }

            fn as_any_mut(&mut self) -> &mut dyn ::std::any::Any {
                self
            }

            fn cloned(&self) -> Box<dyn ::datafusion::common::config::ExtensionOptions> {
                Box::new(Clone::clone(self))
            }

            fn set(&mut self, key: &str, _: &str) -> ::datafusion::common::Result<()> {
                let message = format!("unrecognized configuration parameter \"{key}\"");
                Err($crate::error::Error::new("42704", message).into())
            }

            fn entries(&self) -> Vec<::datafusion::common::config::ConfigEntry> {
                Vec::new()
            }
        }
    };
}
