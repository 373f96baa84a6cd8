//! Pages and searches of resources. The server does both, so a page costs the same however many there are.

use askama::Template;
use octelium_api::meta::{
    CommonListOptions, ListResponseMeta,
    common_list_options::{
        OrderBy,
        order_by::{Mode, Type},
    },
};
use prost::Message;
use tonic::Code;

use super::{
    Console,
    api::{Failure, Method},
};
use crate::words;

pub const ROWS: u32 = 50;
/// Of a list that shares its page with others.
const EXCERPT_ROWS: u32 = 12;
pub const BY_NAME: OrderBy = OrderBy { r#type: Type::Name as i32, mode: Mode::Asc as i32 };
pub const NEWEST_FIRST: OrderBy = OrderBy { r#type: Type::CreatedAt as i32, mode: Mode::Desc as i32 };

/// The page that the parameters `page` and `q` ask for, or the first if the list has become too short for it.
pub(crate) async fn read<Q: Message, A: Message + Default>(
    console: &Console,
    method: Method<Q, A>,
    order: OrderBy,
    request: fn(Option<CommonListOptions>, String) -> Q,
) -> Result<A, Failure> {
    let mut page = console.parameter("page").parse::<u32>().unwrap_or_default().saturating_sub(1);
    loop {
        let common = CommonListOptions { page, items_per_page: ROWS, order_by: Some(order), ..Default::default() };
        match console.call(Method::new(method.path), request(Some(common), console.parameter("q"))).await {
            Err(failure) if failure.code == Code::NotFound && page > 0 => page = 0,
            answer => return answer,
        }
    }
}

/// The page that a parameter asks for, from 0.
pub fn page(console: &Console, parameter: &str) -> u32 {
    console.parameter(parameter).parse::<u16>().unwrap_or_default().saturating_sub(1).into()
}

/// The form that searches a list. Its parameters are `q` and `page` after a prefix, which tells the lists of a page apart.
#[derive(Template)]
#[template(path = "console/search.html")]
pub struct Search {
    name: String,
    pub value: String,
    label: &'static str,
    /// The page's other parameters.
    kept: Vec<(String, String)>,
}

impl askama::filters::HtmlSafe for Search {}

impl Search {
    pub fn of(console: &Console, prefix: &str, label: &'static str) -> Self {
        let kept = console.parameters().filter(|(name, _)| !matches!(name.strip_prefix(prefix), Some("q" | "page")));
        let (name, kept) = (format!("{prefix}q"), kept.map(|(name, value)| (name.into(), value.into())).collect());
        Self { value: console.parameter(&name), name, label, kept }
    }
}

/// One page of a list that the API returns whole.
pub struct Excerpt<T> {
    pub rows: Vec<T>,
    /// Whether there is nothing, also without a search.
    pub is_empty: bool,
    /// `None` where the list is too short to need them.
    pub search: Option<Search>,
    pub pager: Option<Pager>,
}

impl<T> Excerpt<T> {
    /// `text` gives what a search looks at.
    pub fn of<S>(
        console: &Console,
        (prefix, label): (&str, &'static str),
        all: &[S],
        text: impl Fn(&S) -> String,
        row: impl Fn(&S) -> T,
    ) -> Self {
        let (search, parameter) = (Search::of(console, prefix, label), format!("{prefix}page"));
        let (wanted, size) = (search.value.to_lowercase(), EXCERPT_ROWS as usize);
        let found = Vec::from_iter(all.iter().filter(|one| text(one).to_lowercase().contains(&wanted)));
        let page = Some(page(console, &parameter)).filter(|page| *page as usize * size < found.len()).unwrap_or(0);
        Self {
            rows: found.iter().copied().skip(page as usize * size).take(size).map(row).collect(),
            is_empty: all.is_empty(),
            search: (all.len() > size || !wanted.is_empty()).then_some(search),
            pager: (found.len() > size).then(|| Pager::at(console, &parameter, page, EXCERPT_ROWS, found.len() as u64)),
        }
    }
}

/// The line below a list. A link is empty if there is no such page.
#[derive(Template)]
#[template(path = "console/pager.html")]
pub struct Pager {
    pub text: String,
    pub previous: (&'static str, String),
    pub next: (&'static str, String),
}

impl askama::filters::HtmlSafe for Pager {}

impl Pager {
    pub fn of(console: &Console, meta: Option<ListResponseMeta>) -> Self {
        let ListResponseMeta { page, total_count, .. } = meta.unwrap_or_default();
        Self::at(console, "page", page, ROWS, total_count.into())
    }

    /// For the `page` that a `parameter` chooses, of `total` rows. Pages count from 0.
    pub fn at(console: &Console, parameter: &str, page: u32, rows: u32, total: u64) -> Self {
        let (start, end) = (u64::from(page) * u64::from(rows), u64::from(page + 1) * u64::from(rows));
        let [first, last, all] = [start + 1, total.min(end), total].map(words::number);
        let link = |is_there: bool, page: u32| match is_there {
            true => console.link(&[(parameter, &page.to_string())]),
            false => String::new(),
        };
        Self {
            text: format!("{first}–{last} of {all}"),
            previous: ("Previous", link(page > 0, page)),
            next: ("Next", link(end < total, page + 2)),
        }
    }

    /// For a list that goes back in time, from the position that the parameter `before` has. `older` is the next one.
    pub fn backwards(console: &Console, text: &str, older: &str) -> Self {
        let link =
            |is_there: bool, before: &str| if is_there { console.link(&[("before", before)]) } else { String::new() };
        Self {
            text: text.to_owned(),
            previous: ("Newest", link(!console.parameter("before").is_empty(), "")),
            next: ("Older", link(!older.is_empty(), older)),
        }
    }
}
