//! The flags of `set clusterconfig`. Each stands for one field.

use octelium_api::{
    Kind,
    manifest::assignment::{Assignment, Error},
};

use crate::time::parse_span;

const PERSONAL_KEYS: &str = "spec.authentication.personalKeyDuration";
const NO_OWN_VIEWS: &str = "spec.authorization.disableOwnViews";
const OFF: &str = "off";

/// Their IDs.
pub const NAMES: [&str; 2] = ["personal_keys", "own_views"];

/// The settings that need no path.
#[derive(Debug, Default, clap::Args)]
pub struct Flags {
    /// Let people make their own keys, which last at most this long, such as 90d. With `off`, those that exist keep working
    #[arg(long, value_name = "SPAN|off", value_parser = parse_life)]
    personal_keys: Option<String>,
    /// Whether people and keys see their own usage, calls and limits without a Policy
    #[arg(long, value_name = "on|off", value_parser = ["on", OFF], hide_possible_values = true)]
    own_views: Option<String>,
}

fn parse_life(text: &str) -> Result<String, String> {
    if text != OFF {
        parse_span(text).map_err(|error| format!("{error}; write such as 90d, or `off`"))?;
    }
    Ok(text.to_owned())
}

impl Flags {
    /// What they change.
    pub fn assignments(&self) -> Result<Vec<Assignment>, Error> {
        let set = |path: &str, value: &str| Assignment::parse(Kind::ClusterConfig, &format!("{path}={value}"));
        let unset = |path: &str| Assignment::unset(Kind::ClusterConfig, path);

        let keys = self.personal_keys.as_deref().map(|life| match life {
            OFF => unset(PERSONAL_KEYS),
            life => set(PERSONAL_KEYS, life),
        });
        let views = self.own_views.as_deref().map(|views| match views {
            OFF => set(NO_OWN_VIEWS, "true"),
            _ => unset(NO_OWN_VIEWS),
        });
        keys.into_iter().chain(views).collect()
    }
}
