//! The caller's own view of Budgets, models and Services, for `get` and `describe`. It needs no right to the resources.
//!
//! `--mine` asks for it. Without the flag, it is the answer for a caller who may not read the resources, and follows the table of one
//! who may read only some.

mod balances;
mod models;
mod services;

use octelium_api::{
    Kind,
    control::{
        ListPermissionsRequest, ListPermissionsResponse, list_permissions_request::Question,
        list_permissions_response::OwnView, permission::Answer,
    },
    meta::CommonListOptions,
};
use tonic::{Code, Response};

use crate::{
    UsageError,
    exit::{self, Exit},
    listing::{Listing, Out, Verb, View},
    output, pages,
    session::Cluster,
    targets::{Targets, Words},
};

/// What has an own view.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Noun {
    Budgets,
    Models,
    Services,
}

/// A command that an own view could answer.
pub struct Query<'a> {
    pub noun: Noun,
    /// Only those with these names.
    pub names: Vec<String>,
    /// The Namespace of Services, or the Service of models.
    pub parent: Option<&'a str>,
    /// The order and the size of pages, for Services.
    pub options: CommonListOptions,
    pub verb: Verb,
    pub view: &'a View,
}

/// What an own view prints.
struct Output {
    listing: Listing<'static>,
    /// Sentences for a person, about the rows.
    notes: Vec<String>,
}

/// Which of the two answers a caller gets without `--mine`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Choice {
    Resources,
    Own,
    /// The resources that it may read, and then its own view.
    Both,
    /// Its own view, if it can't read what it has named.
    ResourcesOrOwn,
}

/// The error for `--mine` with anything that has no own view.
pub fn misuse() -> anyhow::Error {
    UsageError("--mine takes one of budgets, keys, models and services, as in `get services --mine`".into()).into()
}

impl<'a> Query<'a> {
    /// `None` unless the targets are only Budgets, or only Services.
    pub fn of(words: &'a Words, targets: &Targets, verb: Verb, view: &'a View) -> Option<Self> {
        let noun = match targets.kinds().as_slice() {
            [Kind::Budget] => Noun::Budgets,
            [Kind::Service] => Noun::Services,
            _ => return None,
        };
        let names = match targets {
            Targets::Kinds(_) => Vec::new(),
            Targets::Named(ids) => ids.iter().map(|(_, name)| name.clone()).collect(),
        };
        let parent = words.namespace.name.as_deref().filter(|_| names.is_empty());
        Some(Self { noun, names, parent, options: CommonListOptions::default(), verb, view })
    }

    /// Prints what suits the caller. `resources` prints those, and `is_mine` is the flag.
    ///
    /// # Errors
    /// If something that is named doesn't exist, or the server refuses.
    pub async fn answer(
        &self,
        cluster: &mut Cluster,
        is_mine: bool,
        resources: impl AsyncFnOnce(&mut Cluster) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let choice = if is_mine { Choice::Own } else { Box::pin(self.choose(cluster)).await? };
        if choice == Choice::Own {
            return self.print(Box::pin(self.fetch(cluster)).await?, "");
        }

        match (choice, Box::pin(resources(cluster)).await) {
            (Choice::ResourcesOrOwn, Err(error)) if matches!(exit::of(&error), Exit::Denied | Exit::NotFound) => {
                self.print(Box::pin(self.fetch(cluster)).await.map_err(|_| error)?, "")
            }
            (Choice::Both, Ok(())) => match Box::pin(self.fetch(cluster)).await {
                Ok(own) if own.listing.rows.is_empty() => Ok(()),
                Ok(own) => self.print(own, "\nYours:\n"),
                Err(error) => {
                    output::warning(&format!("your own are left out: {error:#}"));
                    Ok(())
                }
            },
            (_, printed) => printed,
        }
    }

    /// It asks instead of trying, since each denial is a record for administrators and the caller to wonder about.
    async fn choose(&self, cluster: &mut Cluster) -> anyhow::Result<Choice> {
        let kind = if self.noun == Noun::Budgets { Kind::Budget } else { Kind::Service };
        let rights = permissions(cluster, kind).await?;
        let has_own_view = match rights.own_view() {
            OwnView::User => true,
            OwnView::Key => self.noun == Noun::Budgets,
            OwnView::None => false,
        };
        let ([list, get], true) = (rights.permissions.as_slice(), has_own_view) else { return Ok(Choice::Resources) };

        let names_any = !self.names.is_empty() || self.noun == Noun::Models && self.parent.is_some();
        Ok(match (list.answer(), get.answer()) {
            (Answer::Yes, _) => Choice::Resources,
            (Answer::No, Answer::No) => Choice::Own,
            // Of several resources, some may have been printed before one is refused.
            _ if self.names.len() > 1 && self.noun != Noun::Models => Choice::Resources,
            _ if names_any => Choice::ResourcesOrOwn,
            (Answer::No, _) => Choice::Own,
            _ if !self.view.is_for_person() => Choice::Resources,
            _ => {
                let first = CommonListOptions { items_per_page: 1, ..CommonListOptions::default() };
                let is_empty = pages::fetch(cluster, kind, first, None).await?.items.is_empty();
                if is_empty { Choice::Own } else { Choice::Both }
            }
        })
    }

    async fn fetch(&self, cluster: &mut Cluster) -> anyhow::Result<Output> {
        match self.noun {
            Noun::Budgets => balances::fetch(cluster, self).await,
            Noun::Models => models::fetch(cluster, self).await,
            Noun::Services => services::fetch(cluster, self).await,
        }
    }

    fn print(&self, Output { listing, notes }: Output, heading: &str) -> anyhow::Result<()> {
        output::result(&[heading, &self.view.text(self.verb, listing)?].concat())?;
        if self.view.is_for_person() {
            notes.iter().for_each(|note| output::note(note));
        }
        Ok(())
    }

    /// Whether the rows have their additional columns.
    fn is_detailed(&self) -> bool {
        self.verb == Verb::Describe || matches!(self.view.out, Some(Out::Wide))
    }
}

/// Whether the caller may list and get resources of this kind. It is empty if the server doesn't say, so that the command then
/// works or fails by itself.
pub(super) async fn permissions(cluster: &mut Cluster, kind: Kind) -> anyhow::Result<ListPermissionsResponse> {
    let question = |verb: &str| Question { verb: verb.to_owned(), kind: kind.name().to_owned(), name: String::new() };
    let questions = vec![question("list"), question("get")];
    let request = ListPermissionsRequest { questions, skip_latest: true, ..Default::default() };
    let asking = cluster.control(async |control| match control.list_permissions(request.clone()).await {
        Err(status) if status.code() != Code::Unauthenticated => Ok(Response::new(ListPermissionsResponse::default())),
        answer => answer,
    });
    asking.await
}

/// A Service's name without the default Namespace.
fn short(service: &str) -> &str {
    service.strip_suffix(".default").unwrap_or(service)
}
