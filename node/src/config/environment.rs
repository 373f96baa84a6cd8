//! Finds environment variables that look like settings but aren't. They have no effect, which nobody would notice.

use clap::{Args, Command};
use octelium_api::suggest::did_you_mean;

use super::Settings;

const PREFIX: &str = "OCTELIUM_NODE_";
/// The variable that names the file with the settings.
const FILE: &str = "OCTELIUM_NODE_CONFIG";

/// A warning for each of `names` that begins as a setting's variable does and isn't one.
pub fn unknown_variables(names: impl Iterator<Item = String>) -> Vec<String> {
    let command = Settings::augment_args(Command::new("settings"));
    let known = command.get_arguments().filter_map(|argument| argument.get_env()?.to_str());
    let known: Vec<&str> = known.chain([FILE]).collect();
    let is_unknown =
        |name: &String| name.starts_with(PREFIX) && !known.contains(&name.as_str()) && !is_of_kubernetes(name);
    let mut unknown: Vec<_> = names.filter(is_unknown).collect();
    unknown.sort_unstable();
    let told = |name: String| format!("{name} isn't a setting{}", did_you_mean(&name, known.iter().copied()));
    unknown.into_iter().map(told).collect()
}

/// Pods are told of each Service by variables that begin with its name, `octelium-node` for example.
pub(super) fn is_of_kubernetes(name: &str) -> bool {
    let has_port = |(_, port): (&str, &str)| port.starts_with(|c: char| c.is_ascii_digit());
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.ends_with("_PORT")
        || name.split_once("_PORT_").is_some_and(has_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_meant_as_a_setting_is_told() {
        let names = [
            "OCTELIUM_NODE_ACCESSLOG",
            "OCTELIUM_NODE_ACCESS_LOG",
            "OCTELIUM_NODE_CONFIG",
            "OCTELIUM_NODE_PORT",
            "OCTELIUM_NODE_PORT_443_TCP",
            "OCTELIUM_NODE_SERVICE_HOST",
            "OCTELIUM_NODE_SERVICE_PORT_HTTPS",
            "OCTELIUM_DOMAIN",
        ];
        let told = unknown_variables(names.into_iter().map(str::to_owned));
        assert_eq!(told, ["OCTELIUM_NODE_ACCESSLOG isn't a setting; did you mean `OCTELIUM_NODE_ACCESS_LOG`?"]);
    }
}
