//! What LiteLLM's members and headers ask for.

use std::{sync::Arc, time::Duration};

use super::{
    Fallback, fallbacks,
    table::{CACHE, EXTRA_HEADERS, HEADERS, METADATA, Row, Section},
};
use crate::{
    Cause, Invalid, end_user,
    json::{self, Json, repeated},
};

/// The most tags, guardrails or beta features of a call.
const NAMES_MAX: usize = 64;
/// A longer time stands for "no limit".
const SECONDS_MAX: f64 = 1e8;

/// How a caller wants its call to be served. Names have no control characters, and are cut as those of end users are.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    /// How it uses the cache.
    pub cache: CacheOptions,
    /// The models to ask after a failure, in order.
    pub fallbacks: Vec<Fallback>,
    /// How many of them are asked at most.
    pub fallbacks_max: Option<u64>,
    /// Whether the model's own standbys are left out.
    pub skips_standbys: bool,
    /// How often it is repeated.
    pub retries: Option<u64>,
    /// The limit for one attempt's first content.
    pub timeout: Option<Duration>,
    /// The same for a stream.
    pub stream_timeout: Option<Duration>,
    /// Whether parameters are left out if the model lacks them.
    pub drops_unsupported: Option<bool>,
    /// Its tags.
    pub tags: Vec<Arc<str>>,
    /// The guardrails that must check it.
    pub guardrails: Vec<Arc<str>>,
    /// The beta features of Anthropic that its body asks for.
    pub betas: Vec<Arc<str>>,
    /// The caller's ID of the conversation.
    pub session: Option<Arc<str>>,
    /// The caller's ID of the call.
    pub call_id: Option<Arc<str>>,
    /// The end user that overrules the body's.
    pub end_user: Option<Arc<str>>,
    /// The end user unless the standard request names one.
    pub default_end_user: Option<Arc<str>>,
}

/// The members of `cache`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CacheOptions {
    /// Whether it wants a new response.
    pub skips_lookup: bool,
    /// Whether its response isn't kept.
    pub skips_storing: bool,
    /// Whether it asks for a cache that is off by default.
    pub opts_in: bool,
    /// For how long its response is kept at most.
    pub ttl: Option<Duration>,
    /// The age of the oldest response that it takes.
    pub age_max: Option<Duration>,
    /// It shares responses only with calls of the same namespace.
    pub namespace: Option<Arc<str>>,
}

impl Options {
    /// Takes in a header with a name in lower case. Call it after the body is read, since headers overrule members.
    ///
    /// # Errors
    /// If its value is invalid.
    pub fn add_header(&mut self, name: &[u8], value: &[u8]) -> Result<(), Invalid> {
        HEADERS.find(name).map_or(Ok(()), |row| self.add_text(row, value))
    }

    pub(super) fn add_text(&mut self, row: &Row, text: &[u8]) -> Result<(), Invalid> {
        self.add(row, Json::new(json::string(&String::from_utf8_lossy(text)).as_bytes()), "")
    }

    /// Does what the row says. `model` is the one that the request asks for.
    pub(super) fn add(&mut self, row: &Row, value: Json<'_>, model: &str) -> Result<(), Invalid> {
        if matches!(value.raw(), b"" | b"null" | b"\"\"") {
            return Ok(());
        }

        let invalid = |reason| Invalid::Member(row.name, reason);
        let number = || number(value).ok_or(invalid("must be a number that isn't negative"));
        let duration = || number().map(|seconds| Duration::from_secs_f64(seconds.min(SECONDS_MAX)));
        let limit = || duration().map(|limit| Some(limit).filter(|limit| !limit.is_zero()));
        let flag = || flag(value).ok_or(invalid("must be true or false"));
        match row.action {
            "cache" => self.add_members(row, &CACHE, value)?,
            "metadata" => self.add_members(row, &METADATA, value)?,
            "extra-headers" => self.add_members(row, &EXTRA_HEADERS, value)?,
            "caching" => self.cache.skips_lookup |= !flag()?,
            "no-cache" => self.cache.skips_lookup |= flag()?,
            "no-store" => self.cache.skips_storing = flag()?,
            "use-cache" => self.cache.opts_in = flag()?,
            "cache-ttl" => self.cache.ttl = Some(duration()?),
            "cache-age" => self.cache.age_max = Some(duration()?),
            "cache-namespace" => self.cache.namespace = end_user::named(&String::from_utf8_lossy(value.raw())),
            "fallbacks" => {
                self.fallbacks.extend(fallbacks::read(row, value, model, None)?);
                self.skips_standbys = true;
            }
            "context-fallbacks" => {
                self.fallbacks.extend(fallbacks::read(row, value, model, Some(Cause::ContextTooLong))?)
            }
            "filter-fallbacks" => {
                self.fallbacks.extend(fallbacks::read(row, value, model, Some(Cause::ContentFilter))?)
            }
            "no-fallbacks" if flag()? => self.limit_fallbacks(0),
            "fallbacks-max" => self.limit_fallbacks(number()? as u64),
            "retries" => self.retries = Some(number()? as u64),
            "timeout" => self.timeout = limit()?,
            "stream-timeout" => self.stream_timeout = limit()?,
            "drop-unsupported" => self.drops_unsupported = Some(flag()?),
            "tags" => add_names(&mut self.tags, value).map_err(invalid)?,
            "guardrails" => add_names(&mut self.guardrails, value).map_err(invalid)?,
            "betas" => add_names(&mut self.betas, value).map_err(invalid)?,
            "session" => self.session = name(value),
            "call-id" => self.call_id = name(value),
            "end-user" => self.end_user = name(value),
            "default-end-user" => self.default_end_user = name(value),
            // Authentication has taken the key, and `request` changes the body.
            "consume" | "no-fallbacks" | "key" | "extra-body" | "drop-named" => {}
            // What is off or empty asks for nothing.
            _ if matches!(value.raw(), b"false" | b"[]" | b"{}") => {}
            "refuse-account" => {
                return Err(invalid("is refused: the Service chooses addresses and credentials; leave it out"));
            }
            "refuse-price" => return Err(invalid("is refused: the Service sets the prices; leave it out")),
            _ => return Err(invalid("is a feature of LiteLLM that the gateway lacks; leave it out")),
        }
        Ok(())
    }

    /// Takes in an object, which may be written as a string.
    fn add_members(&mut self, row: &Row, section: &Section, value: Json<'_>) -> Result<(), Invalid> {
        let text = value.text();
        let object = text.as_deref().map_or(value, |text| Json::new(text.as_bytes()));
        if !object.is_object() || text.is_some() && json::check(object.raw()).is_err() {
            return Err(Invalid::Member(row.name, "must be an object"));
        }

        for member in object.members() {
            if let Some(row) = section.find(&member.key.to_ascii_lowercase()) {
                self.add(row, member.value, "")?;
            }
        }
        Ok(())
    }

    fn limit_fallbacks(&mut self, most: u64) {
        self.fallbacks_max = Some(self.fallbacks_max.map_or(most, |other| other.min(most)));
        self.skips_standbys |= most == 0;
    }
}

/// A value without its quotes, since headers and forms have only texts.
fn unquoted(value: Json<'_>) -> Json<'_> {
    value.escaped().map_or(value, Json::new)
}

fn number(value: Json<'_>) -> Option<f64> {
    unquoted(value).number().filter(|number| *number >= 0.0).map(f64::abs)
}

fn flag(value: Json<'_>) -> Option<bool> {
    match unquoted(value).raw() {
        b"true" | b"True" | b"1" => Some(true),
        b"false" | b"False" | b"0" => Some(false),
        _ => None,
    }
}

fn name(value: Json<'_>) -> Option<Arc<str>> {
    end_user::read(value).filter(|name| !name.contains(char::is_control))
}

/// Adds the items of a list, or of a text with commas. An object names its keys, as `{GUARDRAIL: SETTINGS}` does.
fn add_names(names: &mut Vec<Arc<str>>, value: Json<'_>) -> Result<(), &'static str> {
    let mut add = |text: &str| {
        if text.contains(char::is_control) {
            return Err("has a name with a control character");
        }
        let name = end_user::named(text).filter(|name| !names.contains(name));
        names.extend(name);
        if names.len() > NAMES_MAX { Err("may have at most 64 names") } else { Ok(()) }
    };

    if let Some(text) = value.text() {
        return text.split(',').try_for_each(add);
    }
    for item in repeated(value) {
        add(&item.text().unwrap_or_default())?;
        for member in item.members().filter(|member| member.value.raw() != b"false") {
            add(&String::from_utf8_lossy(&member.key))?;
        }
    }
    Ok(())
}
