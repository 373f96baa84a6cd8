//! Finds, describes, cancels and deletes one file or batch.

use std::sync::Arc;

use http::{Method, StatusCode};
use octelium_actors::{
    router::models::Target,
    stored::{Record, RecordKind},
};
use octelium_http::{Body, Request, Response};
use octelium_llm::{
    Cause,
    edit::{self, Change},
    json::{self, Json},
};
use octelium_tokens::owned::Stamp;
use percent_encoding::utf8_percent_encode;

use super::{Files, container, json_response, provider::malformed};
use crate::{
    Now,
    llm::{
        failed::{ERROR_BYTES_MAX, Failed},
        settlement,
        stored::{self, Opened, Owner, gemini, not_found, provenance, routes::ESCAPED},
    },
    respond::Rejection,
};

const IDS: [&str; 7] =
    ["id", "input_file_id", "output_file_id", "error_file_id", "container_id", "first_id", "last_id"];

/// A file or batch of the caller.
pub(super) struct Object {
    pub kind: RecordKind,
    pub target: Arc<Target>,
    pub record: Record,
    /// That of its IDs.
    pub stamp: Stamp,
}

impl Object {
    pub fn has_results(&self) -> bool {
        self.kind == RecordKind::Batch || self.record.is_output()
    }
}

pub(super) fn is_gone(failed: &Failed) -> bool {
    let status = failed.response.as_ref().map(|response| response.status);
    // The second is Gemini's answer.
    status == Some(StatusCode::NOT_FOUND) || status == Some(StatusCode::FORBIDDEN) && failed.cause == Cause::Request
}

impl Files {
    /// Opens an ID as the caller's protocol writes it.
    pub(super) fn open(&self, id: &str) -> Option<Opened> {
        if self.is_gemini() { self.owner.open(&gemini::decode(id)?) } else { self.owner.open(id) }
    }

    pub(super) fn id_member(&self) -> &'static str {
        if self.is_gemini() { "name" } else { "id" }
    }

    /// What the provider has just made for the caller, and keeps for so long.
    pub(super) async fn new_object(
        &self,
        kind: RecordKind,
        target: &Arc<Target>,
        json: &[u8],
        seconds: i64,
    ) -> Result<Object, Rejection> {
        let name = Json::new(json).get(self.id_member()).text().unwrap_or_default();
        let id = name.rsplit('/').next().filter(|id| stored::is_word(id));
        let now = Now::read();
        let record = Record {
            origin: settlement::origin(&self.exchange, &self.route, target),
            id: id.ok_or_else(|| malformed("the response has no ID"))?.to_owned(),
            created_unix_nanos: now.unix_nanos,
            expires_unix: now.unix + seconds,
            provenance: provenance::of(&self.proxy, self.exchange.session()).await?,
            ..Record::default()
        };
        Ok(Object { kind, target: target.clone(), stamp: provenance::stamp(&record.provenance), record })
    }

    /// Records a new object, or else deletes it.
    pub(super) async fn keep_object(&self, object: &Object) -> Result<(), Rejection> {
        let Err(error) = self.proxy.records.put(object.kind, &object.record).await else { return Ok(()) };
        self.send_about(object, Method::DELETE, "").await.ok();
        Err(error.into())
    }

    /// An owned ID isn't enough, since answers also cite the operator's files.
    pub(super) async fn find(&self, kind: RecordKind, id: &str) -> Result<Object, Rejection> {
        let opened = self.open(id).ok_or_else(|| not_found(id))?;
        let record = self.proxy.records.get(kind, self.user(), &opened.raw).await?;
        let record = record
            .filter(|Record { origin, .. }| stored::home(&origin.config) == opened.home && origin.is_at(&self.route));
        // What a model's tools have made has no record.
        let may_lack_record = match kind {
            RecordKind::File => self.is_anthropic() && self.exchange.request.method == Method::GET,
            RecordKind::Container => opened.raw.starts_with(container::PREFIX) && stored::is_word(&opened.raw),
            RecordKind::Batch | RecordKind::GeminiFile | RecordKind::Cache => false,
        };
        let object = match record {
            Some(record) if self.reaches(&record) => self.object(kind, opened.home, record),
            None if may_lack_record => {
                let record = Record { id: opened.raw, ..Record::default() };
                self.object(kind, opened.home, record).map(|object| Object { stamp: opened.stamp, ..object })
            }
            _ => None,
        };
        object.ok_or_else(|| not_found(id))
    }

    pub(super) fn reaches(&self, record: &Record) -> bool {
        record.provenance.lineage.starts_with(&self.lineage)
    }

    /// `None` if its provider is gone, or has the other protocol.
    pub(super) fn object(&self, kind: RecordKind, home: stored::Home, record: Record) -> Option<Object> {
        let target = stored::target_at(&self.route, &self.models, home).filter(|target| self.has_routes(target))?;
        Some(Object { kind, target: target.clone(), stamp: provenance::stamp(&record.provenance), record })
    }

    pub(super) fn collection(&self, kind: RecordKind) -> &'static str {
        kind.collection(self.is_anthropic())
    }

    pub(super) fn request_about(
        &self,
        Object { kind, target, record, .. }: &Object,
        method: Method,
        action: &str,
    ) -> Request {
        let collection = self.collection(*kind);
        self.request(target, method, &format!("/{collection}/{}{action}", utf8_percent_encode(&record.id, ESCAPED)))
    }

    pub(super) async fn send_about(&self, object: &Object, method: Method, action: &str) -> Result<Response, Failed> {
        self.send(&object.target, self.request_about(object, method, action), &object.record.id).await
    }

    async fn describe(&self, object: &Object, method: Method, action: &str) -> Result<Vec<u8>, Failed> {
        let json = self.fetch(&object.target, self.request_about(object, method, action), &object.record.id).await?;
        Ok(self.show(object, &json).await)
    }

    /// What the owner gets for the provider's description.
    pub(super) async fn show(&self, object: &Object, json: &[u8]) -> Vec<u8> {
        if self.is_gemini() {
            return self.sealed_for_gemini(object, json);
        }
        if object.kind == RecordKind::Batch {
            settlement::observe(&self.proxy, self.user(), json).await;
        }
        self.sealed(&object.target, &object.stamp, json)
    }

    pub(super) async fn retrieve(&self, object: &Object) -> Result<Vec<u8>, Failed> {
        self.describe(object, Method::GET, "").await
    }

    pub(super) async fn cancel(&self, object: &Object) -> Result<Response, Failed> {
        self.describe(object, Method::POST, "/cancel").await.map(json_response)
    }

    pub(super) async fn delete(&self, object: &Object) -> Result<Response, Failed> {
        settlement::before_delete(&self.proxy, self.user(), &object.record.id).await?;
        let result = self.send_about(object, Method::DELETE, "").await;
        if result.as_ref().err().is_none_or(is_gone) {
            self.proxy.records.delete(object.kind, self.user(), &object.record.id).await.map_err(Rejection::from)?;
        }
        let mut response = result?;
        let json = std::mem::take(&mut response.body).collect(ERROR_BYTES_MAX).await.unwrap_or_default();
        if json::check(&json).is_ok() {
            response.body = Body::full(self.sealed(&object.target, &object.stamp, &json));
        }
        Ok(response)
    }

    /// A file's ID has its own stamp wherever it appears. Other IDs get that of `owner`.
    pub(super) fn seal(&self, target: &Target, owner: &Owner, raw_id: &str) -> String {
        let records = &self.proxy.records;
        let file = records.open::<Record>(&records.replica.state(), &RecordKind::File.key(self.user(), raw_id));
        let of_file = file.map(|file| owner.reading(provenance::stamp(&file.provenance)));
        let id = of_file.as_ref().unwrap_or(owner).seal(stored::home(&target.config.name), raw_id);
        if self.is_gemini() { gemini::encode(&id) } else { id }
    }

    /// A provider's object without its raw IDs.
    pub(super) fn sealed(&self, target: &Target, stamp: &Stamp, json: &[u8]) -> Vec<u8> {
        let owner = self.owner.reading(stamp.clone());
        let seal = |raw: &str| self.seal(target, &owner, raw);
        let (object, mut changes) = (Json::new(json), edit::Changes::new());
        let text = |name| object.get(name).text().filter(|text| !text.is_empty());
        let mut replace =
            |name, new: Option<String>| changes.extend(new.map(|new| (name, Change::Replace(json::string(&new)))));
        IDS.into_iter().for_each(|name| replace(name, text(name).map(|raw| seal(&raw))));
        // SDKs follow it with the caller's token.
        replace("results_url", text("results_url").and(text("id")).map(|raw| self.results_url(&seal(&raw))));
        // OpenAI calls results `BATCH_output.jsonl`.
        let name = text("filename")
            .filter(|name| name.starts_with("batch_") && text("purpose").as_deref() == Some(Record::OUTPUT_PURPOSE));
        let halves = name.as_deref().and_then(|name| name.rsplit_once('_'));
        replace("filename", halves.map(|(raw, end)| format!("{}_{end}", seal(raw))));
        let ids = IDS.map(text);
        let known = |word: &str| ids.iter().flatten().any(|raw| raw == word).then(|| seal(word));
        for name in ["errors", "status_details"] {
            let hidden = stored::hide(object.get(name).raw(), &known);
            changes.push((name, Change::Replace(String::from_utf8_lossy(&hidden).into_owned())));
        }
        edit::apply_exactly(object, &changes)
    }

    fn results_url(&self, id: &str) -> String {
        format!("{}/v1/messages/batches/{id}/results", self.origin())
    }
}
