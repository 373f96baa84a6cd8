//! Nodes against a real Kubernetes API server, with the rights that the chart gives them.

mod containers;
mod endpoints;
mod gitops;
mod members;
mod rest;
mod routes;
mod server;
mod service_accounts;
mod watches;
