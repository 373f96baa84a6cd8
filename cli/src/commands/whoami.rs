//! `whoami`: whose Session this is.

use std::time::{Duration, SystemTime};

use octelium_api::{
    compose::key::{scope_in_words, services_in_words},
    control::{ListPermissionsRequest, list_permissions_response::OwnView},
    manifest,
    user::{GetStatusRequest, GetStatusResponse},
};

use crate::{
    output::{self, Format, plain},
    session::Cluster,
    time,
};

/// From so long before its end on, a Credential is warned of.
const ENDS_SOON: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// How to show it.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Shows the domain, the User and the Session.
///
/// # Errors
/// If nobody is logged in, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let status = cluster.user(async |user| user.get_status(GetStatusRequest {}).await).await?;
    let warning = ending(&status, SystemTime::now());
    let text = match arguments.out {
        Some(Format::Json) => output::document(&manifest::message_to_json(&status), Format::Json)?,
        Some(Format::Yaml) => manifest::message_to_yaml(&status),
        None if is_plain_key(&status) => lines(status, cluster.domain()) + own_view(cluster).await,
        None => lines(status, cluster.domain()),
    };
    if let Some(warning) = warning {
        output::warning(&warning);
    }
    Ok(output::result(&text)?)
}

/// Whether the caller is an API key that administers nothing.
fn is_plain_key(status: &GetStatusResponse) -> bool {
    let key = status.session.as_ref().and_then(|session| session.status.as_ref()?.key.as_ref());
    key.is_some_and(|key| !key.may_administer)
}

/// The line about what a key may read, if there is anything. A task or an older node refuses the question.
async fn own_view(cluster: &mut Cluster) -> &'static str {
    let asked =
        cluster.control(async |control| control.list_permissions(ListPermissionsRequest::default()).await).await;
    match asked.map(|answer| answer.own_view()) {
        Ok(OwnView::Key) => "Sees:      its own balance, usage and calls\n",
        _ => "",
    }
}

/// Warns of the end of what the Session lives by.
fn ending(status: &GetStatusResponse, now: SystemTime) -> Option<String> {
    let session = status.session.as_ref()?.status.as_ref()?;
    let left = SystemTime::try_from(session.credential_expires_at?).ok()?.duration_since(now).unwrap_or_default();
    let name = &session.credential_ref.as_ref()?.name;
    (left < ENDS_SOON).then(|| {
        if is_plain_key(status) {
            let advice = "log in and make another with `octeliumctl create key`, or ask whoever gave it to you";
            return format!("the key {} expires in {}: {advice}", plain(name), time::span(left));
        }
        format!(
            "the Credential {0} expires in {1}, and your Session with it: extend it with `octeliumctl set credential {0} spec.expiresAt=TIME`, \
             then create a new token with `octeliumctl create credential {0} --rotate`",
            plain(name),
            time::span(left)
        )
    })
}

/// A line for each thing that is known.
fn lines(status: GetStatusResponse, domain: &str) -> String {
    let user = status.user.unwrap_or_default();
    let (user_spec, user_metadata) = (user.spec.unwrap_or_default(), user.metadata.unwrap_or_default());
    let session = status.session.unwrap_or_default();
    let (session_status, session_metadata) = (session.status.unwrap_or_default(), session.metadata.unwrap_or_default());
    let with = |name: String, kind: &str, unset: &str| match kind {
        _ if name.is_empty() => name,
        kind if kind == unset => name,
        kind => format!("{name} ({kind})"),
    };
    let domain = if status.domain.is_empty() { domain.to_owned() } else { status.domain };
    let connected = match session_status.is_connected {
        true => "yes",
        false if crate::program() == "octelium" => "no",
        false => "",
    };
    let ends = match (&session_status.credential_ref, session_status.credential_expires_at) {
        (Some(credential), Some(end)) => format!("{end}, with the Credential {}", credential.name),
        _ => String::new(),
    };
    let key = session_status.key.as_ref();
    let rows = [
        ("Domain", domain),
        ("User", with(user_metadata.name, user_spec.r#type().as_str_name(), "TYPE_UNKNOWN")),
        ("Email", user_spec.email),
        ("Session", with(session_metadata.name, session_status.r#type().as_str_name(), "UNKNOWN")),
        ("Connected", connected.to_owned()),
        ("Until", ends),
        ("Key scope", key.map(scope_in_words).unwrap_or_default()),
        ("Grants", key.map(|key| services_in_words(&key.grants)).unwrap_or_default()),
    ];
    rows.iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(label, value)| format!("{:<10} {}\n", format!("{label}:"), plain(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use octelium_api::{
        meta::Metadata,
        user::get_status_response::{Session, User, session, user},
    };

    use super::*;

    #[test]
    fn what_is_known_has_a_line() {
        let named = |name: &str| Some(Metadata { name: name.into(), ..Default::default() });
        let spec = user::Spec { r#type: user::spec::Type::Workload.into(), ..Default::default() };
        let status = session::Status { r#type: session::status::Type::Client.into(), ..Default::default() };
        let status = GetStatusResponse {
            domain: "x.org".into(),
            user: Some(User { metadata: named("root"), spec: Some(spec), status: None }),
            session: Some(Session { metadata: named("root-a1b2c3"), spec: None, status: Some(status) }),
            ..Default::default()
        };
        let expected = "Domain:    x.org\nUser:      root (WORKLOAD)\nSession:   root-a1b2c3 (CLIENT)\n";
        assert_eq!(lines(status, "other"), expected);
        assert_eq!(lines(GetStatusResponse::default(), "x.org"), "Domain:    x.org\n");
    }
}
