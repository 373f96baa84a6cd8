//! The HTTP requests of scripts. The gateway sends them.

use std::{pin::Pin, rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, header};
use mlua::{Error, FromLua, Lua, Table, Value};
use octelium_http::{
    Headers,
    client::{Destinations, Fetch, Fetched},
};
use url::Url;

use super::{library::Text, meter, state};
use crate::{CheckedHeaders, Reservation, pools::Account};

const URL_BYTES_MAX: usize = 16 << 10;

/// A request under way. The error is a sentence for the script.
pub type Fetching<'a> = Pin<Box<dyn Future<Output = Result<Fetched, String>> + 'a>>;

/// Sends the requests of scripts.
pub trait ScriptClient {
    /// Sends a request and follows its redirects, dialling only what `destinations` allows. The response's body is
    /// counted by `reservation`, and the request by `account`.
    fn fetch<'a>(
        &'a self,
        fetch: Fetch,
        destinations: &'a Arc<Destinations>,
        account: &'a Rc<Account>,
        reservation: Box<dyn Reservation>,
    ) -> Fetching<'a>;
}

/// The fields of the prelude's `Response`.
pub(super) fn to_table(fetched: &Fetched, lua: &Lua) -> mlua::Result<Table> {
    let headers = lua.create_table()?;
    for (name, value) in fetched.headers.iter() {
        let name = lua.create_string(name.to_ascii_lowercase())?;
        let values = headers.raw_get::<Option<Table>>(&name)?.map_or_else(|| lua.create_table(), Ok)?;
        values.raw_push(lua.create_string(value)?)?;
        headers.raw_set(name, values)?;
    }
    let fields = lua.create_table_from([("headers", headers)])?;
    fields.raw_set("status", fetched.status.as_u16())?;
    fields.raw_set("content", lua.create_string(&fetched.body)?)?;
    Ok(fields)
}

/// Checks a request and leaves it in the state, for the thread's next pause.
pub(super) fn prepare(
    lua: &Lua,
    (method, base, url, fields, body): (Text, Text, Value, Table, Text),
) -> mlua::Result<()> {
    let url = join(&base.lossy(), &Text::from_lua(url, lua)?.lossy()).map_err(Error::runtime)?;
    let mut headers = Headers::new();
    fields.for_each(|name: Text, value: Text| {
        let name = HeaderName::from_bytes(&name).map_err(Error::runtime)?;
        let value = HeaderValue::from_bytes(value.trim_ascii()).map_err(Error::runtime)?;
        CheckedHeaders(&mut headers).append(&name, &value).map_err(Error::runtime)
    })?;
    if !body.is_empty() && !headers.contains_key(header::CONTENT_TYPE) {
        headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("text/plain; charset=utf-8"));
    }
    let method = Method::from_bytes(&method).map_err(Error::runtime)?;
    let fetch = Fetch { method, url, headers, body: Bytes::copy_from_slice(&body) };
    state::with(|state| state.fetch = Some(Box::new(fetch)));
    meter::charge()
}

/// An absolute URL as it is. Any other is appended to `base` after a slash, so it can't change the host.
fn join(base: &str, url: &str) -> Result<Url, String> {
    if base.len() + url.len() > URL_BYTES_MAX {
        return Err(format!("the URL is longer than {URL_BYTES_MAX} bytes"));
    }
    let joined = match Url::parse(url) {
        Err(url::ParseError::RelativeUrlWithoutBase) if url.is_empty() => Url::parse(base),
        Err(url::ParseError::RelativeUrlWithoutBase) => {
            Url::parse(&format!("{}/{}", base.trim_end_matches('/'), url.strip_prefix('/').unwrap_or(url)))
        }
        absolute => absolute,
    };
    joined.map_err(|error| format!("invalid URL: {error}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_relative_url_keeps_the_host_of_its_base() {
        for url in ["", "/x", "//b.example", "@b.example", ".b.example", "\\\\b.example", ":1@b.example", "../../x"] {
            assert_eq!(super::join("http://a.example", url).unwrap().host_str(), Some("a.example"), "{url}");
        }
        assert_eq!(super::join("http://a.example/v1/", "/x?y").unwrap().as_str(), "http://a.example/v1/x?y");
    }
}
