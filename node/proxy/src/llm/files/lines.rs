//! Checks the requests of a batch in their order, and sums them up.

use std::{collections::VecDeque, rc::Rc, sync::Arc};

use bytes::Bytes;
use futures_util::future::join_all;
use octelium_actors::{access, router::models::Target};
use octelium_llm::batch::Splitter;
use octelium_policy::{Context, Value};

use super::{
    Files,
    input::{GROUP_LINES_MAX, Input, LineReader},
    invalid,
    line::{Checked, Checker},
    notes::Notes,
    provider::Sender,
    rate_limits::Tally,
};
use crate::{
    Now,
    llm::{ModelContext, failed::Failed, settlement::Estimate, stored},
    respond::{Code, Rejection},
};

/// Anthropic's limit. OpenAI's is half of it.
const REQUESTS_MAX: usize = 100_000;
const MODELS_MAX: usize = 32;
/// What a line may have beside its body.
const ENVELOPE_BYTES_MAX: usize = 4096;

pub(super) struct Lines<'a> {
    files: &'a Files,
    reader: LineReader,
    uploaded: Option<&'a Notes>,
    passed: VecDeque<[Bytes; 3]>,
    count: usize,
    /// The first request's keys in its budgets.
    budget_keys: Vec<Rc<str>>,
    home: Option<Arc<Target>>,
    pub notes: Notes,
    pub estimate: Estimate,
    pub tally: Tally,
}

impl<'a> Lines<'a> {
    /// `uploaded` is set for a file that is read back from its provider.
    pub fn new(files: &'a Files, uploaded: Option<(&'a Notes, &Arc<Target>)>) -> Self {
        let bytes_max = files.route.llm.as_ref().map_or(0, |service| service.limits.max_request_bytes as usize);
        let splitter = if files.is_anthropic() { Splitter::requests } else { Splitter::lines };
        Self {
            files,
            reader: LineReader::new(splitter(bytes_max + ENVELOPE_BYTES_MAX), &files.reserver),
            uploaded: uploaded.map(|(notes, _)| notes),
            passed: VecDeque::new(),
            count: 0,
            budget_keys: Vec::new(),
            home: uploaded.map(|(_, home)| home.clone()),
            notes: Notes {
                revision: files.route.revision,
                has_only_owned_ids: stored::refuses_raw_ids(&files.route),
                // The provider's copy doesn't show which IDs had an owner.
                is_inherited: uploaded.is_some_and(|(notes, _)| notes.is_inherited),
                ..Notes::default()
            },
            estimate: Estimate::default(),
            tally: Tally::default(),
        }
    }

    /// Checks the first request, which decides where all go.
    pub async fn begin(&mut self, input: &mut Input) -> Result<Arc<Target>, Rejection> {
        self.check(input, 1).await?;
        self.home.clone().filter(|_| self.count > 0).ok_or_else(|| invalid("the batch has no requests"))
    }

    /// Checks the rest, and writes all to `sender`.
    pub async fn finish(&mut self, input: &mut Input, mut sender: Option<&mut Sender<'_>>) -> Result<(), Failed> {
        let (mut before, is_jsonl) = ("", !self.files.is_anthropic());
        while let Some(pieces) = self.passed.pop_front() {
            if let Some(sender) = &mut sender {
                sender.write(std::mem::replace(&mut before, if is_jsonl { "\n" } else { "," }).as_bytes()).await?;
                for piece in &pieces {
                    sender.write(&on_one_line(piece)).await?;
                }
            }
            drop(pieces);
            if self.passed.is_empty() {
                self.check(input, GROUP_LINES_MAX).await?;
            }
        }
        Ok(self.check_newest_policies()?)
    }

    async fn check(&mut self, input: &mut Input, lines_max: usize) -> Result<(), Rejection> {
        let group = self.reader.group(input, lines_max).await;
        let group = group.map_err(|rejection| self.at(self.reader.number(), rejection))?;
        let checker = Checker { files: self.files, home: self.home.as_ref(), uploaded: self.uploaded };
        let results = join_all(group.iter().map(|(_, line)| Box::pin(checker.check(line.clone())))).await;
        for ((number, _), result) in group.iter().zip(results) {
            result.and_then(|checked| self.add(checked)).map_err(|rejection| self.at(*number, rejection))?;
        }
        Ok(())
    }

    /// Names the request that is refused.
    fn at(&self, number: u64, rejection: Rejection) -> Rejection {
        let place = format!("{} {number}: ", if self.files.is_anthropic() { "request" } else { "line" });
        Rejection::new(
            rejection.code,
            self.files.call.place.get_or_init(|| place.into()).to_string() + &rejection.cause,
        )
    }

    fn add(&mut self, checked: Checked) -> Result<(), Rejection> {
        let Checked { pieces, custom_id, exchange, call, recognized, models, plan, guards } = checked;
        let (notes, candidate, path) = (&mut self.notes, &plan.candidates[0], exchange.request.escaped_path());
        let (asked, keys) = (&*plan.prompt.model, plan.limits.iter().map(|(_, key)| key));
        if self.count == 0 {
            (notes.path, notes.end_user) = (path.to_owned(), call.end_user().to_owned());
            (notes.passed_guards, self.budget_keys) = (guards.clone(), keys.clone().cloned().collect());
            self.home = Some(candidate.target.clone());
        }
        self.count += 1;
        if !notes.models.contains_key(asked) {
            notes.models.insert(asked.to_owned(), candidate.model.to_string());
        }
        if self.count > REQUESTS_MAX || notes.models.len() > MODELS_MAX {
            let cause = format!("a batch may have {REQUESTS_MAX} requests to {MODELS_MAX} models");
            return Err(Rejection::new(Code::LimitExceeded, cause));
        }
        // The provider's copy and the notes must tell what each line has asked for.
        let differing = match () {
            () if self.files.is_anthropic() => None,
            () if notes.path != path => Some("`url`"),
            () if notes.models.iter().any(|(name, sent)| (name == asked) != (**sent == *candidate.model)) => {
                Some("name for a model")
            }
            () if notes.end_user != call.end_user() && keys.ne(&self.budget_keys) => Some("end user"),
            () => None,
        };
        if let Some(what) = differing {
            return Err(invalid(format!("all lines of a file must have the same {what}")));
        }
        notes.has_ids |= plan.accounts.as_ref().is_some_and(|accounts| !accounts.references.is_empty());
        notes.is_inherited |= plan.accounts.as_ref().is_some_and(|accounts| accounts.references.is_inherited);
        notes.passed_guards.retain(|label| guards.contains(label));
        for label in guards {
            if !notes.guards.contains(&label) {
                notes.guards.push(label);
            }
        }
        let Files { proxy, route, routes, .. } = self.files;
        let cx = ModelContext { proxy, route, routes, call: &call, models: &models, recognized: &recognized };
        self.estimate.add(cx, &exchange, &plan, &custom_id)?;
        self.tally.add(route, exchange.outcome.config.as_ref(), &exchange)?;
        self.passed.push_back(pieces);
        Ok(())
    }

    /// A caller can make an upload last, and lose a model meanwhile. Revocation doesn't notice, as the upload itself names none.
    fn check_newest_policies(&self) -> Result<(), Rejection> {
        let Files { proxy, exchange, .. } = self.files;
        let routes = proxy.routes();
        let route = routes.route(exchange.request.service_host()).unwrap_or(&self.files.route);
        let session = exchange.session().map(|own| proxy.views.sessions.get(own.uid).unwrap_or(own.clone()));
        let context = octelium_actors::context_of(route, session.as_deref(), None, Now::read().unix_nanos);
        let is_denied = |model: &&String| {
            !access::could_allow(route, session.as_deref(), &Context { model: Some(&Value::string(model)), ..context })
        };
        match self.notes.models.keys().find(is_denied) {
            Some(model) => Err(Rejection::new(Code::AccessWithdrawn, format!("policies no longer allow `{model}`"))),
            None => Ok(()),
        }
    }
}

/// JSON may have line ends between its tokens. A provider that splits there could find a request that was never checked.
fn on_one_line(json: &Bytes) -> Bytes {
    match memchr::memchr2(b'\r', b'\n', json) {
        Some(_) => json.iter().copied().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect(),
        None => json.clone(),
    }
}
