//! Implements the generated gRPC traits, in place of `#[async_trait]`.
//!
//! That attribute boxes each future in a function with lifetime bounds. There, the compiler doesn't cache which types are `Send`,
//! and checks all types below [`crate::Inner`] thousands of times. This macro boxes the future in a function without bounds.

use std::pin::Pin;

pub(crate) type Boxed<'f, T> = Pin<Box<dyn Future<Output = T> + Send + 'f>>;

/// Takes an `impl` of a server trait whose methods are `async fn`. Each method also becomes an inherent one.
macro_rules! serve {
    (impl $service:ident for $api:ty {
        $(async fn $method:ident(&$self:ident, $request:tt: $input:ty $(,)?) -> $output:ty $body:block)*
    }) => {
        impl $api {
            $(async fn $method(&$self, $request: $input) -> $output $body)*
        }

        impl $service for $api {
            $(fn $method<'s: 'f, 'f>(&'s self, request: $input) -> $crate::rpc::serve::Boxed<'f, $output> {
                fn boxed(api: &$api, request: $input) -> $crate::rpc::serve::Boxed<'_, $output> {
                    Box::pin(api.$method(request))
                }
                boxed(self, request)
            })*
        }
    };
}

pub(crate) use serve;
