//! Looks names up in `litellm.txt`.

use std::sync::LazyLock;

/// What all of LiteLLM's own headers begin with.
pub const HEADER_PREFIX: &str = "x-litellm-";
/// Longer names share one list of rows.
const LENGTH_MAX: usize = 24;

pub(super) static MEMBERS: LazyLock<Section> = LazyLock::new(|| Section::read("[members]"));
pub(super) static CACHE: LazyLock<Section> = LazyLock::new(|| Section::read("[cache]"));
pub(super) static METADATA: LazyLock<Section> = LazyLock::new(|| Section::read("[metadata]"));
pub(super) static EXTRA_HEADERS: LazyLock<Section> = LazyLock::new(|| Section::read("[extra-headers]"));
pub(super) static HEADERS: LazyLock<Section> = LazyLock::new(|| Section::read("[headers]"));
pub(super) static ERRORS: LazyLock<Section> = LazyLock::new(|| Section::read("[errors]"));
static ROUTES: LazyLock<Section> = LazyLock::new(|| Section::read("[routes]"));
static PREFIXES: LazyLock<Section> = LazyLock::new(|| Section::read("[prefixes]"));
static USER: LazyLock<Section> = LazyLock::new(|| Section::read("[user]"));

/// One name, and what is done with it.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub name: &'static str,
    pub action: &'static str,
    /// What stands before the name's `*`.
    prefix: Option<&'static str>,
}

impl Row {
    fn matches(&self, name: &[u8]) -> bool {
        let start = self.prefix.unwrap_or(self.name).as_bytes();
        // One byte tells most names apart, without a call of `memcmp`.
        name.get(start.len() - 1) == start.last()
            && name.starts_with(start)
            && (self.prefix.is_some() || name.len() == start.len())
    }
}

/// The rows that may match a name, by its first byte and its length, since every member of every request is looked up.
pub(super) struct Section(Vec<Vec<Vec<Row>>>);

impl Section {
    fn read(title: &str) -> Self {
        let mut rows: Vec<Vec<Vec<Row>>> = vec![Vec::new(); 128];
        let lines = include_str!("litellm.txt").lines().skip_while(|line| *line != title).skip(1);
        for line in lines.take_while(|line| !line.starts_with('[')).filter(|line| !line.starts_with('#')) {
            let (action, names) = line.split_once(' ').unwrap_or_default();
            for name in names.split_whitespace() {
                let prefix = name.strip_suffix('*');
                let shortest = prefix.unwrap_or(name).len().min(LENGTH_MAX);
                let longest = if prefix.is_some() { LENGTH_MAX } else { shortest };

                let by_length = &mut rows[usize::from(name.as_bytes()[0])];
                by_length.resize(LENGTH_MAX + 1, Vec::new());
                by_length[shortest..=longest].iter_mut().for_each(|list| list.push(Row { name, action, prefix }));
            }
        }
        Self(rows)
    }

    pub fn find(&self, name: &[u8]) -> Option<&Row> {
        let by_length = self.0.get(usize::from(*name.first()?))?;
        by_length.get(name.len().min(LENGTH_MAX))?.iter().find(|row| row.matches(name))
    }
}

/// Whether a member at the top of a body is LiteLLM's own.
pub fn has_member(name: &str) -> bool {
    MEMBERS.find(name.as_bytes()).is_some()
}

/// Whether LiteLLM passes a chat's `user` to this model. `provider` is a name in the catalog.
pub fn sends_user(provider: &str, model: &str) -> bool {
    USER.find(model.as_bytes()).or_else(|| USER.find(provider.as_bytes())).is_some()
}

/// What LiteLLM puts before the model that this provider of the catalog names in a chat.
pub fn model_prefix(provider: &str) -> Option<&'static str> {
    PREFIXES.find(provider.as_bytes()).map(|row| if row.action == "=" { row.name } else { row.action })
}

/// What one of LiteLLM's paths stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Path {
    /// A check of health that needs no key, with the JSON that it gets.
    Probe(&'static str),
    /// What the gateway tells a caller who may list its models.
    Report(Report),
    /// Another path.
    Alias {
        /// Escaped.
        path: String,
        /// Whether the caller expects the provider's own response.
        is_pass_through: bool,
    },
    /// It isn't served, with what its caller is told.
    Closed(&'static str),
}

/// A response that the gateway writes itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "named after their paths")]
pub enum Report {
    Health,
    ModelInfo,
    ModelGroupInfo,
    KeyInfo,
    UserInfo,
    TokenCounter,
}

/// Looks up an escaped path that is no standard route.
pub fn path(method: &str, path: &str) -> Option<Path> {
    let row = ROUTES.find(path.as_bytes())?;
    Some(match (method, row.action) {
        ("GET" | "HEAD", "running") => Path::Probe(r#""LiteLLM: RUNNING""#),
        ("GET" | "HEAD", "alive") => Path::Probe(r#""I'm alive!""#),
        ("GET" | "HEAD", "ready") => Path::Probe(r#"{"status":"healthy","db":"connected"}"#),
        ("GET", "health") => Path::Report(Report::Health),
        ("GET", "model-info") => Path::Report(Report::ModelInfo),
        ("GET", "group-info") => Path::Report(Report::ModelGroupInfo),
        ("GET", "key-info") => Path::Report(Report::KeyInfo),
        ("GET", "user-info") => Path::Report(Report::UserInfo),
        ("POST", "token-count") => Path::Report(Report::TokenCounter),
        (_, "administration") => Path::Closed("LiteLLM's administration API isn't served, so use `octeliumctl`"),
        (_, "mcp") => Path::Closed("MCP servers have Services of their own, so ask the administrator for the address"),
        (_, "unserved") => Path::Closed("the gateway doesn't support this API of LiteLLM"),
        (_, action) => {
            let (kind, start) = action.split_once(':')?;
            Path::Alias { path: [start, path.strip_prefix(row.prefix?)?].concat(), is_pass_through: kind == "pass" }
        }
    })
}
