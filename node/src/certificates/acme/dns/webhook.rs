//! Has a server of the operator add and remove TXT records. The calls are those of lego's provider `httpreq`.

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderName, HeaderValue, Method, header};
use octelium_api::core::{
    cluster_config::spec::acme::dns01::Webhook,
    service::spec::config::http::auth::{Type, basic::password, bearer, custom::value},
};
use octelium_http::{
    Headers,
    client::{Fetch, HttpClient},
};

use super::Change;
use crate::certificates::acme::{context::Context, failure::Failure, progress::Txt, transport::LIMITS};

pub(super) async fn call(context: &Context, settings: &Webhook, change: Change, txt: &Txt) -> Result<(), Failure> {
    let path = match change {
        Change::Add => "present",
        Change::Remove => "cleanup",
    };
    let url = format!("{}/{path}", settings.url.trim_end_matches('/')).parse().map_err(Failure::local)?;
    let mut headers = Headers::new();
    headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    if let Some(auth) = settings.auth.as_ref().and_then(|auth| auth.r#type.as_ref()) {
        let (name, value) = credential(context, auth)?;
        if !headers.try_append(&name, value.as_bytes()) {
            return Err(Failure::local("the webhook's Secret isn't a valid header value"));
        }
    }
    let body = serde_json::to_vec(txt).map_err(Failure::local)?.into();
    let client = context.client(settings.tls.as_ref())?;
    match client.fetch(Fetch { method: Method::POST, url, headers, body }, LIMITS).await {
        Ok(response) if response.status.is_success() => Ok(()),
        // Without the body, which might repeat the credential.
        Ok(response) => Err(Failure::local(format!("the webhook answers /{path} with {}", response.status))),
        Err(error) => Err(Failure::local(format!("the webhook can't be reached: {error}"))),
    }
}

fn credential(context: &Context, auth: &Type) -> Result<(HeaderName, String), Failure> {
    match auth {
        Type::Bearer(token) if let Some(bearer::Type::FromSecret(name)) = &token.r#type => {
            Ok((header::AUTHORIZATION, format!("Bearer {}", *context.secret(name)?)))
        }
        Type::Basic(basic)
            if let Some(password::Type::FromSecret(name)) =
                basic.password.as_ref().and_then(|from| from.r#type.as_ref()) =>
        {
            let pair = format!("{}:{}", basic.username, *context.secret(name)?);
            Ok((header::AUTHORIZATION, format!("Basic {}", STANDARD.encode(pair))))
        }
        Type::Custom(custom)
            if let Some(value::Type::FromSecret(name)) =
                custom.value.as_ref().and_then(|from| from.r#type.as_ref()) =>
        {
            Ok((custom.header.parse().map_err(Failure::local)?, context.secret(name)?.as_str().to_owned()))
        }
        _ => Err(Failure::local("the webhook's `auth` isn't supported")),
    }
}
