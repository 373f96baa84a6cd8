//! What a browser does for a log-in: it keeps cookies by host, follows redirects, and says where a request comes from.

use std::{
    collections::BTreeMap,
    fmt, fs,
    net::SocketAddr,
    ops::Deref,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use tempfile::NamedTempFile;
use url::{Position, Url, form_urlencoded};

use super::provider::AUTHORITY;
use crate::support::http::{Answer, Connection};

/// As many as Chromium follows.
const REDIRECTS_MAX: usize = 19;

/// Reaches `127.0.0.1` at the URL's port, where providers are, and every other host at its nodes, in turn.
pub struct Browser {
    nodes: Vec<SocketAddr>,
    turn: AtomicUsize,
    ca: PathBuf,
    provider_ca: NamedTempFile,
    /// By host and name.
    jar: Mutex<BTreeMap<(String, String), String>>,
    /// Whether it keeps no cookie of a host.
    pub blocks: fn(&str) -> bool,
    /// Where Gateways listen, by the ports of their URLs. Their certificates are from the providers' CA.
    pub gateways: BTreeMap<u16, SocketAddr>,
}

/// A response, and where it came from.
#[derive(Clone)]
pub struct Page {
    pub url: Url,
    pub answer: Answer,
    /// The URLs that led here.
    pub trail: Vec<Url>,
}

impl Browser {
    pub fn new(nodes: &[SocketAddr], ca: &Path) -> Self {
        let provider_ca = NamedTempFile::new().unwrap();
        fs::write(&provider_ca, &AUTHORITY.pem).unwrap();
        let (nodes, ca) = (nodes.to_vec(), ca.to_owned());
        let (turn, gateways) = (AtomicUsize::new(0), BTreeMap::new());
        Self { nodes, turn, ca, provider_ca, jar: Mutex::default(), blocks: |_| false, gateways }
    }

    /// The same cookies, at other nodes.
    pub fn at(&self, nodes: &[SocketAddr]) -> Self {
        Self { jar: Mutex::new(self.jar.lock().clone()), gateways: self.gateways.clone(), ..Self::new(nodes, &self.ca) }
    }

    /// Names and values of the cookies for a URL's host.
    pub fn cookies(&self, url: &str) -> BTreeMap<String, String> {
        let (jar, host) = (self.jar.lock(), host_of(url));
        jar.iter().filter(|((of, _), _)| *of == host).map(|((_, name), value)| (name.clone(), value.clone())).collect()
    }

    pub fn set_cookie(&self, url: &str, name: &str, value: &str) {
        self.jar.lock().insert((host_of(url), name.to_owned()), value.to_owned());
    }

    /// One request with the host's cookies and these headers. Also returns its connection.
    pub async fn send(&self, method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> (Page, Connection) {
        let (host, cookies) = (host_of(url), self.cookies(url));
        let url = Url::parse(url).unwrap();
        assert_eq!(url.scheme(), "https", "{url}");
        let (address, ca) = match host.as_str() {
            "127.0.0.1" => (([127, 0, 0, 1], url.port().unwrap()).into(), self.provider_ca.path()),
            _ if let Some(address) = url.port().and_then(|port| self.gateways.get(&port)) => {
                (*address, self.provider_ca.path())
            }
            _ => (self.nodes[self.turn.fetch_add(1, Ordering::SeqCst) % self.nodes.len()], &*self.ca),
        };
        let (target, authority) = (&url[Position::BeforePath..Position::AfterQuery], url.authority());
        let mut text = format!("{method} {target} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: Mozilla/5.0\r\n");
        headers.iter().for_each(|(name, value)| text.push_str(&format!("{name}: {value}\r\n")));
        if !cookies.is_empty() {
            let pairs: Vec<_> = cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
            text.push_str(&format!("Cookie: {}\r\n", pairs.join("; ")));
        }
        if method == "POST" || !body.is_empty() {
            text.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        let mut connection = Connection::tls_as(address, &host, ca).await;
        connection.send(format!("{text}\r\n{body}")).await;
        // A 101 has no body either.
        let is_upgrade = headers.iter().any(|(name, _)| *name == "Upgrade");
        let answer = connection.answer_to(if is_upgrade { "HEAD" } else { method }).await;
        answer.headers.iter().filter(|(name, _)| name == "set-cookie").for_each(|(_, line)| self.keep(&host, line));
        (Page { url, answer, trail: Vec::new() }, connection)
    }

    fn keep(&self, host: &str, line: &str) {
        let mut parts = line.split(';').map(str::trim);
        let (name, value) = parts.next().unwrap().split_once('=').unwrap();
        let attributes: Vec<_> = parts.collect();
        assert!(name.len() + value.len() <= 4096, "browsers drop a cookie of this size: {line}");
        if name.starts_with("__Host-") {
            let has_all = ["Secure", "HttpOnly", "SameSite=Lax", "Path=/"].iter().all(|one| attributes.contains(one));
            assert!(has_all && !line.contains("Domain="), "{line}");
        }
        let key = (host.to_owned(), name.to_owned());
        if attributes.contains(&"Max-Age=0") {
            self.jar.lock().remove(&key);
        } else if !(self.blocks)(host) {
            self.jar.lock().insert(key, value.to_owned());
        }
    }

    /// One request of a navigation.
    pub async fn step(&self, url: &str) -> Page {
        let headers = [("Accept", "text/html"), ("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Site", "none")];
        self.send("GET", url, &headers, "").await.0
    }

    /// Navigates until a page stays.
    pub async fn open(&self, url: &str) -> Page {
        self.follow(self.step(url).await, |_| false).await
    }

    /// The same, and chooses the first provider if the log-in page waits for a click.
    pub async fn log_in(&self, url: &str) -> Page {
        let page = self.open(url).await;
        match page.provider_link("data-provider") {
            Some(link) => self.open(link.as_str()).await,
            None => page,
        }
    }

    /// Navigates, and returns the first URL with this path instead of opening it.
    pub async fn open_until(&self, url: &str, path: &str) -> String {
        let page = self.follow(self.step(url).await, |next| next.path() == path).await;
        page.next().unwrap_or_else(|| panic!("the way doesn't lead to {path}: {page:?}")).into()
    }

    async fn follow(&self, mut page: Page, stops: impl Fn(&Url) -> bool) -> Page {
        let (mut trail, mut redirects) = (Vec::new(), 0);
        while let Some(next) = page.next().filter(|next| !stops(next)) {
            redirects = if page.header("location").is_some() { redirects + 1 } else { 0 };
            trail.push(page.url);
            let paths = || trail.iter().map(|url| &url[..Position::AfterPath]).collect::<Vec<_>>();
            assert!(redirects <= REDIRECTS_MAX && trail.len() < 60, "a loop: {:#?}", paths());
            page = self.step(next.as_str()).await;
        }
        Page { trail, ..page }
    }

    /// Follows the link that has this text.
    pub async fn click(&self, page: &Page, label: &str) -> Page {
        self.open(page.link(label).as_str()).await
    }

    /// Sends the page's first form whose `action` has this path, with its hidden fields and `fields`, and navigates on.
    pub async fn submit(&self, page: &Page, path: &str, fields: &[(&str, &str)]) -> Page {
        let (action, mut all) = page.form(path);
        all.retain(|(name, _)| fields.iter().all(|(given, _)| given != name));
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(all).extend_pairs(fields).finish();
        let first = self.post(&page.url.origin().ascii_serialization(), action.as_str(), &body).await;
        self.follow(first, |_| false).await
    }

    /// One request of a form on a page of `origin`.
    pub async fn post(&self, origin: &str, url: &str, body: &str) -> Page {
        let headers = [
            ("Content-Type", "application/x-www-form-urlencoded"),
            ("Origin", origin),
            ("Sec-Fetch-Mode", "navigate"),
            ("Sec-Fetch-Site", site(origin, url)),
        ];
        self.send("POST", url, &headers, body).await.0
    }

    /// One request of a script on a page of `origin`.
    pub async fn fetch(&self, origin: &str, method: &str, url: &str) -> Page {
        let site = site(origin, url);
        let headers = [("Sec-Fetch-Mode", "cors"), ("Sec-Fetch-Site", site), ("Origin", origin)];
        let has_origin = site != "same-origin" || method != "GET";
        self.send(method, url, &headers[..if has_origin { 3 } else { 2 }], "").await.0
    }
}

fn host_of(url: &str) -> String {
    Url::parse(url).unwrap().host_str().unwrap().to_owned()
}

fn site(origin: &str, url: &str) -> &'static str {
    if Url::parse(url).unwrap().origin().ascii_serialization() == origin { "same-origin" } else { "same-site" }
}

fn unescape(text: &str) -> String {
    let signs = [("&#34;", "\""), ("&#39;", "'"), ("&#60;", "<"), ("&#62;", ">"), ("&#38;", "&"), ("&amp;", "&")];
    signs.iter().fold(text.to_owned(), |text, (entity, sign)| text.replace(entity, sign))
}

/// An attribute of the tag with which `html` begins.
fn attribute(html: &str, name: &str) -> Option<String> {
    let (_, rest) = html.split('>').next()?.split_once(&format!("{name}=\""))?;
    Some(unescape(rest.split('"').next()?))
}

impl Page {
    /// Where the browser goes without a click.
    pub fn next(&self) -> Option<Url> {
        if let Some(location) = self.header("location") {
            let mut next = self.url.join(location).unwrap();
            // A provider's form loses the fragment.
            if next.fragment().is_none() && self.url.host_str() != Some("127.0.0.1") {
                next.set_fragment(self.url.fragment());
            }
            return Some(next);
        }
        let refresh = self.header("refresh").map(|value| self.url.join(value.split_once("url=").unwrap().1).unwrap());
        refresh.or_else(|| self.provider_link("data-automatic"))
    }

    /// The first link with this attribute, and the fragment that the page's script adds to it.
    fn provider_link(&self, marker: &str) -> Option<Url> {
        let text = self.text();
        let tag = text.split("<a ").skip(1).find(|html| html.split('>').next().unwrap().contains(marker))?;
        let mut url = self.url.join(&attribute(tag, "href")?).unwrap();
        if let Some(fragment) = self.url.fragment() {
            url.query_pairs_mut().append_pair("fragment", fragment);
        }
        Some(url)
    }

    /// The first link whose text has `label` in it.
    pub fn link(&self, label: &str) -> Url {
        let text = self.text();
        let mut links = text.split("<a ").skip(1).map(|html| html.split("</a>").next().unwrap());
        let link = links.find(|html| html.split_once('>').unwrap().1.contains(label));
        self.url
            .join(&attribute(link.unwrap_or_else(|| panic!("no link `{label}`: {self:?}")), "href").unwrap())
            .unwrap()
    }

    /// The URL and the hidden fields of the first form that goes to this path.
    pub fn form(&self, path: &str) -> (Url, Vec<(String, String)>) {
        let text = self.text();
        let action = |html: &str| self.url.join(&attribute(html, "action").unwrap_or_default()).unwrap();
        let mut forms = text.split("<form").skip(1).map(|html| html.split("</form>").next().unwrap());
        let form = forms.find(|html| action(html).path() == path).unwrap_or_else(|| panic!("no form {path}: {self:?}"));
        let hidden = form.split("<input").skip(1).filter(|html| attribute(html, "type").as_deref() == Some("hidden"));
        let fields = hidden.filter_map(|html| Some((attribute(html, "name")?, attribute(html, "value")?)));
        (action(form), fields.collect())
    }

    /// The text with which the element of this ID begins; empty if there is none.
    pub fn element(&self, id: &str) -> String {
        let text = self.text();
        let inner = text.split_once(&format!(" id=\"{id}\"")).and_then(|(_, rest)| rest.split_once('>'));
        inner.map(|(_, inner)| unescape(inner.split('<').next().unwrap().trim())).unwrap_or_default()
    }

    /// The reason on a refusal's page; empty on other pages.
    pub fn reason(&self) -> String {
        self.element("reason")
    }
}

impl Deref for Page {
    type Target = Answer;

    fn deref(&self) -> &Answer {
        &self.answer
    }
}

impl fmt::Debug for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trail: Vec<_> = self.trail.iter().map(|url| &url[..Position::AfterPath]).collect();
        let text = self.text();
        let body = text.split_once("</head>").map_or(&*text, |(_, body)| body);
        write!(f, "{} at {} after {trail:?}\n{:?}\n{body}", self.status, self.url, self.headers)
    }
}
