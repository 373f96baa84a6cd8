//! One function for each path and method. Each template has a struct of just what it shows.

pub mod account;
pub mod apis;
pub mod approvals;
pub mod approve;
mod budgets;
pub mod calls;
pub mod connect;
pub mod consent;
pub mod factors;
pub mod invite;
pub mod keys;
pub mod login;
pub mod logout;
mod new_key;
pub mod notice;
mod paging;
pub mod playground;
pub mod service;
mod start;
pub mod tasks;
pub mod teams;
mod terms;
pub mod usage;
