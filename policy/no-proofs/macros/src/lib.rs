//! The macros of the crate above, which can't have both these and a public module.

use proc_macro::TokenStream;

/// Leaves the item as it is.
#[proc_macro_attribute]
pub fn keep(_specification: TokenStream, item: TokenStream) -> TokenStream {
    item
}

/// Expands to nothing.
#[proc_macro]
pub fn erase(_proof: TokenStream) -> TokenStream {
    TokenStream::new()
}
