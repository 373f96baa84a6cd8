//! The names that a field suggests. They come from the visitor's own calls, so nobody is offered what they may not read.

use http::{HeaderValue, StatusCode, header};
use octelium_api::{Kind, Object, control::ListPricesRequest, core::User, name};
use serde_json::{Value, json};

use super::field::Field;
use crate::{
    console::{Console, Outcome, models::LIST_PRICES, text, url},
    page, words,
};

const PATH: &str = "/console/names";
/// How many names of one source come with a page, or with a search.
const SUGGESTIONS_MAX: u32 = 30;
const SOURCES_MAX: usize = 4;
const LABEL_BYTES_MAX: usize = 80;

/// A name, and a few words about it.
type Suggestion = (String, String);

#[derive(Clone, Copy)]
pub enum Source {
    Resources(Kind),
    Teams,
}

impl Source {
    fn word(self) -> &'static str {
        match self {
            Self::Resources(Kind::Credential) => "key",
            Self::Resources(kind) => kind.name(),
            Self::Teams => "team",
        }
    }

    fn named(word: &str) -> Option<Self> {
        Kind::WRITTEN.map(Self::Resources).into_iter().chain([Self::Teams]).find(|source| source.word() == word)
    }

    async fn find(self, console: &Console, typed: &str) -> Vec<Object> {
        match self {
            Self::Resources(Kind::User) if name::is_address(typed) => {
                Vec::from_iter(console.find(Kind::User, typed).await)
            }
            Self::Resources(Kind::ClusterConfig) => Vec::new(),
            Self::Resources(kind) => console.matching(kind, typed, SUGGESTIONS_MAX).await,
            Self::Teams => console.teams_matching(typed, SUGGESTIONS_MAX).await,
        }
    }
}

impl Field {
    /// Lets the page's script search these.
    pub fn searches(self, sources: &[Source]) -> Self {
        let parameters: Vec<_> = sources.iter().map(|source| ("of", source.word())).collect();
        Self { source: url(PATH, &parameters), ..self }
    }

    /// The same for the models of a Service's providers.
    pub fn searches_targets(self, service: &str) -> Self {
        Self { source: url(PATH, &[("service", service)]), ..self }
    }

    /// Also suggests the first names, which needs no script.
    pub async fn picks(self, console: &Console, sources: &[Source]) -> Self {
        self.searches(sources).choices(Box::pin(suggestions(console, sources, "")).await)
    }
}

async fn suggestions(console: &Console, sources: &[Source], typed: &str) -> Vec<Suggestion> {
    let mut all = Vec::new();
    for source in sources {
        for object in source.find(console, typed).await {
            let name = match object.kind() {
                Kind::Service if name::suffix(object.name()) == Some(name::API_NAMESPACE) => continue,
                Kind::Service => words::service(object.name()),
                _ => object.name(),
            };
            let label = match &object {
                _ if sources.len() > 1 => source.word(),
                Object::User(User { spec: Some(spec), .. }) => &spec.email,
                _ => object.metadata().map_or("", |metadata| &metadata.description),
            };
            all.push((name.to_owned(), text::cut(label, LABEL_BYTES_MAX)));
        }
    }
    all
}

/// The models whose prices the gateway knows. Asking the providers would cost a request for each keystroke.
async fn targets(console: &Console, service: String, typed: &str) -> Vec<Suggestion> {
    let (provider, model) = typed.split_once('/').unwrap_or(("", typed));
    let request = ListPricesRequest { service, model: model.to_owned(), only_table: false };
    let mut prices = console.read(LIST_PRICES, request).await.unwrap_or_default().prices;
    prices.retain(|it| (provider.is_empty() || it.provider == provider) && !it.model.contains('*'));
    // A server of one's own has a price for any name, and so for what was typed.
    prices.retain(|it| it.model != model || it.input != "0");
    prices.truncate(SUGGESTIONS_MAX as usize);

    let mut all = Vec::new();
    for price in prices {
        let label =
            if price.input.is_empty() { String::new() } else { format!("${} / ${}", price.input, price.output) };
        all.push((format!("{}/{}", price.provider, price.model), label));
    }
    all
}

/// Answers the script with the suggestions for the parameter `q`.
pub(crate) async fn search(console: &Console) -> Outcome {
    let typed = console.parameter("q").to_lowercase();
    let service = console.parameter("service");
    let sources: Vec<_> = console
        .parameters()
        .filter(|(name, _)| name == "of")
        .filter_map(|(_, word)| Source::named(&word))
        .take(SOURCES_MAX)
        .collect();
    let found = match service.is_empty() {
        true => suggestions(console, &sources, &typed).await,
        false => targets(console, service, &typed).await,
    };

    let body: Value = found.iter().map(|(value, label)| json!({ "value": value, "label": label })).collect();
    let mut response = page::protected(StatusCode::OK, body.to_string());
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    Ok(response)
}
