//! Checks and opens the owned IDs and the encrypted content of a request.

use std::{convert::Infallible, ops::Range};

use octelium_api::text::prefix;
use octelium_llm::references::{self, Elsewhere, Kind, Layout, Reference};
use octelium_tokens::owned::CHARS_MIN;
use octelium_translate::conversation::Id;

use super::{Home, Opened, Owner, SHOWN_BYTES_MAX, conversation, gemini, is_owned, not_found, response::PREFIXES};
use crate::respond::{Code, Rejection};

/// Encrypted content is longer than any ID.
const CONTENT_BYTES_MIN: usize = 100;
pub(super) const REFERENCES_MAX: usize = 1 << 15;
/// What is longer isn't kept for the response, since only errors repeat it.
pub(super) const REPEATED_BYTES_MAX: usize = 256;

/// Those of one body.
#[derive(Default)]
pub(crate) struct References {
    all: Vec<Found>,
    /// What the provider gets, and what the caller has sent for it; sorted.
    pub(super) sent: Vec<(String, String)>,
    /// Whether the request builds on a response or an item without an owner.
    pub is_inherited: bool,
    has_conversation: bool,
}

struct Found {
    range: Range<usize>,
    elsewhere: Elsewhere,
    /// `None` for a raw ID that no provider may get.
    opened: Option<Opened>,
}

/// A body as one account gets it.
pub(crate) struct Opening {
    pub body: Vec<u8>,
    /// The kinds of items that were left out.
    pub dropped: Vec<String>,
}

impl References {
    /// Refuses a body with a reference that isn't the owner's.
    pub fn find(owner: &Owner, layout: Layout, body: &[u8], has_conversation: bool) -> Result<Self, Rejection> {
        let mut found = Self { has_conversation, ..Self::default() };
        let of_responses = owner.of_responses(layout);
        references::find_in(layout, body, &mut |reference| {
            found.add(if reference.kind == Kind::Previous { &of_responses } else { owner }, reference)
        })?;
        found.sent.sort_unstable();
        Ok(found)
    }

    fn add(
        &mut self,
        owner: &Owner,
        Reference { kind, text, range, elsewhere }: Reference<'_>,
    ) -> Result<(), Rejection> {
        if self.all.len().max(self.sent.len()) >= REFERENCES_MAX {
            return Err(Rejection::new(Code::LimitExceeded, format!("the request has more than {REFERENCES_MAX} IDs")));
        }
        // Translations have wrapped a signature or a summary in it.
        if kind == Kind::Content && text.starts_with("__") {
            return Ok(());
        }
        let mut opened = owner.open_of_user(&text);
        if opened.take_if(|opened| !owner.reaches(opened) && !is_of_transcript(kind, opened, &elsewhere)).is_some() {
            if elsewhere == Elsewhere::Fails {
                return Err(refusal(kind, &text));
            }
            // An agent has resumed an earlier task's transcript, which goes on as it would at another account.
            self.all.push(Found { range, elsewhere, opened });
            return Ok(());
        }
        if kind == Kind::Conversation && self.has_conversation && !opened.as_ref().is_some_and(conversation::is_created)
        {
            return Err(if is_owned(&text) { not_found(&text) } else { conversation::not_created() });
        }
        // A conversation's items are sealed when they are read back, which would make a raw ID the caller's own.
        let refuses_raw = owner.refuses_raw_ids || self.has_conversation && kind != Kind::External;
        if opened.is_none() {
            // Clients make up IDs for their own items, which may begin like ours.
            let is_label = matches!(elsewhere, Elsewhere::LosesId(_)) && (!is_owned(&text) || text.len() < CHARS_MIN);
            let is_translated =
                !matches!(elsewhere, Elsewhere::Fails | Elsewhere::Passes) && Id::parse(text.as_bytes()).is_some();
            if (is_owned(&text) || refuses_raw || gemini::split(&text).is_some()) && !is_label && !is_translated {
                return Err(refusal(kind, &text));
            }
        }
        if matches!(kind, Kind::Previous | Kind::Conversation | Kind::Item) {
            self.is_inherited |= match &opened {
                Some(opened) => opened.is_inherited,
                None => kind == Kind::Previous || elsewhere == Elsewhere::Fails,
            };
        }
        let raw = opened.as_ref().map_or(&*text, |opened| &opened.raw);
        if raw.len() <= REPEATED_BYTES_MAX {
            self.sent.push((raw.to_owned(), text.to_string()));
        }
        // Gemini's errors repeat only the last segment of a name.
        if let Some(((_, raw), (_, sent))) =
            raw.rsplit_once('/').zip(text.rsplit_once('/')).filter(|_| opened.is_some())
        {
            self.sent.push((raw.to_owned(), sent.to_owned()));
        }
        if opened.is_some() || refuses_raw {
            self.all.push(Found { range, elsewhere, opened });
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// About how much memory it takes.
    pub(super) fn bytes(&self) -> usize {
        let sent = self.sent.iter().map(|(raw, text)| raw.len() + text.len() + 2 * size_of::<String>());
        self.all.iter().map(|found| found.range.len() + size_of::<Found>()).chain(sent).sum()
    }

    /// The homes, the latest first.
    pub(super) fn homes(&self) -> impl Iterator<Item = (Home, &Elsewhere)> {
        self.all.iter().rev().filter_map(|found| Some((found.opened.as_ref()?.home, &found.elsewhere)))
    }

    /// A home without which the request can't be served.
    pub fn required(&self) -> Option<Home> {
        self.homes().find(|(_, elsewhere)| **elsewhere == Elsewhere::Fails).map(|(home, _)| home)
    }

    /// The same body for the account that `is_here` describes; `None` if it stays as it is.
    pub fn opened(
        &self,
        body: &[u8],
        is_here: &dyn Fn(Home) -> bool,
        is_translated: bool,
    ) -> Result<Option<Opening>, Rejection> {
        let (mut changes, mut dropped) = (Vec::new(), Vec::new());
        for Found { range, elsewhere, opened } in &self.all {
            let is_at_home = opened.as_ref().is_some_and(|opened| is_here(opened.home));
            let (lost, name) = match elsewhere {
                Elsewhere::Fails if !is_at_home => return Err(unreachable()),
                Elsewhere::LosesCompaction(item) if is_translated && opened.is_some() => (item, Some("compaction")),
                // A translation passes on neither, and may have a use for the item's text.
                Elsewhere::LosesId(_) | Elsewhere::LosesItem(_) | Elsewhere::LosesCompaction(_) if is_translated => {
                    continue;
                }
                Elsewhere::LosesId(member) if !is_at_home => (member, None),
                Elsewhere::LosesItem(item) if !is_at_home => (item, Some("thinking")),
                Elsewhere::LosesCompaction(item) if !is_at_home => (item, Some("compaction")),
                _ => {
                    changes.extend(opened.as_ref().map(|opened| (range.clone(), Some(&*opened.raw))));
                    continue;
                }
            };
            changes.push((lost.clone(), None));
            let name = name.filter(|name| !dropped.iter().any(|known: &String| known == name));
            dropped.extend(name.map(str::to_owned));
        }
        Ok((!changes.is_empty()).then(|| Opening { body: references::splice(body, changes), dropped }))
    }
}

impl Owner {
    /// Seals a request that is read back from its provider. Its caller wrote it, so only the places that [`References::find`] has
    /// checked are sealed, and no ID in it lets the caller read a response.
    pub fn seal_request(&self, home: Home, body: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::new();
        let Ok(()) = references::find(body, &mut |Reference { kind, text, range, .. }| {
            if kind != Kind::External && !text.starts_with("__") {
                let is_inherited = kind == Kind::Previous || super::leads_to_route(&text);
                sealed.push((range, self.keys.seal(&self.binding, &self.stamp, home, &text, is_inherited)));
            }
            Ok::<_, Infallible>(())
        });
        references::splice(body, sealed.iter().map(|(range, text)| (range.clone(), Some(text.as_str()))).collect())
    }
}

/// Whether the caller holds the content itself. An ID mustn't pass for content, or its echo would be sealed for this caller.
fn is_of_transcript(kind: Kind, Opened { raw, .. }: &Opened, elsewhere: &Elsewhere) -> bool {
    match (kind, elsewhere) {
        (_, Elsewhere::Fails) => false,
        (Kind::Content, _) => raw.len() >= CONTENT_BYTES_MIN && !PREFIXES.iter().any(|prefix| raw.starts_with(prefix)),
        (Kind::Item, Elsewhere::LosesCompaction(_)) => raw.starts_with("cmp_"),
        _ => false,
    }
}

fn refusal(kind: Kind, text: &str) -> Rejection {
    match kind {
        // Anthropic answers 404.
        Kind::Previous if !text.starts_with("msg_") => Rejection::new(
            Code::PreviousResponseNotFound,
            format!("Previous response with id '{}' not found.", prefix(text, SHOWN_BYTES_MAX)),
        ),
        _ => not_found(text),
    }
}

pub(super) fn unreachable() -> Rejection {
    let cause = "the request refers to something at a provider's account that doesn't serve this model; use the earlier model, \
                 or send the content instead of its ID";
    Rejection::new(Code::PromptInvalid, cause)
}
