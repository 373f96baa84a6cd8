//! `passRoutes` and `passBetas`: what the gateway doesn't know, and passes to a provider because an administrator says so.

use std::str::FromStr;

/// The most routes of a provider, and the most betas.
pub const PASSED_MAX: usize = 32;
const ROUTE_BYTES_MAX: usize = 256;
const BETA_BYTES_MAX: usize = 64;
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

/// The beginnings of the paths that the gateway serves itself, after the version. They include the prefixes of other SDKs.
const KNOWN: &str =
    "responses conversations interactions files upload uploads batches containers cachedContents models model
    chat/completions completions embeddings embed moderations rerank messages/batches messages/count_tokens audio/speech
    audio/transcriptions audio/translations images/generations images/edits images/variations
    openai anthropic api deployments engines publishers endpoints projects";
/// Those of voice, whose audio and cost would pass the gateway by.
const OF_VOICE: &str = "realtime live voice-live ws";
/// Those that manage an account, or the keys of a LiteLLM.
const OF_ACCOUNT: &str = "organization organizations admin dashboard api_keys key keys auth_tokens oauth";
/// The methods of Gemini and Bedrock that the gateway serves itself, without `stream`.
const KNOWN_OF_MODEL: &str =
    "generatecontent embedcontent predict counttokens rawpredict converse invoke invoke-with-response count-tokens";

/// Why a route can't be passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It isn't a method and a plain path.
    #[error("must be a method and a plain path, like `POST /v1/alpha/search`, in which `*` may stand for an ID")]
    Form,
    /// The gateway's own controls would be bypassed.
    #[error("overlaps with routes that the gateway controls itself")]
    Known,
    /// No usage would come back.
    #[error("is for voice, which is served only at /v1/realtime and Gemini Live's path")]
    Voice,
    /// Callers would act as the account's owner.
    #[error("manages the provider's account")]
    Account,
}

/// A method and a path, such as `GET /v1/videos/*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    method: &'static str,
    path: Box<str>,
    /// Whether its `*` is a model, as in the paths of Gemini and Bedrock.
    has_model: bool,
}

fn is_word(text: &str, signs: &[u8]) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
}

fn is_version(segment: &str) -> bool {
    matches!(segment.as_bytes(), [b'v' | b'V', b'0'..=b'9', ..])
}

/// Whether a server might read these segments as one of the `beginnings`. Some ignore case, or a suffix like `.json`.
fn overlaps(segments: &[&str], beginnings: &str) -> bool {
    let is_like = |(own, known): (&&str, &str)| {
        *own == "*" || own.split(['.', ':']).next().is_some_and(|stem| stem.eq_ignore_ascii_case(known))
    };
    beginnings.split_ascii_whitespace().any(|known| segments.iter().zip(known.split('/')).all(is_like))
}

fn check_method_of_model(method: &str) -> Result<(), Error> {
    if !is_word(method, b"-") {
        return Err(Error::Form);
    }

    let method = method.to_ascii_lowercase();
    let stem = method.trim_start_matches("stream").trim_end_matches("-stream");
    let is_known = method.contains("batch") || KNOWN_OF_MODEL.split(' ').any(|known| known == stem);
    if is_known { Err(Error::Known) } else { Ok(()) }
}

fn check_path(path: &str) -> Result<(), Error> {
    let segments: Vec<_> = path.strip_prefix('/').ok_or(Error::Form)?.split('/').collect();
    if !segments.iter().all(|segment| *segment == "*" || is_word(segment, b"-_.:")) {
        return Err(Error::Form);
    }

    // A provider's URL may end with a version, or lack one.
    let versions = segments.iter().take_while(|segment| is_version(segment)).count();
    let lists = [(KNOWN, Error::Known), (OF_VOICE, Error::Voice), (OF_ACCOUNT, Error::Account)];
    lists.into_iter().find(|(list, _)| overlaps(&segments[versions..], list)).map_or(Ok(()), |(_, error)| Err(error))
}

impl FromStr for Route {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (method, path) = text.split_once(' ').filter(|_| text.len() <= ROUTE_BYTES_MAX).ok_or(Error::Form)?;
        let method = METHODS.into_iter().find(|known| *known == method).ok_or(Error::Form)?;

        let starts = ["/v1beta/models/*:", "/v1/models/*:", "/model/*/"];
        let of_model = starts.iter().find_map(|start| path.strip_prefix(start)).filter(|_| method == "POST");
        of_model.map_or_else(|| check_path(path), check_method_of_model)?;
        Ok(Self { method, path: path.into(), has_model: of_model.is_some() })
    }
}

impl Route {
    /// The model in an escaped path that is this route, which is empty if the route has none there. `None` for another route.
    pub fn find<'p>(&self, method: &str, path: &'p str) -> Option<&'p str> {
        if method != self.method {
            return None;
        }
        // The model is looked up and escaped again before it is sent, so it may be any name.
        if let Some((before, after)) = self.path.split_once('*').filter(|_| self.has_model) {
            return path.strip_prefix(before)?.strip_suffix(after).filter(|model| !model.is_empty());
        }

        let mut segments = path.split('/');
        let is_next =
            |own: &str| segments.next().is_some_and(|it| if own == "*" { is_word(it, b"-_") } else { own == it });
        (self.path.split('/').all(is_next) && segments.next().is_none()).then_some("")
    }
}

/// Whether it has the form of the names in `anthropic-beta`. Such a name can stand in a header and in JSON as it is.
pub fn is_beta(name: &str) -> bool {
    name.len() <= BETA_BYTES_MAX && is_word(name, b"-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_known_route_can_be_passed() {
        for (error, routes) in [
            (
                Error::Form,
                "/v1/a,post /v1/a,POST v1/a,POST /v1/a/,POST /v1//a,POST /v1/a/../files,POST /v1/a*,POST /v1/%66iles",
            ),
            (Error::Form, "POST /v1/a?b,POST /v1/a;b,TRACE /v1/a,POST /,GET /v1beta/models/*:a,POST /model/*/a/b"),
            (
                Error::Known,
                "GET /v1/*,GET /*/a,GET /v1,GET /files,GET /V1/Files.json,PUT /v1/v1/files/*,GET /v1/responses/*/a",
            ),
            (
                Error::Known,
                "POST /v1/messages,POST /v1/messages/*,GET /v1/chat/completions/*,POST /openai/v1/a,POST /v1/audio/*",
            ),
            (
                Error::Known,
                "POST /v1beta/models/*:StreamGenerateContent,POST /v1/models/*:batchA,POST /model/*/converse-stream",
            ),
            (Error::Voice, "POST /v1/live/sessions,POST /v1/realtime/calls"),
            (Error::Account, "GET /v1/organization/admin_api_keys,POST /v1/organizations/*,POST /key/generate"),
        ] {
            routes.split(',').for_each(|route| assert_eq!(route.parse::<Route>(), Err(error), "{route}"));
        }
    }

    #[test]
    fn a_star_is_one_id_or_one_model() {
        let find = |route: &str, method, path| route.parse::<Route>().unwrap().find(method, path);
        assert_eq!(find("POST /v1/audio/voices", "POST", "/v1/audio/voices"), Some(""));
        assert_eq!(find("POST /v1/audio/voices", "GET", "/v1/audio/voices"), None);
        assert_eq!(find("POST /v1beta/models/*:next", "POST", "/v1beta/models/a/b:next"), Some("a/b"));
        assert_eq!(find("POST /model/*/next", "POST", "/model//next"), None);
        assert_eq!(find("GET /v1/videos/*", "GET", "/v1/videos/video_1"), Some(""));
        for path in ["/v1/videos", "/v1/videos/", "/v1/videos/a/b", "/v1/videos/..", "/v1/videos/a%2Fb", "/v1/videos/*"]
        {
            assert_eq!(find("GET /v1/videos/*", "GET", path), None, "{path}");
        }
    }

    #[test]
    fn no_route_takes_a_path_that_leads_to_files() {
        let pieces = ["/v1", "/files", "/FILES", "/*", "/a", "/..", "/.", "/", "%2F", ";", ":a", "\\", "/é"];
        // The digits of a number choose the pieces, so these are all texts of up to three.
        let text = |number: usize| [1, 14, 196].map(|unit| *pieces.get(number / unit % 14).unwrap_or(&"")).concat();
        let paths: Vec<_> = (0..14_usize.pow(3)).map(text).collect();
        let routes: Vec<Route> = paths.iter().filter_map(|path| format!("GET {path}").parse().ok()).collect();
        assert!(routes.len() > 20);

        for path in paths.iter().filter(|path| routes.iter().any(|route| route.find("GET", path).is_some())) {
            let is_plain = !["..", "//", "%", ";", "\\", "*"].iter().any(|part| path.contains(part));
            assert!(is_plain && !path.to_lowercase().trim_start_matches("/v1").starts_with("/files"), "{path}");
        }
    }
}
