//! The headers of a deprecated route or operation: `Deprecation` (RFC 9745) and `Sunset` (RFC 8594).

use std::{collections::BTreeMap, sync::Arc};

use http::{HeaderName, HeaderValue, header};
use jiff::{Timestamp, civil::Date, fmt::rfc2822::DateTimePrinter, tz::TimeZone};
use octelium_api::{
    Kind,
    budget::last_day,
    core::service::{Spec, spec},
    openapi,
    validate::Violation,
};
use octelium_consensus::State;
use octelium_http::Headers;

use super::openapi::Api;

const DEPRECATION: HeaderName = HeaderName::from_static("deprecation");
const SUNSET: HeaderName = HeaderName::from_static("sunset");
const LINK_BYTES_MAX: usize = 1024;

/// The values of the headers.
pub struct Deprecation {
    since: String,
    sunset: Option<String>,
    link: Option<HeaderValue>,
}

impl Deprecation {
    fn new(since: Timestamp, sunset: Option<Timestamp>) -> Self {
        let sunset = sunset.and_then(|sunset| DateTimePrinter::new().timestamp_to_rfc9110_string(&sunset).ok());
        Self { since: format!("@{}", since.as_second()), sunset, link: None }
    }

    /// `path` is that of the block.
    pub(super) fn compile(block: &spec::Deprecation, path: &str) -> Result<Self, Violation> {
        let invalid = |member, message: &str| Violation { path: format!("{path}.{member}"), message: message.into() };
        let day = |member, text| start_of(text).ok_or_else(|| invalid(member, "expected a day like `2027-01-31`"));
        let since = day("since", &block.since)?;
        let sunset = (!block.sunset.is_empty()).then(|| day("sunset", &block.sunset)).transpose()?;
        if sunset.is_some_and(|sunset| sunset < since) {
            return Err(invalid("sunset", "is before `since`"));
        }

        let not_url = || invalid("link", "expected an `http` or `https` URL of at most 1024 bytes, in ASCII");
        let link = (!block.link.is_empty()).then(|| link(&block.link).ok_or_else(not_url)).transpose()?;
        Ok(Self { link, ..Self::new(since, sunset) })
    }

    /// Those of a Service's operations, by their numbers. OpenAPI has no date for it, so the document's last change stands in.
    pub(super) fn of_operations(written: &Spec, api: &Api, state: &State) -> BTreeMap<usize, Arc<Self>> {
        let config = openapi::block(written).and_then(|block| state.by_name(Kind::Config, &block.from_config));
        let metadata = config.and_then(|config| config.object.metadata());
        let changed = metadata.and_then(|metadata| metadata.updated_at.or(metadata.created_at));
        let changed = changed.and_then(|time| Timestamp::from_second(time.seconds).ok()).unwrap_or_default();

        let deprecated = api.document.operations().iter().enumerate().filter(|(_, it)| it.is_deprecated);
        let compiled = deprecated.map(|(number, operation)| {
            let sunset = operation.sunset.parse().ok().or_else(|| start_of(&operation.sunset));
            (number, Arc::new(Self::new(sunset.map_or(changed, |sunset| changed.min(sunset)), sunset)))
        });
        compiled.collect()
    }

    /// Adds those that the upstream hasn't sent itself.
    pub fn add_headers(&self, headers: &mut Headers) {
        for (name, value) in [(DEPRECATION, Some(&self.since)), (SUNSET, self.sunset.as_ref())] {
            if let Some(value) = value.filter(|_| !headers.contains_key(&name)) {
                headers.append_own(&name, value);
            }
        }
        if let Some(link) = &self.link {
            headers.append(&header::LINK, link);
        }
    }
}

/// The start of a day in UTC.
fn start_of(day: &str) -> Option<Timestamp> {
    TimeZone::UTC.to_timestamp(last_day(day)?.parse::<Date>().ok()?.into()).ok()
}

fn link(url: &str) -> Option<HeaderValue> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    let is_plain = !rest.is_empty() && rest.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>\"".contains(&byte));
    let value = HeaderValue::try_from(format!("<{url}>; rel=\"deprecation\""));
    value.ok().filter(|_| is_plain && url.len() <= LINK_BYTES_MAX)
}
