//! Implements the async methods of DataFusion's traits without `async_trait`.
//!
//! `async_trait` puts the future into a function with bounds on lifetimes, where the compiler
//! caches no proof. To prove there that a future with a plan or a session is `Send` takes seconds
//! for each method. These macros write the same signature, and only call a method without bounds.

/// Defines a method of an `async_trait` by an inherent method that returns a boxed future.
///
/// Name the lifetime of each reference, and list them in the order of the parameters.
#[macro_export]
macro_rules! forward_async {
    (
        fn $name:ident<$($lifetime:lifetime),*>(&self $(, $argument:ident: $type:ty)* $(,)?)
            -> $output:ty => $method:ident
    ) => {
        fn $name<'this, $($lifetime,)* 'future>(
            &'this self,
            $($argument: $type),*
        ) -> futures::future::BoxFuture<'future, datafusion::common::Result<$output>>
        where
            Self: 'future,
            'this: 'future,
            $($lifetime: 'future,)*
        {
            self.$method($($argument),*)
        }
    };
}

/// Defines `TableProvider::scan` by a method with the same parameters.
#[macro_export]
macro_rules! scan_by {
    ($method:ident) => {
        $crate::forward_async! {
            fn scan<'a, 'b, 'c>(
                &self,
                state: &'a dyn datafusion::catalog::Session,
                projection: Option<&'b Vec<usize>>,
                filters: &'c [datafusion::logical_expr::Expr],
                limit: Option<usize>,
            ) -> std::sync::Arc<dyn datafusion::physical_plan::ExecutionPlan> => $method
        }
    };
}

/// Defines `SchemaProvider::table` by a method with the same parameters.
#[macro_export]
macro_rules! table_by {
    ($method:ident) => {
        $crate::forward_async! {
            fn table<'a>(&self, name: &'a str)
                -> Option<std::sync::Arc<dyn datafusion::catalog::TableProvider>> => $method
        }
    };
}

/// Defines `AsyncScalarUDFImpl::invoke_async_with_args` by a method with the same parameters.
#[macro_export]
macro_rules! invoke_by {
    ($method:ident) => {
        $crate::forward_async! {
            fn invoke_async_with_args<>(&self, args: datafusion::logical_expr::ScalarFunctionArgs)
                -> datafusion::logical_expr::ColumnarValue => $method
        }
    };
}
