//! Services that stand for Kubernetes' Gateways and routes, stored as their controller stores them.

mod explained;
mod filters;
mod login;
mod matching;
mod owners;
mod ports;
mod teams;
mod tls;
