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
pub const BY_NAME: OrderBy = OrderBy { r#type: Type::Name as i32, mode: Mode::Asc as i32 };
pub const NEWEST_FIRST: OrderBy = OrderBy { r#type: Type::CreatedAt as i32, mode: Mode::Desc as i32 };

/// The page that the parameters `page` and `q` ask for, or the first if the list has become too short for it.
pub async fn read<Q: Message, A: Message + Default>(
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
        let ListResponseMeta { page, total_count, has_more, .. } = meta.unwrap_or_default();
        let [first, last, total] =
            [page * ROWS + 1, total_count.min((page + 1) * ROWS), total_count].map(|count| words::number(count.into()));
        let link = |is_there: bool, page: u32| match is_there {
            true => console.link(&[("page", &page.to_string())]),
            false => String::new(),
        };
        Self {
            text: format!("{first}–{last} of {total}"),
            previous: ("Previous", link(page > 0, page)),
            next: ("Next", link(has_more, page + 2)),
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
