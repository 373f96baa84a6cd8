//! Creates a batch, once all its requests have passed and their cost is reserved.

use http::Method;
use octelium_actors::{router::models::Target, stored::RecordKind};
use octelium_http::Response;
use octelium_llm::{
    Cause, batch,
    json::{self, Json},
};
use prost::Message;
use tokio::time::timeout;

use super::{Files, input::Input, invalid, is_azure, json_response, lines::Lines, notes::Notes, provider::Sender};
use crate::{
    exchange::Exchange,
    llm::{failed::Failed, settlement, stored::provenance},
    plugins::Receipts,
    respond::{Code, Rejection},
};

const PARAMETERS_BYTES_MAX: usize = 64 << 10;
/// Others could name another model or other input, as Azure's `input_blob` does.
const PARAMETERS: [&str; 5] = ["input_file_id", "endpoint", "completion_window", "metadata", "output_expires_after"];

impl Files {
    /// Anthropic's.
    pub(super) async fn create_inline(&self, input: &mut Input) -> Result<Response, Failed> {
        let mut lines = Lines::new(self, None);
        let target = lines.begin(input).await?;
        let mut sender = Sender::new(self, &target, "/messages/batches", "application/json");
        sender.write(b"{\"requests\":[").await?;
        lines.finish(input, Some(&mut sender)).await?;
        self.start(&target, lines, (sender, b"]}"), "").await
    }

    /// OpenAI's. The file is checked again, since the caller's key, rights and budgets may differ from those of the upload.
    pub(super) async fn create_from_file(&self, input: &mut Input) -> Result<Response, Failed> {
        let body = input.whole("the body", PARAMETERS_BYTES_MAX).await?;
        json::check(&body).map_err(|error| invalid(format!("the body has {error}")))?;
        let [id, endpoint] = Json::new(&body).pick(["input_file_id", "endpoint"]);
        let is_known = |key: &[u8]| PARAMETERS.iter().any(|name| name.as_bytes() == key);
        if !Json::new(&body).members().all(|member| is_known(&member.key) || !member.value.is_set()) {
            return Err(invalid(format!("the body may have only `{}`", PARAMETERS.join("`, `"))).into());
        }
        let file =
            self.find(RecordKind::File, &id.text().ok_or_else(|| invalid("`input_file_id` is missing"))?).await?;
        let notes = Notes::of(&file.record).filter(|_| !file.has_results());
        let notes = notes
            .ok_or_else(|| invalid("`input_file_id` must be a file that was uploaded with the purpose `batch`"))?;
        let endpoint = batch::standard_path(&endpoint.text().unwrap_or_default());
        // Azure tells these two apart by the lines.
        let is_ignored = is_azure(&file.target) && endpoint == "/v1/chat/completions" && notes.path == "/v1/responses";
        if endpoint != notes.path && !is_ignored {
            return Err(invalid(format!("`endpoint` must be the `url` of the file's lines, {}", notes.path)).into());
        }
        Box::pin(self.inherit_marks(&file)).await?;
        let mut content = Input::of_provider(self.send_about(&file, Method::GET, "/content").await?.body);
        let mut lines = Lines::new(self, Some((&notes, &file.target)));
        lines.begin(&mut content).await?;
        lines.finish(&mut content, None).await?;
        let body = batch::replaced(&body, id.raw(), json::string(&file.record.id).as_bytes());
        let sender = Sender::new(self, &file.target, "/batches", "application/json");
        self.start(&file.target, lines, (sender, &body), &file.record.id).await
    }

    /// Reserves, and sends the last bytes.
    async fn start(
        &self,
        target: &Target,
        Lines { notes, estimate, tally, .. }: Lines<'_>,
        (sender, last): (Sender<'_>, &[u8]),
        file_id: &str,
    ) -> Result<Response, Failed> {
        let taken = Receipts::default();
        Box::pin(tally.spend(self, &taken)).await.inspect_err(|_| taken.refund(&self.proxy))?;
        let mut exchange = Exchange::child(self.exchange.request.copy(), self.exchange.caller.clone());
        let reserving =
            settlement::reserve(&self.proxy, &mut exchange, &self.route, estimate, file_id, notes.encode_to_vec());
        let reservation = Box::pin(reserving).await.inspect_err(|_| taken.refund(&self.proxy))?;
        drop(taken);
        let created = timeout(settlement::CREATION_TIMEOUT, sender.finish(last, file_id)).await;
        match created.map_err(|_| Rejection::new(Code::UpstreamTimeout, "the batch wasn't created in time"))? {
            Ok(json) => {
                let stamp = provenance::stamp(&reservation.provenance);
                reservation.started(&json).await;
                Ok(json_response(self.sealed(target, &stamp, &json)))
            }
            Err(failed) => {
                // After any other failure the batch may exist, and the leader looks for it.
                if failed.cause == Cause::Credential
                    || matches!(failed.rejection.code, Code::UpstreamUnreachable | Code::CircuitOpen)
                    || failed.response.as_ref().is_some_and(|response| response.status.is_client_error())
                {
                    reservation.refused().await;
                }
                Err(failed)
            }
        }
    }
}
