//! Where a model is served, as far as its price depends on that.

use crate::catalog::Provider;

/// A surcharge for where requests are processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Uplift {
    Eu,
    Us,
    Fedramp,
    RegionalEndpoint,
}

impl Uplift {
    /// The members of an entry that have their factors.
    pub const KEYS: [&str; 4] = [
        "regional_processing_uplift_multiplier_eu",
        "regional_processing_uplift_multiplier_us",
        "fedramp_uplift_multiplier",
        "regional_endpoint_uplift_multiplier",
    ];
}

/// A provider in one region. The default is an unknown host.
#[derive(Debug, Clone, Default)]
pub struct Site {
    pub(super) provider: Option<&'static Provider>,
    /// As in the keys of tables.
    pub(super) region: Option<Box<str>>,
    pub(super) uplift: Option<Uplift>,
}

impl Site {
    /// The site that has a URL with this host and path.
    pub fn new(provider: Option<&'static Provider>, host: &str, path: &str) -> Self {
        let host = host.trim_end_matches('.');
        let (region, uplift) = match (provider.map_or("", |provider| &provider.name), host) {
            ("openai", "eu.api.openai.com") => (None, Some(Uplift::Eu)),
            ("openai", "us.api.openai.com") => (None, Some(Uplift::Us)),
            ("openai", "gov.api.openai.com") => (None, Some(Uplift::Fedramp)),
            ("azure", _) if host.ends_with(".azure.us") => (Some("us-gov"), None),
            ("bedrock" | "bedrock-mantle", _) => {
                (host.split('.').skip_while(|label| !label.starts_with("bedrock-")).nth(1), None)
            }
            ("vertex", _) => {
                let location = path.split('/').skip_while(|segment| *segment != "locations").nth(1);
                let is_regional = location.is_some_and(|location| location != "global")
                    || host.ends_with(".googleapis.com") && host != "aiplatform.googleapis.com" && location.is_none();
                (None, is_regional.then_some(Uplift::RegionalEndpoint))
            }
            _ => (None, None),
        };
        Self { provider, region: region.map(Box::from), uplift }
    }

    pub(super) fn is(&self, provider: &str) -> bool {
        self.provider.is_some_and(|own| own.name == provider)
    }
}
