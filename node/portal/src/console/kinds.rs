//! Reads resources of any kind, and asks who may write them.

use std::sync::LazyLock;

use octelium_api::{
    Kind, Object,
    control::{ListPermissionsRequest, list_permissions_request::Question, permission::Answer},
    meta::{CommonListOptions, GetOptions, ListResponseMeta},
    team::{self, Team},
};
use prost::Message;
use tonic::Code;

use super::{
    Console,
    api::{self, Failure, Method, Need},
    lists,
};

/// The Namespaces among which a visitor's teams are looked for.
const NAMESPACES_MAX: u32 = 900;
/// A search decodes each User or key. Among more than these, it asks the index of names instead.
const SEARCHED_MAX: u32 = 2_000;

/// What the options of all lists have in common.
#[derive(Clone, PartialEq, Message)]
struct ListOptions {
    #[prost(message, optional, tag = "1")]
    common: Option<CommonListOptions>,
    #[prost(string, tag = "10000")]
    search: String,
    /// Only for Namespaces.
    #[prost(bool, tag = "10001")]
    is_team: bool,
    /// Only for Users and Credentials.
    #[prost(string, tag = "10002")]
    name_prefix: String,
}

/// A list of any kind.
#[derive(Clone, PartialEq, Message)]
struct List {
    #[prost(bytes = "vec", repeated, tag = "3")]
    items: Vec<Vec<u8>>,
    #[prost(message, optional, tag = "4")]
    meta: Option<ListResponseMeta>,
}

impl List {
    fn objects(&self, kind: Kind) -> Vec<Object> {
        self.items.iter().filter_map(|item| kind.decode(item).ok()).collect()
    }

    fn total(&self) -> u32 {
        self.meta.as_ref().map_or(0, |meta| meta.total_count)
    }
}

/// What a search has found among the resources of one kind that the visitor may list.
pub struct Matches {
    pub first: Vec<Object>,
    pub total: u32,
    /// Whether they were so many that only the beginnings of their names were searched.
    pub is_by_prefix: bool,
}

/// The paths of the methods that get and list a kind. The only ClusterConfig has no list.
pub fn methods(kind: Kind) -> (&'static str, &'static str) {
    static PATHS: LazyLock<Vec<(Kind, [String; 2])>> = LazyLock::new(|| {
        let paths = |kind| ["Get", "List"].map(|verb| format!("/octelium.api.main.core.v1.MainService/{verb}{kind}"));
        Kind::ALL.iter().map(|kind| (*kind, paths(*kind))).collect()
    });
    let (_, [get, list]) = PATHS.iter().find(|(of, _)| *of == kind).expect("`Kind::ALL` has every kind");
    (get.as_str(), if kind == Kind::ClusterConfig { get.as_str() } else { list.as_str() })
}

/// Where a visitor may create resources of a kind.
#[derive(Default)]
pub struct Places {
    /// With a name that is no team's.
    pub outside_teams: bool,
    /// With the name `NAME.TEAM`.
    pub teams: Vec<String>,
}

impl Console {
    pub(super) async fn get(&self, kind: Kind, name: &str) -> Result<Object, Failure> {
        self.fetch(kind, name, Need::Answer).await
    }

    /// `None` if there is none, or the visitor can't read it.
    pub(super) async fn find(&self, kind: Kind, name: &str) -> Option<Object> {
        self.fetch(kind, name, Need::AnswerIfAllowed).await.ok()
    }

    pub(super) async fn fetch(&self, kind: Kind, name: &str, need: Need) -> Result<Object, Failure> {
        let name = if kind == Kind::ClusterConfig { String::new() } else { name.to_owned() };
        let request = GetOptions { name, ..Default::default() }.encode_to_vec();
        let answer = self.api.send(self.caller, methods(kind).0, request, need).await?;
        kind.decode(&answer).map_err(|error| Failure::new(Code::Internal, error))
    }

    /// The page that the parameters `page` and `q` ask for.
    pub(super) async fn list(&self, kind: Kind) -> Result<(Vec<Object>, Option<ListResponseMeta>), Failure> {
        let method = Method::<ListOptions, List>::new(methods(kind).1);
        let list = lists::read(self, method, lists::BY_NAME, |common, search| ListOptions {
            common,
            search,
            ..Default::default()
        })
        .await?;
        Ok((list.objects(kind), list.meta))
    }

    /// The first resources by name; none if the visitor may not list them.
    pub(super) async fn first(&self, kind: Kind, count: u32) -> Vec<Object> {
        self.matching(kind, "", count).await
    }

    /// The same among those with this text in their name. Users and keys are too many to search, so theirs must begin with it.
    pub(super) async fn matching(&self, kind: Kind, text: &str, count: u32) -> Vec<Object> {
        let options = match kind {
            Kind::User | Kind::Credential => ListOptions { name_prefix: text.to_owned(), ..Default::default() },
            _ => ListOptions { search: text.to_owned(), ..Default::default() },
        };
        self.first_of(kind, options, count).await
    }

    pub(super) async fn teams_matching(&self, text: &str, count: u32) -> Vec<Object> {
        let options = ListOptions { search: text.to_owned(), is_team: true, ..Default::default() };
        self.first_of(Kind::Namespace, options, count).await
    }

    /// The first resources with this text in their name, or in what else their list searches.
    pub(super) async fn search(&self, kind: Kind, text: &str, count: u32) -> Matches {
        let is_long = matches!(kind, Kind::User | Kind::Credential)
            && self.page_of(kind, ListOptions::default(), 1).await.total() > SEARCHED_MAX;
        let options = match is_long {
            true => ListOptions { name_prefix: text.to_owned(), ..Default::default() },
            false => ListOptions { search: text.to_owned(), ..Default::default() },
        };
        let list = self.page_of(kind, options, count).await;
        Matches { first: list.objects(kind), total: list.total(), is_by_prefix: is_long }
    }

    async fn first_of(&self, kind: Kind, options: ListOptions, count: u32) -> Vec<Object> {
        self.page_of(kind, options, count).await.objects(kind)
    }

    async fn page_of(&self, kind: Kind, options: ListOptions, count: u32) -> List {
        let common =
            Some(CommonListOptions { items_per_page: count, order_by: Some(lists::BY_NAME), ..Default::default() });
        let method = Method::<ListOptions, List>::new(methods(kind).1);
        self.read(method, ListOptions { common, ..options }).await.unwrap_or_default()
    }

    /// For each verb, kind and name, whether the visitor may do that here, at least with some content. An empty name stands for any.
    pub(super) async fn permissions(&self, questions: &[(&str, Kind, &str)]) -> Vec<bool> {
        let question = |(verb, kind, name): &(&str, Kind, &str)| Question {
            verb: (*verb).to_owned(),
            kind: kind.name().to_owned(),
            name: (*name).to_owned(),
        };
        let request =
            ListPermissionsRequest { questions: questions.iter().map(question).collect(), ..Default::default() };
        let only_reads = questions.iter().all(|(verb, ..)| *verb == "list");
        let answers = match !questions.is_empty() && (only_reads || self.may(api::APPLY).await) {
            true => self.read(api::LIST_PERMISSIONS, request).await.unwrap_or_default().permissions,
            false => Vec::new(),
        };
        (0..questions.len()).map(|index| answers.get(index).is_some_and(|it| it.answer() != Answer::No)).collect()
    }

    /// The same for one question.
    pub(super) async fn may_write(&self, verb: &str, kind: Kind, name: &str) -> bool {
        self.permissions(&[(verb, kind, name)]).await == [true]
    }

    /// Refuses a form that the visitor couldn't send.
    pub(super) async fn require_write(&self, verb: &str, kind: Kind, name: &str) -> Result<(), Failure> {
        let what = if name.is_empty() { format!("{kind}s") } else { format!("the {kind} `{name}`") };
        let refusal = Failure::new(Code::PermissionDenied, format!("you may not {verb} {what}"));
        self.may_write(verb, kind, name).await.then_some(()).ok_or(refusal)
    }

    /// A resource that the visitor may change.
    pub(super) async fn get_to_update(&self, kind: Kind, name: &str) -> Result<Object, Failure> {
        let stored = self.get(kind, name).await?;
        self.require_write("update", kind, stored.name()).await?;
        Ok(stored)
    }

    pub(super) async fn places(&self, kind: Kind) -> Places {
        let namespaces = match team::KINDS.contains(&kind) {
            true => self.first(Kind::Namespace, NAMESPACES_MAX).await,
            false => Vec::new(),
        };
        let teams: Vec<_> = namespaces.iter().filter_map(Team::of).map(|team| team.name.to_owned()).collect();
        let mut names = vec!["any".to_owned()];
        names.extend(teams.iter().map(|team| format!("any.{team}")));
        let questions: Vec<_> = names.iter().map(|name| ("create", kind, name.as_str())).collect();
        let mut answers = self.permissions(&questions).await.into_iter();
        Places {
            outside_teams: answers.next().unwrap_or_default(),
            teams: teams.into_iter().zip(answers).filter_map(|(team, may)| may.then_some(team)).collect(),
        }
    }
}
