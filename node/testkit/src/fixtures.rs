//! The set-ups of single features that several test binaries need. Each module has the path of the tests that it serves.

pub mod a2a;
pub mod archive;
pub mod cache;
pub mod client_certificates {
    pub mod support;
}
pub mod console {
    pub mod support;
}
pub mod containers;
pub mod docker;
pub mod documents;
pub mod events;
pub mod examples;
pub mod ext_proc;
pub mod git;
pub mod grpc {
    pub mod peers;
}
pub mod history;
pub mod http2;
pub mod issuers;
pub mod llm;
pub mod lua;
pub mod marks;
pub mod mcp;
pub mod memory;
pub mod metrics;
pub mod nodes;
pub mod people {
    pub mod scim {
        pub mod client;
    }
    pub mod support;
}
pub mod process;
pub mod published;
pub mod quickstart_ai;
pub mod replay;
pub mod streams;
pub mod tasks;
pub mod teams;
pub mod telemetry;
pub mod tunnels;
