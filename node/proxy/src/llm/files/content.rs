//! Passes on a file's content or a batch's results. Results get owned IDs and pass guards, line by line.

use std::{rc::Rc, sync::Arc};

use bytes::Bytes;
use futures_util::{TryStreamExt, future::try_join_all, stream};
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{router::guards::Guard, stored::RecordKind};
use octelium_http::{Body, BodyError, Response};
use octelium_llm::{
    Recognized,
    batch::{self, Splitter},
    json::{self, Json},
};
use octelium_policy::{Budget, Value};
use serde_json::json;

use super::{
    Files,
    input::{GROUP_LINES_MAX, Input, LineReader},
    notes::{Notes, label},
    object::Object,
    provider::{body_of, malformed},
};
use crate::{
    exchange::Exchange,
    guard::Guards,
    inbound::body,
    llm::{
        failed::Failed,
        guards,
        stored::{self, Home, Owner},
    },
    respond::{Code, Rejection},
};

const LINE_BYTES_MAX: usize = 64 << 20;

/// How the lines of one download change.
struct Download {
    files: Rc<Files>,
    owner: Owner,
    home: Home,
    notes: Notes,
    has_results: bool,
    /// With the route that the results answer.
    guards: Option<(Rc<Guards>, Recognized)>,
}

impl Files {
    pub(super) async fn content(self: &Rc<Self>, object: &Object) -> Result<Response, Failed> {
        Box::pin(self.inherit_marks(object)).await?;
        let action = if object.kind == RecordKind::File { "/content" } else { "/results" };
        let mut response = self.send_about(object, Method::GET, action).await?;
        // A browser must not show a file as a page of the Service.
        response.headers.append(&header::CONTENT_DISPOSITION, &HeaderValue::from_static("attachment"));
        let Some(notes) = Notes::of(&object.record) else { return Ok(response) };
        let mut exchange = Exchange::child(self.exchange.request.copy(), self.caller());
        let guards = Guards::select(self.of_route(), &mut exchange, &self.guards_of(&notes))?;
        let download = Download {
            files: self.clone(),
            owner: self.owner.reading(object.stamp.clone()),
            home: stored::home(&object.target.config.name),
            has_results: object.has_results(),
            guards: guards.zip(Recognized::of("POST", &notes.path, self.call.protocol)),
            notes,
        };
        Ok(Response { body: download.body(Input::of_provider(response.body)), ..response })
    }

    /// The response guards that applied to some request, and those that surely would now.
    fn guards_of(&self, notes: &Notes) -> Vec<Arc<Guard>> {
        let applies_now = |guard: &Arc<Guard>| {
            let holds =
                |model| guard.condition.evaluate(&self.context(&Value::string(model)), None, &mut Budget::default());
            self.models.guards.iter().any(|own| Arc::ptr_eq(own, guard))
                && notes.models.keys().any(|model| holds(model) == Ok(true))
        };
        let mut found = Vec::new();
        for config in self.route.configs() {
            for guard in config.models.iter().flat_map(|models| &models.guards).filter(|guard| guard.on_response) {
                let applies = notes.guards.contains(&label(&config.name, &guard.name)) || applies_now(guard);
                if applies && !found.iter().any(|known| Arc::ptr_eq(known, guard)) {
                    found.push(guard.clone());
                }
            }
        }
        found
    }
}

impl Download {
    fn body(self, input: Input) -> Body {
        let (reader, call) =
            (LineReader::new(Splitter::lines(LINE_BYTES_MAX), &self.files.reserver), self.files.call.clone());
        let groups = stream::try_unfold((self, reader, input), async |(this, mut reader, mut input)| {
            let group = reader.group(&mut input, GROUP_LINES_MAX).await?;
            let mut lines = try_join_all(group.into_iter().map(|(_, line)| Box::pin(this.line(line)))).await?;
            lines.push(Vec::new());
            Ok((lines.len() > 1).then(|| (Bytes::from(lines.join(&b'\n')), (this, reader, input))))
        });
        body_of(groups.map_err(move |rejection: Rejection| {
            BodyError::Interrupted(call.report.borrow_mut().failure.insert(rejection).code)
        }))
    }

    async fn line(&self, line: Bytes) -> Result<Vec<u8>, Rejection> {
        let (owner, home) = (self.owner.clone(), self.home);
        let (has_results, has_ids, is_inherited) = (self.has_results, self.notes.has_ids, self.notes.is_inherited);
        let seal = move |line: &[u8]| {
            json::check(line).map_err(|error| malformed(&format!("a line has {error}")))?;
            if has_results {
                return owner.seal_json(home, line, is_inherited);
            }
            let body = Some(Json::new(line).get("body")).filter(|body| has_ids && body.is_object()).map(Json::raw);
            Ok(body.map_or_else(|| line.to_vec(), |body| batch::replaced(line, body, &owner.seal_request(home, body))))
        };
        let line = body::offload(self.files.exchange.request.owner(), &line, seal).await??;
        if !self.has_results {
            let body = Some(Json::new(&line).get("body")).filter(|body| body.is_object());
            let body = body.ok_or_else(|| malformed("a line has no `body`"))?;
            return Ok(batch::replaced(&line, body.raw(), &self.notes.with_asked_model(body, Vec::new())));
        }
        let Some((guards, route)) = &self.guards else { return Ok(line) };
        match guarded(guards, route, &line).await {
            Err(rejection) if rejection.code == Code::GuardBlocked => {
                Ok(self.blocked(Json::new(&line), &rejection.cause))
            }
            result => result,
        }
    }

    /// What stands for a result that a guard refuses.
    fn blocked(&self, line: Json<'_>, message: &str) -> Vec<u8> {
        let [id, custom_id] = line.pick(["id", "custom_id"]).map(Json::text);
        let line = if self.files.is_anthropic() {
            let error = json!({ "type": "error", "error": { "type": "permission_error", "message": message } });
            json!({ "custom_id": custom_id, "result": { "type": "errored", "error": error } })
        } else {
            let error = json!({ "code": "octelium_guardrail", "message": message });
            json!({ "id": id, "custom_id": custom_id, "response": null, "error": error })
        };
        line.to_string().into()
    }
}

/// Guards read what a single call would have got. They read all of a line whose form is unknown.
async fn guarded(guards: &Rc<Guards>, route: &Recognized, line: &[u8]) -> Result<Vec<u8>, Rejection> {
    let [response, result, error] = Json::new(line).pick(["response", "result", "error"]);
    let ([body, status], [message, failure]) =
        (response.pick(["body", "status_code"]), result.pick(["message", "error"]));
    let part =
        [body, message, failure, result, error].into_iter().find(|part| part.is_object()).map_or(line, Json::raw);
    let status = if status.count() == Some(200) || message.is_set() { StatusCode::OK } else { StatusCode::BAD_REQUEST };
    let response = Response { body: Body::full(part.to_vec()), ..Response::new(status) };
    let response = guards::guarded(guards.clone(), route, response).await?;
    Ok(batch::replaced(line, part, &response.body.as_whole().unwrap_or_default()))
}
