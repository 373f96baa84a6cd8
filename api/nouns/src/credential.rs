//! A Credential that is no API key, and the expiry of both.

use octelium_api::{Kind, duration};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    Draft, Error, Field, Noun, Type,
    field::{self, DESCRIPTION, POLICIES},
    json,
};

pub const EXPIRES_AT: &str = "spec.expiresAt";
const LOGINS: &str = "spec.maxAuthentications";
/// The server accepts no Credential that lives longer.
const DAYS_MAX: i64 = 730;

/// What a User logs in with.
pub static CREDENTIAL: Noun =
    Noun { start, ..Noun::new("credential", "Credential", Kind::Credential, &[&FIELDS, &EXPIRY]) };

const FIELDS: [Field; 7] = [
    Field::new("user", "User", "USER", "The User that the Credential belongs to, by name or address").of(Type::Name(Kind::User)).at("spec.user").required().fixed(),
    Field::new("type", "Type", "TYPE", "`auth-token` (default), `oauth2` or `access-token`. An access token ends after 4 hours by default, and a key lasts")
        .of(Type::Choice(|| field::words(&["auth-token", "oauth2", "access-token"]))).at("spec.type").fixed(),
    Field::new("session-type", "Type of its Sessions", "TYPE", "`client` or `clientless`. Default: `clientless` only for `oauth2`")
        .of(Type::Choice(|| field::words(&["client", "clientless"]))).at("spec.sessionType").rare(),
    Field::flag("one-time", "Only one log-in", "Allow only one log-in")
        .reads(|draft, _| Some(json::texts(&json!(*draft.at(LOGINS) == 1)))).writes(write_one_time),
    Field::new("max-authn", "Most log-ins", "N", "The maximum number of log-ins. 0 means no limit").at(LOGINS).rare().writes(field::write_numbers),
    POLICIES,
    DESCRIPTION,
];

pub const EXPIRY: [Field; 2] = [
    Field::new("expire-in", "Expires in", "SPAN", "Expire after this time, such as `12h`, `90d` or `1y`; at most `2y`")
        .of(Type::Span)
        .reads(|_, _| Some(Vec::new()))
        .writes(write_expiry),
    Field::new(
        "expire-at",
        "Expires at",
        "TIME",
        "Expire at this time, such as `2030-03-01` (at 00:00 UTC) or `2030-03-01T18:00:00+01:00`",
    )
    .of(Type::Time)
    .at(EXPIRES_AT)
    .excludes(&["expire-in"])
    .rare()
    .writes(write_expiry),
];

fn start(draft: &mut Draft) -> Result<(), Error> {
    let is_oauth = draft.input.one("type") == Some("oauth2");
    if is_oauth && draft.input.one("session-type") == Some("client") {
        return Err(Error::invalid("session-type", "a Credential of type oauth2 starts clientless Sessions only"));
    }
    draft.put("spec", json!({ "type": "AUTH_TOKEN", "sessionType": if is_oauth { "CLIENTLESS" } else { "CLIENT" } }));
    Ok(())
}

fn write_one_time(draft: &mut Draft, _: &Field, values: &[String]) -> Result<(), Error> {
    if !values.is_empty() {
        draft.put(LOGINS, json!(1));
    } else if *draft.at(LOGINS) == 1 {
        draft.put(LOGINS, Value::Null);
    }
    Ok(())
}

fn write_expiry(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let [text] = values else {
        if !draft.input.has("expire-in") && !draft.input.has("expire-at") && !draft.at(EXPIRES_AT).is_null() {
            draft.lift(field.name, "the Credential never expires".to_owned());
            draft.put(EXPIRES_AT, Value::Null);
        }
        return Ok(());
    };

    let now = draft.context.now_unix;
    let seconds = match duration::parse(text) {
        Some(span) => Some(now.saturating_add_unsigned(span.as_secs())),
        None if text.is_ascii() => text.parse::<Timestamp>().ok().map(|time| time.seconds),
        None => None,
    };
    let seconds =
        seconds.ok_or_else(|| field.invalid("expected a duration such as 90d, or a date such as 2030-01-31"))?;

    let end = Timestamp { seconds, nanos: 0 };
    if seconds <= now {
        return Err(field.invalid(format!("{end} is not in the future")));
    }
    if seconds - now > DAYS_MAX * 24 * 60 * 60 {
        return Err(
            field.invalid(format!("a {} lasts at most {DAYS_MAX} days; you can extend it later", draft.noun.title))
        );
    }
    draft.put(EXPIRES_AT, json!(end.to_string()));
    Ok(())
}
