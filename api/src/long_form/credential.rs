//! `upstreamAuth` is a short form of `auth.bearer`, `auth.custom` and `auth.basic`.

use std::borrow::Cow;

use crate::core::service::{
    Spec,
    spec::{
        UpstreamAuth,
        config::{
            Type,
            http::{
                Auth,
                auth::{self, basic, bearer, custom},
            },
        },
    },
};

/// Whether `spec.config` has an `auth` block.
pub(crate) fn is_long(spec: &Spec) -> bool {
    match super::block(spec) {
        Some(Type::Http(block)) => block.auth.is_some(),
        Some(Type::Llm(block)) => block.auth.is_some(),
        Some(Type::Mcp(block)) => block.auth.is_some(),
        _ => false,
    }
}

pub(super) fn expand(written: &Spec, long: &mut Cow<'_, Spec>) {
    let Some(short) = written.upstream_auth.clone() else { return };
    let auth = Some(block(short));

    let long = long.to_mut();
    long.upstream_auth = None;
    match super::block_mut(long) {
        Type::Http(block) => block.auth = auth,
        Type::Llm(block) => block.auth = auth,
        Type::Mcp(block) => block.auth = auth,
        _ => {}
    }
}

pub(super) fn block(short: UpstreamAuth) -> Auth {
    Auth { r#type: Some(auth_type(short)) }
}

fn auth_type(UpstreamAuth { from_secret, header, username }: UpstreamAuth) -> auth::Type {
    if !header.is_empty() {
        let value = custom::Value { r#type: Some(custom::value::Type::FromSecret(from_secret)) };
        auth::Type::Custom(auth::Custom { header, value: Some(value) })
    } else if !username.is_empty() {
        let password = basic::Password { r#type: Some(basic::password::Type::FromSecret(from_secret)) };
        auth::Type::Basic(auth::Basic { username, password: Some(password) })
    } else {
        auth::Type::Bearer(auth::Bearer { r#type: Some(bearer::Type::FromSecret(from_secret)) })
    }
}

/// The written field from which a path in that block stems.
pub(super) fn written_path(written: &Spec, path: &str) -> Option<String> {
    let member = path.strip_prefix("spec.config").filter(|_| written.upstream_auth.is_some())?;
    Some(format!("spec{}", written_member(member)?))
}

/// Such as `.upstreamAuth.header`, for the member of a configuration that was made of it.
pub(super) fn written_member(member: &str) -> Option<String> {
    let rest = member.strip_prefix(".http.auth")?;
    let member = [".fromSecret", ".header", ".username"].into_iter().find(|member| rest.ends_with(member));
    Some(format!(".upstreamAuth{}", member.unwrap_or_default()))
}
