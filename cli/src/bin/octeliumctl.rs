//! Administers a cluster.

fn main() -> std::process::ExitCode {
    octelium_cli::octeliumctl()
}
