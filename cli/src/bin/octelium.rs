//! Serves and reaches a cluster's Services through a tunnel.

fn main() -> std::process::ExitCode {
    octelium_cli::octelium()
}
