//! The list of teams, and the page of one.

use askama::Template;
use futures_util::future::join_all;
use octelium_api::{
    Kind, Object,
    control::{
        ListRateLimitsRequest, RateLimit, RateLimitSelector, SetLockRequest, SummarizeUsageRequest, rate_limit::Unit,
    },
    core::{
        ListCredentialOptions, ListNamespaceOptions, ListServiceOptions, ListUserOptions, Namespace, NamespaceList,
        namespace::spec::{
            Team,
            team::{Members, SharedService},
        },
    },
    meta::ObjectReference,
    selector::{self, Selects},
};
use tonic::Code;

use super::{Link, List, first_items};
use crate::{
    console::{
        Console, Outcome,
        api::{self, Failure, Method},
        lists::{self, Pager, Search},
        models::budgets::{self, Budget, LIST_RATE_LIMITS},
        people::{Confirm, rows::Row},
        spending::{SUMMARIZE_USAGE, columns::USER, ranking::Ranking},
        text::{State, cut, state},
        url,
    },
    month::Month,
    words::{self, Dollars},
};

pub const LIST_NAMESPACE: Method<ListNamespaceOptions, NamespaceList> =
    Method::new("/octelium.api.main.core.v1.MainService/ListNamespace");
const BUDGETS_MAX: u32 = 1000;
/// The list of members has the others.
const JOINED_SHOWN: usize = 100;
const LOCKED: State = state("bad", "Locked");

#[derive(Template)]
#[template(path = "console/teams.html")]
struct Teams {
    search: Search,
    /// Empty if the visitor may not see spending.
    month: String,
    has_budgets: bool,
    rows: Vec<TeamRow>,
    pager: Pager,
}

struct TeamRow {
    name: Link,
    description: String,
    state: Option<State>,
    owners: String,
    spent: String,
    /// The fullest of those for the whole team.
    budget: Option<Budget>,
}

pub(crate) async fn list(console: &Console) -> Outcome {
    let request = |common, search| ListNamespaceOptions { common, search, is_team: true };
    let list = lists::read(console, LIST_NAMESPACE, lists::BY_NAME, request).await?;
    let (month, names) = (Month::at(console.now_unix()), list.items.iter().map(|one| name_of(one).to_owned()));
    let by = vec!["team".to_owned()];
    let usage = SummarizeUsageRequest { by, month: month.value(), first_names: names.collect(), ..Default::default() };
    let (usage, limits) = match list.items.is_empty() {
        true => (None, None),
        false => tokio::join!(console.read(SUMMARIZE_USAGE, usage), totals(console, &list.items)),
    };
    let spent = |name: &str| {
        let mut rows = usage.iter().flat_map(|usage| &usage.rows);
        rows.find(|row| row.names == [name]).map_or(0, |row| row.micro_dollars)
    };
    let budget = |name: &str| limits.iter().flatten().find(|one| is_total_of(one, name));
    let names = list.items.iter().map(name_of);
    let dollars = |budget: &RateLimit| if budget.unit() == Unit::MicroDollars { budget.limit } else { 0 };
    let money = Dollars::fitting(names.flat_map(|name| [spent(name), budget(name).map_or(0, dollars)]));
    let row = |namespace: &Namespace| {
        let (name, owners) = (name_of(namespace), settings(namespace).and_then(|team| team.owners.as_ref()));
        TeamRow {
            name: Link::named("/console/team", name),
            description: cut(namespace.metadata.as_ref().map_or("", |metadata| &metadata.description), 100),
            state: is_locked(namespace).then_some(LOCKED),
            owners: cut(&Vec::from_iter(members(owners).map(|member| member.text)).join(", "), 160),
            spent: money.text(spent(name)),
            budget: budget(name).map(|budget| Budget::among(budget, money)),
        }
    };
    let page = Teams {
        search: Search::of(console, "", "Search teams"),
        month: if usage.is_some() { month.short_name() } else { String::new() },
        has_budgets: limits.is_some(),
        rows: list.items.iter().map(row).collect(),
        pager: Pager::of(console, list.list_response_meta),
    };
    Ok(console.page_every(0, "Teams", &page))
}

/// Budgets among which is each team's fullest total; `None` if the visitor may see none.
async fn totals(console: &Console, teams: &[Namespace]) -> Option<Vec<RateLimit>> {
    let request = ListRateLimitsRequest { search: "team/".to_owned(), ..budgets::all(BUDGETS_MAX) };
    let list = console.read(LIST_RATE_LIMITS, request).await?;
    let mut all = list.rate_limits;
    // The accounts of a team's people match that search too, and may have taken the places.
    if list.total > all.len() as u64 {
        let mut asking = Vec::new();
        for team in teams.iter().map(name_of).filter(|team| !all.iter().any(|one| is_total_of(one, team))) {
            let selector = Some(RateLimitSelector { key: format!("total:{team}"), ..Default::default() });
            let request = ListRateLimitsRequest { selector, applies_to: format!("team/{team}"), ..budgets::all(1) };
            asking.push(console.read(LIST_RATE_LIMITS, request));
        }
        all.extend(join_all(asking).await.into_iter().flatten().flat_map(|list| list.rate_limits));
    }
    Some(all)
}

fn is_total_of(budget: &RateLimit, team: &str) -> bool {
    budget.subject.strip_prefix("team/") == Some(team) && budget.key.starts_with("total:")
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let (action, name) = (console.parameter("action"), console.parameter("name"));
    if action.is_empty() {
        return page(console).await;
    }
    let (verb, effect) = describe(&action)?;
    console.get(Kind::Namespace, &name).await?;
    let (csrf, back) = (&console.surroundings.csrf, url("/console/team", &[("name", &name)]));
    let page = Confirm { csrf, action: &action, verb, noun: "team", name: &name, effect, back };
    Ok(console.page_every(0, &format!("{verb} a team"), &page))
}

/// The verb of an action, and what it does.
fn describe(action: &str) -> Result<(&'static str, &'static str), Failure> {
    let locking = "Its Services, Users and keys are refused, its members lose its shares, and its owners their roles, \
                   until you unlock it. Its running batches are cancelled.";
    match action {
        "lock" => Ok(("Lock", locking)),
        "unlock" => {
            Ok(("Unlock", "Its Services, keys and roles work again, and so does its access to shared Services."))
        }
        _ => Err(Failure::new(Code::InvalidArgument, "there is no such action")),
    }
}

/// Does what was confirmed, and shows the team.
pub(crate) async fn act(console: &Console) -> Outcome {
    let (action, name) = (console.field("action"), console.field("name"));
    describe(&action)?;
    let r#ref = Some(ObjectReference { name: name.clone(), ..Default::default() });
    let request = SetLockRequest { kind: Kind::Namespace.name().to_owned(), r#ref, is_locked: action == "lock" };
    console.call(api::SET_LOCK, request).await?;
    console.note("good", &format!("the team `{name}` is {action}ed"));
    page(console).await
}

async fn page(console: &Console) -> Outcome {
    let (name, namespace, mut profile) = super::open(console, Kind::Namespace, "team").await?;
    profile.spenders = Box::pin(spenders(console, &name)).await;
    if let Some(Object::Namespace(namespace)) = namespace {
        profile.link(console, "Recent calls", "/console/traffic", &[("team", &name)]);
        profile.link(console, "Failed calls", "/console/traffic", &[("team", &name), ("outcome", "failed")]);
        let no_team = || Failure::new(Code::NotFound, format!("the Namespace `{name}` belongs to no team"));
        let team = settings(&namespace).ok_or_else(no_team)?;
        let description = namespace.metadata.as_ref().map_or("", |metadata| &metadata.description);
        profile.state = is_locked(&namespace).then_some(LOCKED);
        profile.fact("Description", [Link::plain(&cut(description, 2000))]);
        profile.fact("Owners", members(team.owners.as_ref()));
        profile.fact("Viewers", members(team.viewers.as_ref()));
        let joined = namespace.status.iter().flat_map(|status| &status.joined_users).take(JOINED_SHOWN);
        profile.fact("Members", members(team.members.as_ref()).chain(joined.map(|user| Link::plain(user))));
        profile.fact("May call", team.shared_services.iter().map(|share| Link::plain(&share_in_words(share))));
        profile.fact("May reach", team.upstreams.iter().map(|upstream| Link::plain(upstream)));

        let new = format!("any.{name}");
        let button = |kind, text, path| (("create", kind, new.as_str()), Link::new(text, path, &[("team", &name)]));
        let mut buttons = vec![
            button(Kind::Credential, "Create a key", "/console/new-key"),
            button(Kind::Budget, "Set a budget", "/console/budget"),
            button(Kind::Service, "Publish an API", "/console/publish"),
        ];
        // Whoever may write the team's Budgets is one of its owners, or an administrator.
        let for_owners =
            |text, path| (("create", Kind::Budget, new.as_str()), Link::new(text, path, &[("name", &name)]));
        if team.owners_manage_members {
            buttons.insert(0, for_owners("Invite or remove members", "/console/team-members"));
        }
        buttons.push(for_owners("Members' amounts", "/console/member-amounts"));
        if team.allow_people {
            buttons.insert(0, button(Kind::User, "Invite a person", "/console/invite"));
        }
        for (text, path) in
            [("Members and roles", "/console/team-roles"), ("What it may use", "/console/team-settings")]
        {
            buttons.push((("update", Kind::Namespace, name.as_str()), Link::new(text, path, &[("name", &name)])));
        }
        let edit = Link::new("Edit", "/console/teams/edit", &[("kind", "Namespace"), ("name", &name)]);
        buttons.insert(0, (("update", Kind::Namespace, name.as_str()), edit));
        if console.may(api::SET_LOCK).await {
            let (text, action) = if is_locked(&namespace) { ("Unlock", "unlock") } else { ("Lock", "lock") };
            let lock = Link::new(text, "/console/team", &[("name", &name), ("action", action)]);
            buttons.push((("update", Kind::Namespace, name.as_str()), lock));
        }
        let ((), lists) =
            tokio::join!(profile.offer(console, buttons), belongings(console, &name, is_locked(&namespace)));
        profile.lists = lists;
    }
    Ok(console.page_every(0, &name, &profile))
}

/// A member's own page is about all their work, so a name leads to what they did for the team.
async fn spenders(console: &Console, team: &str) -> Option<(Ranking, Link)> {
    let link = |user: &str| match console.surroundings.has("/console/traffic") {
        true => url("/console/traffic", &[("team", team), ("user", user)]),
        false => url("/console/spending", &[("team", team), ("user", user), ("by", "model")]),
    };
    // The page's history has just asked the nodes for their latest usage.
    let request = SummarizeUsageRequest {
        team: team.to_owned(),
        limit: super::ITEMS_MAX,
        skip_latest: true,
        ..Default::default()
    };
    let ranking = Ranking::read(console, USER, request, &link).await?;
    Some((ranking, Link::new("Everybody", "/console/spending", &[("team", team), ("by", "user")])))
}

/// Like `ai (only the models fast, smart)`.
fn share_in_words(share: &SharedService) -> String {
    let in_words = |(list, names): (selector::List, &[String])| {
        format!("{} {}", if names.len() == 1 { list.noun() } else { list.field() }, names.join(", "))
    };
    let service = words::service(&share.name);
    match Vec::from_iter(share.lists().map(in_words)).join("; ").as_str() {
        "" => service.to_owned(),
        lists => format!("{service} (only the {})", cut(lists, 1000)),
    }
}

fn name_of(namespace: &Namespace) -> &str {
    namespace.metadata.as_ref().map_or("", |metadata| &metadata.name)
}

fn is_locked(namespace: &Namespace) -> bool {
    namespace.status.as_ref().is_some_and(|status| status.is_locked)
}

fn settings(namespace: &Namespace) -> Option<&Team> {
    namespace.spec.as_ref()?.team.as_ref()
}

/// People outside the team have pages that its members can't open, so these are no links.
fn members(members: Option<&Members>) -> impl Iterator<Item = Link> {
    let groups = members.into_iter().flat_map(|all| &all.groups).map(|group| Link::plain(&format!("Group {group}")));
    groups.chain(members.into_iter().flat_map(|all| &all.users).map(|user| Link::plain(user)))
}

async fn belongings(console: &Console, name: &str, is_locked: bool) -> Vec<List> {
    let in_team = |row: Row| match is_locked && !row.is_locked {
        true => Row { state: state("bad", "Suspended"), ..row },
        false => row,
    };
    let (search, common, now) = (format!(".{name}"), || first_items(lists::BY_NAME), console.now_unix());
    let namespace_ref = Some(ObjectReference { name: name.to_owned(), ..Default::default() });
    let (members, users, keys, services) = tokio::join!(
        super::members::first(console, name),
        console.read(api::LIST_USER, ListUserOptions { common: common(), team: name.to_owned(), ..Default::default() }),
        console.read(
            api::LIST_CREDENTIAL,
            ListCredentialOptions { common: common(), team: name.to_owned(), ..Default::default() }
        ),
        console.read(api::LIST_SERVICE, ListServiceOptions { common: common(), namespace_ref, ..Default::default() }),
    );
    let users = users.map(|list| {
        let rows = list.items.into_iter().map(|user| in_team(Row::user(user, now)));
        List::of_rows(("People and programs", "users", &search), rows, list.list_response_meta)
    });
    let keys = keys.map(|list| {
        let rows = list.items.into_iter().map(|key| in_team(Row::key(key, console.logins.edition(), now)));
        List::of_rows(("Keys", "keys", &search), rows, list.list_response_meta)
    });
    let services = services.map(|list| {
        let more = Link::new(&super::all(list.list_response_meta), "/console/services", &[("q", &search)]);
        let metadata = list.items.iter().filter_map(|service| service.metadata.as_ref());
        let items = metadata.map(|one| (Link::named("/console/services", &one.name), cut(&one.description, 100), None));
        List { title: "Services", more: (!list.items.is_empty()).then_some(more), items: items.collect() }
    });
    [members, users, keys, services].into_iter().flatten().collect()
}
