//! Tasks: Sessions with a parent, narrower rights, and money of their own.

mod lifecycle;
mod marks;
mod money;
mod open_routes;
mod reports;
mod rights;
mod token_exchange;
