//! The marks that a case's caller has, and those that its request sets. Nothing here stores one.

use std::sync::Arc;

use octelium_actors::marks::set_by;
use octelium_api::{
    control::explanation::Verdict, core::session::status::MarkSource, marks::describe, name::API_SERVICE,
};
use octelium_http::Rejection;

use super::{Case, Recorded, explanation::items, recorded::text, rights::Censor};

impl Recorded {
    /// The caller's marks at that time, if the decision depended on them.
    pub(super) fn earlier_marks(&self) -> Option<Vec<MarkSource>> {
        let sources = self.at("/earlierMarks").as_array()?.iter().map(|item| {
            let [mark, service, call, decision_id] =
                ["name", "service", "call", "setBy"].map(|member| text(&item[member]).to_owned());
            MarkSource { mark, service, call, decision_id, set_at: None }
        });
        Some(sources.collect())
    }
}

impl Case {
    /// Lets rules see these marks in place of the caller's own.
    pub fn assume_marks(&mut self, names: &[String]) {
        self.marks =
            Some(names.iter().map(|name| MarkSource { mark: name.clone(), ..MarkSource::default() }).collect());
        if let Some(next) = &mut self.next {
            next.assume_marks(names);
        }
    }

    /// The marks that it would set if it were served, at each Service that it gets to.
    pub fn sets_marks(&self) -> Vec<Arc<str>> {
        [self].into_iter().chain(self.next.as_deref()).flat_map(Self::sets_marks_here).collect()
    }

    fn sets_marks_here(&self) -> Vec<Arc<str>> {
        let marks = self.with_context(|route, _, context| {
            let is_asked = route.asks_rules(self.session.as_deref()) && route.reference.name != API_SERVICE;
            (is_asked && self.seen.answer.is_none()).then(|| set_by(route, self.session.as_deref(), context))
        });
        marks.flatten().unwrap_or_default()
    }

    /// The assumed or recorded marks, or else the caller's own.
    pub(super) fn callers_marks(&self) -> &[MarkSource] {
        self.marks.as_deref().or(self.session.as_ref().map(|session| session.marks())).unwrap_or_default()
    }

    /// The refusal of a call for a model whose every target is closed to its caller. A plugin could choose another model.
    pub(super) fn closed(&self, model: &str) -> Option<Rejection> {
        let models = self.seen.config.as_ref()?.models.as_ref().filter(|it| it.amendments.models.is_empty())?;
        let targets = models.find(model).filter(|_| !model.is_empty())?.targets.iter();
        let refusals = targets.map(|target| target.config.check_marks(self.callers_marks()).err());
        refusals.collect::<Option<Vec<_>>>()?.into_iter().next()
    }

    /// Sentences about marks. `verdict` is that of the present rules.
    pub(super) fn notes_on_marks(&self, verdict: Verdict, censor: &mut Censor<'_>) -> Vec<String> {
        let own = self.session.as_ref().filter(|_| self.record.is_none()).map(|session| session.marks());
        let known = self.marks.as_deref().or_else(|| own.filter(|own| !own.is_empty() && censor.shows("Session")));
        let verb = if self.record.is_some() { "had" } else { "has" };
        let mut notes: Vec<_> =
            known.into_iter().flatten().map(|it| format!("The caller {verb} the mark {}.", describe(it))).collect();
        if let Some(record) = &self.record {
            notes.extend(items(record.at("/marks")).map(|it| format!("It has set the mark `{}`.", text(&it["name"]))));
        } else if matches!(verdict, Verdict::Allowed | Verdict::NeedsApproval) {
            let new = self.sets_marks_here();
            notes.extend(new.iter().map(|mark| format!("It would set the mark `{mark}`.")));
            if !new.is_empty() && (self.session.is_none() || self.claims.is_some()) {
                notes.push("A caller that can't carry a mark is refused with `MARK_REFUSED`.".to_owned());
            }
        }
        notes
    }
}
