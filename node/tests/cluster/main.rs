//! Features whose tests need several nodes, kills, wrong clocks, full disks, long timers, much load or a costly set-up.
//! `cargo test-gate` runs them.
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]
#![allow(clippy::disallowed_methods, clippy::large_futures, reason = "tests are the edge of their program")]

mod a2a;
mod access_matrix;
mod affinity;
mod applications {
    mod addresses;
    mod advice;
    mod forms;
    mod ingress;
    mod nouns;
    mod short;
}
mod approvals;
mod auth_recipes;
mod balancing;
mod basic_auth;
mod bodies;
mod bootstrap;
mod cache {
    mod isolation;
    mod purge;
    mod shares;
    mod stale;
    mod waiting;
}
mod certificates;
mod client_certificates {
    mod connections;
}
mod company {
    mod accounts;
    mod capacity;
    mod changes;
    mod records;
    mod scans;
    mod sessions;
    mod usage;
    mod zones;
}
mod console;
mod delegation;
mod doors;
mod error_pages;
mod events;
mod examples;
#[cfg(feature = "ext-proc")]
mod ext_proc;
mod gossip;
mod health;
mod history;
mod hostnames;
mod ingress_ports;
mod issuers {
    mod keys;
    mod withdrawal;
}
mod keys;
mod lasting {
    mod addresses;
    mod archive;
    mod content;
    mod conversations;
    mod diagnose;
    mod files;
    mod history;
    mod last_use;
    mod pages;
    mod search;
    mod statistics;
    mod tampering;
    mod wrapped_key;
}
mod limits {
    mod changes;
    mod closed_providers;
    mod editions;
    mod keys;
    mod models;
    mod records;
    mod requirements;
    mod selectors;
    mod stored;
    mod warnings;
}
mod listeners;
mod lists;
mod llm {
    mod bad_providers;
    mod bad_requests;
    mod bare_names;
    mod batches;
    mod bills;
    mod budget_exceptions;
    mod budget_resources;
    mod budgets;
    mod buffers;
    mod cache_savings;
    mod choosing;
    mod content;
    mod counts;
    #[cfg(all(feature = "ext-proc", feature = "lua"))]
    mod entrances;
    mod estimates;
    mod focus;
    mod full_disk;
    mod jobs;
    mod manifests;
    mod nodes;
    mod own_balances;
    mod owned;
    mod passed;
    mod prefixes;
    mod prepared;
    mod price_loads;
    mod prices;
    mod prompt_caching;
    mod queues;
    mod restarts;
    mod retirements;
    mod settlement;
    mod stopping;
    mod streams;
    mod tool_models;
    mod translated;
    mod translated_conversations;
    mod unknown_prices;
    mod untyped;
    mod usage;
}
mod lockout;
#[cfg(feature = "lua")]
mod lua {
    mod limits;
}
mod mcp {
    mod access;
    mod bad_servers;
    mod changes;
    mod federation;
    mod generations;
    mod many_servers;
    mod odd_servers;
    mod pins;
    mod preview;
    mod search;
    mod sessions;
}
mod metering;
mod migration {
    mod csv;
    mod dialect;
    mod importer;
    pub mod keys;
    mod native;
    mod objects;
    mod ollama;
    mod subscriptions;
    mod targets;
    mod translate;
}
mod money_changes;
mod moving;
mod nodes;
mod operating;
mod people {
    mod accounts;
    mod command_line;
    mod connections;
    mod exchange;
    mod factors;
    mod identity_token;
    mod isolation;
    mod leaving;
    pub mod oauth_clients;
    mod parsers;
    mod portal;
    mod providers;
    pub mod scim;
    mod sessions;
}
mod plan_changes;
mod policy_test;
mod process;
mod promises;
mod questions;
mod quickstart_ai;
mod regions;
mod replay {
    mod handover;
    mod metering;
    mod people_and_models;
    mod records_and_tasks;
    mod scopes;
    mod spending_and_agents;
    mod support;
    mod teams;
}
mod rescue;
mod revocation;
mod rights {
    mod administrators;
    mod approvals;
    mod histories;
    mod leaving;
    mod members;
    mod money;
    mod own_views;
    mod privacy;
    mod references;
    mod review;
    mod shares;
}
mod roles;
mod rolling;
mod rotation;
mod safeguards {
    mod backups;
    mod deletions;
    mod disk;
    mod memory;
    mod preview;
    mod probes;
    mod quotas;
}
mod sandbox;
mod serving {
    mod budgets;
    mod drain;
    mod limits;
    mod memory;
    mod notifications;
    mod pools;
    mod restart;
    mod slots;
    mod start;
}
mod shadow;
mod snippets;
mod status;
mod teams {
    mod apis;
    mod command_line;
    mod confinement;
    mod invitations;
    mod isolation;
    mod members;
    mod money;
    mod rights;
    mod rules;
}
mod telemetry {
    mod commands;
    mod failures;
    mod figures;
    mod visibility;
}
mod timeouts;
mod tunnels {
    mod bad_clients;
    mod clock;
    mod drain;
    mod nodes;
    mod private;
    mod protocol;
    mod proxy;
    pub mod raw;
    mod reaching;
    mod serving;
}
mod voice;
mod weights;
#[cfg(all(feature = "lua", feature = "opa"))]
mod why;

use octelium_testkit::{self as support, fixtures, ports};
