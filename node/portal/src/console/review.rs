//! Who can reach what, as a page and as CSV.

mod csv;

use askama::Template;
use octelium_api::{
    control::{AccessHolder, ListAccessRequest, ListAccessResponse},
    name::API_SERVICE,
    review,
};
use tonic::Code;

use self::csv::Csv;
use super::{
    Console, Outcome,
    api::{Failure, Method},
    days::{self, Period},
    text::{self, Room},
    url,
};
use crate::words;

pub const LIST_ACCESS: Method<ListAccessRequest, ListAccessResponse> =
    Method::new("/octelium.control.v1.ControlService/ListAccess");

const HOLDERS: u32 = 25;
/// The grants that are shown of each holder, and on a page about one.
const GRANTS_MAX: [usize; 2] = [8, 100];
/// A page ends with the holder that exceeds it.
const PAGE_BYTES: usize = 48 << 10;

#[derive(Template)]
#[template(path = "console/review.html")]
struct Review {
    request: ListAccessRequest,
    is_of_api: bool,
    periods: Vec<Period>,
    /// Empty if a node's part is missing.
    known_since: String,
    is_refused: bool,
    holders: Vec<Holder>,
    csv: String,
    /// Links, or empty.
    first: String,
    next: String,
}

struct Holder {
    name: String,
    /// Empty unless it is a User.
    link: String,
    about: String,
    standing: String,
    last_login: String,
    keys: String,
    grants: Vec<Grant>,
    /// How many grants aren't shown.
    more: usize,
}

struct Grant {
    services: String,
    last_use: String,
    through: String,
    rule: String,
    condition: String,
    is_in_words: bool,
    /// In place of the condition, unless it is empty.
    summary: String,
}

fn request(console: &Console) -> Result<ListAccessRequest, Failure> {
    let [service, user, team, model] = ["service", "user", "team", "model"].map(|name| console.parameter(name));
    let unused_since = days::start(console, "unused")?;
    Ok(ListAccessRequest {
        service,
        user,
        team,
        model,
        with_last_uses: true,
        unused_since,
        ..ListAccessRequest::default()
    })
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let request = ListAccessRequest { page_token: console.parameter("after"), page_size: HOLDERS, ..request(console)? };
    let found = console.call(LIST_ACCESS, request.clone()).await;
    let is_refused = found.is_err();
    let found = match found {
        Err(failure) if matches!(failure.code, Code::NotFound | Code::InvalidArgument | Code::FailedPrecondition) => {
            console.warn(failure.message);
            ListAccessResponse::default()
        }
        found => found?,
    };
    found.warnings.iter().for_each(|warning| console.warn(warning.clone()));
    let (mut holders, mut room, mut after) = (Vec::new(), Room(PAGE_BYTES), &found.next_page_token);
    for holder in &found.holders {
        let shown = Holder::of(console, holder, GRANTS_MAX[usize::from(!request.user.is_empty())]);
        let fits = shown.grants.iter().all(|it| room.takes(200, &[&it.services, &it.rule, &it.condition, &it.summary]));
        holders.push(shown);
        if !fits && holders.len() < found.holders.len() {
            after = &holder.name;
            break;
        }
    }
    let unused = console.parameter("unused");
    let filters = [
        ("service", &*request.service),
        ("user", &*request.user),
        ("team", &*request.team),
        ("model", &*request.model),
        ("unused", &*unused),
    ];
    let content = Review {
        is_of_api: request.service == API_SERVICE,
        holders,
        periods: days::choices(&unused),
        known_since: text::moment(found.uses_known_since),
        is_refused,
        csv: url("/console/access.csv", &filters),
        first: if request.page_token.is_empty() { String::new() } else { url("/console/access", &filters) },
        next: if after.is_empty() { String::new() } else { console.link(&[("after", after)]) },
        request,
    };
    Ok(console.page_every(0, "Access", &content))
}

impl Holder {
    fn of(console: &Console, holder: &AccessHolder, grants_max: usize) -> Self {
        let rows: Vec<_> = holder
            .grants
            .iter()
            .flat_map(|grant| review::by_last_use(grant).into_iter().map(move |used| (grant, used)))
            .collect();
        let grants = rows.iter().take(grants_max).map(|(grant, used)| Grant {
            services: review::services(&used.services, used.services.len()),
            last_use: last_use(&used.last_use),
            through: grant.through.clone(),
            rule: text::cut(&rules(&grant.rule), 200),
            condition: text::cut(&grant.condition, 600),
            is_in_words: grant.is_in_words,
            summary: text::cut(&grant.summary, 600),
        });
        let about = if holder.email.is_empty() { &holder.display_name } else { &holder.email };
        Self {
            name: holder.name.clone(),
            link: if holder.uid.is_empty() { String::new() } else { url("/console/access", &[("user", &holder.name)]) },
            about: text::cut(about, 100),
            standing: holder.standing.clone(),
            last_login: holder
                .last_login_at
                .map(|at| words::when(Some(at.seconds), console.now_unix()))
                .unwrap_or_default(),
            keys: review::some_keys(holder),
            grants: grants.collect(),
            more: rows.len().saturating_sub(grants_max),
        }
    }
}

/// What stands in a table's column, as a line of its own.
fn last_use(cell: &str) -> String {
    match cell.strip_prefix("unused") {
        Some(since) => format!("Unused{since}"),
        None if cell.is_empty() => String::new(),
        None => format!("Last use: {cell}"),
    }
}

/// The API names an `allow` by its place in the manifest, which those who use the forms have never seen.
fn rules(names: &str) -> String {
    let in_words = |name| match str::strip_prefix(name, "the Service's spec.") {
        Some("allow") => "the Service's list of callers",
        Some(path) if path.ends_with("].allow") => "the list of callers of a part of the Service",
        _ => name,
    };
    let mut all: Vec<_> = names.split("; ").map(in_words).collect();
    all.dedup();
    all.join("; ")
}

pub(crate) async fn download(console: &Console) -> Outcome {
    let mut request = request(console)?;
    let mut file = Csv::Plain(review::CSV_HEADER.to_owned());
    let too_large = || {
        let message =
            "even compressed, the review is larger than 32 MiB: filter it, or run `octeliumctl auth review -o csv`";
        Failure::new(Code::FailedPrecondition, message)
    };

    loop {
        let ListAccessResponse { holders, next_page_token, .. } = console.call(LIST_ACCESS, request.clone()).await?;
        let writing = tokio::task::spawn_blocking(move || {
            holders.iter().flat_map(review::csv).try_fold(file, |file, line| file.with(&line, csv::BYTES_MAX))
        });
        file = writing.await.map_err(|_| Failure::new(Code::Unavailable, "the node stops"))?.ok_or_else(too_large)?;
        if next_page_token.is_empty() {
            return file.into_response().ok_or_else(too_large);
        }
        request.page_token = next_page_token;
    }
}
