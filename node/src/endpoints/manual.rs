//! Serves the manual from its folder, to everybody. Nothing of it stays in memory, and a download holds one piece at a time.

use std::{
    fs::{self, Metadata},
    io,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    task::{Context, Poll, ready},
    time::UNIX_EPOCH,
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_api::manual::PATH;
use octelium_consensus::spawn::spawn_blocking;
use octelium_files::manual::{VERSION, is_in};
use octelium_http::{Body, BodyError, Detail, Response, Source};
use octelium_proxy::{
    built_in::Coding,
    exchange::Request,
    respond::{Code, Rejection},
};
use tokio::sync::Semaphore;

const PIECE_BYTES: u64 = 32 << 10;
const MEDIA_TYPES: [(&str, &str); 8] = [
    ("html", "text/html; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("png", "image/png"),
    ("svg", "image/svg+xml"),
    ("txt", "text/plain; charset=utf-8"),
    ("yaml", "text/plain; charset=utf-8"),
];
/// The pages share their origin with the console, so they may run only their own files, and can call nothing.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data:; \
                      frame-src 'self'; frame-ancestors 'self'; base-uri 'none'; form-action 'none'";

pub fn is_path(path: &str) -> bool {
    path.starts_with(PATH) || Some(path) == PATH.strip_suffix('/')
}

/// `folder` is `None` if the manual is turned off.
pub(super) async fn answer(folder: Option<Arc<Path>>, request: &Request) -> Result<Response, Rejection> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Err(Rejection::new(Code::NotFound, "the manual can only be read"));
    }
    let Some(name) = request.path().strip_prefix(PATH) else {
        // The pages' links are relative to a folder.
        let mut response = Response::new(StatusCode::PERMANENT_REDIRECT);
        response.headers.append(header::LOCATION, &HeaderValue::from_static(PATH));
        return Ok(response);
    };
    let name = if name.is_empty() { "index.html" } else { name };
    let media_type = media_type(name).ok_or_else(no_page)?;
    let folder = folder.ok_or_else(|| elsewhere("This node's setting `manual` is off.", name))?;

    let takes_gzip = Coding::accepted(&[Coding::Gzip], &request.headers).is_some();
    let name = name.to_owned();
    let opening = on_disk(move || open(&folder, &name, takes_gzip));
    let page = opening.await.map_err(|error| Rejection::new(Code::NodeStopping, error.to_string()))??;
    Ok(page.into_response(media_type, request))
}

/// `None` unless it is a name that `docs/build` could have written, which keeps it inside the folder.
fn media_type(name: &str) -> Option<&'static str> {
    let is_plain = |part: &str| {
        !part.is_empty()
            && !part.starts_with('.')
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    let (_, extension) = name.rsplit_once('.').filter(|_| name.split('/').all(is_plain))?;
    MEDIA_TYPES.iter().find(|(known, _)| *known == extension).map(|(_, media_type)| *media_type)
}

fn no_page() -> Rejection {
    let advice = format!("The manual has no such page. Its contents are at {PATH}.");
    Rejection::new(Code::NotFound, "the manual has no such page").with_detail(Detail::Advice(advice))
}

/// Tells the reader where the pages are instead.
fn elsewhere(why: &str, name: &str) -> Rejection {
    let page = name.strip_suffix(".html").filter(|page| *page != "index").unwrap_or("SUMMARY");
    let advice = format!("{why} Read docs/src/{page}.md in the source.");
    Rejection::new(Code::NotFound, why).with_detail(Detail::Advice(advice))
}

struct Page {
    file: fs::File,
    metadata: Metadata,
    is_gzip: bool,
}

fn open(folder: &Path, name: &str, takes_gzip: bool) -> Result<Page, Rejection> {
    if !is_in(folder) {
        let why = "This node has no manual of its version. The packages and the image bring one, and `docs/build` builds one \
                   for the setting `manual`.";
        return Err(elsewhere(why, name));
    }

    let open = |path: PathBuf, is_gzip| {
        let file = fs::File::open(path)?;
        io::Result::Ok(Page { metadata: file.metadata()?, file, is_gzip })
    };
    // Large files, such as the index for the search, have a compressed copy.
    let compressed = takes_gzip.then(|| open(folder.join(format!("{name}.gz")), true).ok()).flatten();
    match compressed.map_or_else(|| open(folder.join(name), false), Ok) {
        Ok(page) if page.metadata.is_file() => Ok(page),
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Rejection { cause: format!("reading {name} of the manual: {error}"), ..no_page() })
        }
        _ => Err(no_page()),
    }
}

impl Page {
    fn into_response(self, media_type: &'static str, request: &Request) -> Response {
        let modified = self.metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let tag = format!("\"{VERSION}-{}-{}\"", self.metadata.len(), modified.unwrap_or_default().as_secs());
        let is_unchanged = request.headers.get("if-none-match") == Some(tag.as_bytes());

        let mut response = Response::new(if is_unchanged { StatusCode::NOT_MODIFIED } else { StatusCode::OK });
        response.headers.try_append(&header::ETAG, tag.as_bytes());
        for (name, value) in [
            (header::CACHE_CONTROL, "public, max-age=300"),
            (header::VARY, "Accept-Encoding"),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ] {
            response.headers.append(name, &HeaderValue::from_static(value));
        }
        if is_unchanged {
            return response;
        }

        response.headers.append(header::CONTENT_TYPE, &HeaderValue::from_static(media_type));
        if self.is_gzip {
            response.headers.append(header::CONTENT_ENCODING, &HeaderValue::from_static("gzip"));
        }
        response.body =
            Body::from_source(Download { file: self.file.into(), rest: 0..self.metadata.len(), reading: None });
        response
    }
}

struct Download {
    file: Arc<fs::File>,
    /// The part of the file that is still to be sent.
    rest: Range<u64>,
    reading: Option<LocalBoxFuture<'static, io::Result<Vec<u8>>>>,
}

impl Source for Download {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let Range { start, end } = self.rest;
        if start == end {
            return Poll::Ready(None);
        }

        let length = PIECE_BYTES.min(end - start);
        let reading = self.reading.get_or_insert_with(|| {
            let file = self.file.clone();
            let mut piece = vec![0; length as usize];
            Box::pin(async move { on_disk(move || file.read_exact_at(&mut piece, start).map(|()| piece)).await? })
        });
        let piece = ready!(reading.as_mut().poll(cx));
        self.reading = None;
        self.rest.start += length;
        Poll::Ready(Some(piece.map(Bytes::from).map_err(|error| BodyError::Io(error.kind()))))
    }

    fn length(&self) -> Option<u64> {
        Some(self.rest.end - self.rest.start)
    }
}

/// Runs `work` on a thread that may block. Readers take turns, so that they can't occupy the threads that other requests need.
async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    static TURN: Semaphore = Semaphore::const_new(1);
    let turn = TURN.acquire().await;
    let working = spawn_blocking(move || {
        let _turn = turn;
        work()
    });
    working.await.map_err(io::Error::other)
}
