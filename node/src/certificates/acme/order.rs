//! Takes one order from wherever it stands to a stored certificate. Each step is in the log before the CA can act on it.

use std::{cell::Cell, collections::BTreeMap, panic::AssertUnwindSafe, path::Path, time::Duration};

use futures_util::FutureExt;
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, Identifier, NewOrder, Order, OrderStatus,
};
use octelium_api::{backoff::Backoff, name};
use octelium_control::certificates::Edit;
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use tokio::time::{Instant, sleep, timeout};

use super::{
    challenge::Method,
    context::{CHALLENGE, Context, DIRECTORY, annotation},
    dns::Dns,
    failure::{Cause, Failure, describe},
    progress::{OpenOrder, Progress, Txt},
    schedule::usual_renewal,
    subject::Subject,
    transport::RETRY_AFTER,
};
use crate::certificates::{certificate::Certificate, now_unix};

/// How long the CA may take to validate and issue. After that, the order is resumed later.
const DECIDED_WITHIN: Duration = Duration::from_mins(3);
/// The longest wait for an open order, whatever the CA suggests.
const POLL_AFTER_MAX: Duration = Duration::from_hours(1);
/// The pauses after responses that may be stale, in seconds. Then such a response counts.
const STALE_PAUSES: [u64; 7] = [1, 1, 1, 2, 2, 4, 8];
/// How many of them an unknown account gets. It is more often gone than new.
const NO_ACCOUNT_PAUSES: usize = 2;
/// How long the other nodes may take to learn of a challenge.
const REPLICATED_WITHIN: Duration = Duration::from_secs(5);
/// After so many failures an order no longer names the certificate that it replaces, in case the CA fails at that.
const REPLACING_FAILURES_MAX: u32 = 3;

/// Runs a conversation with the CA. `instant-acme` panics at some responses, such as a directory with a broken URL.
pub(crate) async fn guarded<T>(talk: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let ended = AssertUnwindSafe(Box::pin(talk)).catch_unwind().await;
    ended.unwrap_or_else(|_| Err(Failure::new(Cause::Refused, "the CA's response can't be used")))
}

/// Makes one attempt. A failure is in the log when this returns.
pub(crate) async fn attempt(context: &Context, account: &Account, subject: &Subject) -> Result<Certificate, Cause> {
    let mut progress = context.progress_or_new(&subject.key());
    let is_in_domain = subject.names().all(|name| name::is_within(name, context.node.certificates.domain()));
    let methods =
        if context.settings.acme.dns01.is_some() && is_in_domain { &[Method::Dns][..] } else { &context.node.methods };
    let worked = annotation(&context.replica.state(), &subject.secret(), CHALLENGE).cloned();
    let is_chosen = |method: &&Method| match progress.method {
        Some(chosen) => chosen == **method,
        None => worked.as_deref() == Some(method.name()),
    };
    let method = *methods.iter().find(is_chosen).unwrap_or(&methods[0]);
    progress.method = Some(method);
    let mut attempt = Attempt { context, account, subject, method, progress };
    let failure = match guarded(RETRY_AFTER.scope(Cell::default(), attempt.obtain())).await {
        Ok(certificate) => return Ok(certificate),
        Err(failure) => failure,
    };
    let mut progress = attempt.progress;
    if !failure.cause.keeps_order()
        && let Some(order) = progress.order.take()
    {
        remove_records(context, &order.records).await;
    }
    progress.fail(&failure, &context.settings.version, now_unix());
    if let (Cause::Unproven, Some(other)) = (failure.cause, methods.iter().find(|other| **other != method)) {
        progress.method = Some(*other);
        if progress.failures == 1 {
            progress.retry_at = now_unix();
        }
    }
    let retry_seconds = progress.retry_at - now_unix();
    tracing::warn!(names = subject.0, reason = failure.reason, retry_seconds, "a certificate can't be obtained");
    context.save(&subject.key(), &progress).await;
    Err(failure.cause)
}

/// Forgets the order of a certificate that isn't needed any more. A pause that the CA asked for stays, as the name may return.
pub(crate) async fn abandon(context: &Context, subject: &Subject) {
    if let Some(order) = Progress::read(&context.control, &subject.key()).and_then(|progress| progress.order) {
        remove_records(context, &order.records).await;
    }
    match context.progress(&subject.key()).filter(|progress| progress.held_until > now_unix()) {
        Some(Progress { directory, held_until, .. }) => {
            context.save(&subject.key(), &Progress { directory, held_until, ..Progress::default() }).await
        }
        None => context.commit(&[Edit::DeleteKey(&subject.key())]).await,
    };
}

/// A record that is left behind does no harm.
async fn remove_records(context: &Context, records: &[Txt]) {
    for record in records {
        if let Err(failure) = async { Dns::new(context)?.remove(record).await }.await {
            tracing::warn!(name = record.fqdn, reason = failure.reason, "a challenge's TXT record can't be removed");
        }
    }
}

struct Attempt<'a> {
    context: &'a Context,
    account: &'a Account,
    subject: &'a Subject,
    method: Method,
    progress: Progress,
}

impl Attempt<'_> {
    /// Let's Encrypt reads from replicas, which may not have an account, order or certificate that it has just made.
    async fn obtain(&mut self) -> Result<Certificate, Failure> {
        let mut pauses = STALE_PAUSES.into_iter().enumerate();
        loop {
            match (self.advance().await, pauses.next()) {
                (Err(failure), Some((made, seconds)))
                    if failure.may_be_stale && (failure.cause != Cause::NoAccount || made < NO_ACCOUNT_PAUSES) =>
                {
                    sleep(Duration::from_secs(seconds)).await;
                }
                (ended, _) => return ended,
            }
        }
    }

    async fn advance(&mut self) -> Result<Certificate, Failure> {
        let mut order = match &self.progress.order {
            Some(open) => self.account.order(open.url.clone()).await?,
            None => self.place().await?,
        };
        if order.state().status == OrderStatus::Pending {
            self.publish_answers(&mut order).await?;
            self.ask_to_validate(&mut order).await?;
        }
        let deadline = Instant::now() + DECIDED_WITHIN;
        let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));
        let chain = loop {
            let status = order.state().status;
            match status {
                OrderStatus::Valid => break order.certificate().await?.unwrap_or_default(),
                OrderStatus::Invalid => return Err(self.why_invalid(&mut order).await),
                OrderStatus::Ready => {
                    order.finalize_csr(&self.request().map_err(|error| Failure::new(Cause::Refused, error))?).await?;
                    if order.state().status == OrderStatus::Valid {
                        continue;
                    }
                    backoff.reset();
                }
                OrderStatus::Pending | OrderStatus::Processing => {}
            }
            // RFC 8555 §7.4.
            let retry_after = RETRY_AFTER.with(Cell::take).map(|asked| asked.min(POLL_AFTER_MAX));
            let pause = backoff.pause().max(retry_after.unwrap_or_default());
            if Instant::now() + pause > deadline {
                let failure = Failure::new(Cause::Unavailable, "the CA hasn't decided about the order yet");
                return Err(Failure { retry_after, ..failure });
            }
            sleep(pause).await;
            order.refresh().await?;
        };
        self.store(&chain).await
    }

    fn open(&mut self) -> &mut OpenOrder {
        self.progress.order.get_or_insert_default()
    }

    async fn place(&mut self) -> Result<Order, Failure> {
        let identifiers: Vec<_> = self.subject.names().map(|name| Identifier::Dns(name.to_owned())).collect();
        let new = || match self.context.settings.acme.profile.as_str() {
            "" => NewOrder::new(&identifiers),
            profile => NewOrder::new(&identifiers).profile(profile),
        };
        let key = KeyPair::generate().map_err(Failure::local)?.serialize_pem();
        let present =
            self.context.certificate(self.subject).filter(|_| self.progress.failures < REPLACING_FAILURES_MAX);
        let replacing = match present.as_deref().and_then(identifier) {
            Some(replaced) => Some(self.account.new_order(&new().replaces(replaced)).await.map_err(Failure::from)),
            None => None,
        };
        let order = match replacing {
            // The CA may not know RFC 9773, or may take the certificate for replaced already.
            None | Some(Err(Failure { cause: Cause::Refused, .. })) => self.account.new_order(&new()).await?,
            Some(placed) => placed?,
        };
        self.progress.order = Some(OpenOrder { url: order.url().to_owned(), key, ..OpenOrder::default() });
        self.context.save(&self.subject.key(), &self.progress).await;
        tracing::info!(names = self.subject.0, challenge = self.method.name(), "a certificate was ordered");
        Ok(order)
    }

    /// Returns once every node, or every name server, has the answers.
    async fn publish_answers(&mut self, order: &mut Order) -> Result<(), Failure> {
        let (context, method) = (self.context, self.method);
        let dns = (method == Method::Dns).then(|| Dns::new(context)).transpose()?;
        let mut records = Vec::new();
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            let name = authorization.identifier().to_string();
            if !self.subject.names().any(|ordered| ordered == name) {
                return Err(Failure::new(Cause::Refused, format!("the CA asks about `{name}`, which wasn't ordered")));
            }
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let Some(challenge) = authorization.challenge(method.challenge_type()) else {
                return Err(Failure::new(Cause::Unproven, format!("the CA doesn't offer {}", method.name())));
            };
            let answer = challenge.key_authorization();
            match &dns {
                Some(dns) => records.push(Txt { fqdn: dns.place_of(&name).await?, value: answer.dns_value() }),
                None => self.open().answer = Some(answer.as_str().to_owned()),
            }
        }
        let known = &mut self.open().records;
        known.retain(|record| !records.contains(record));
        known.extend_from_slice(&records);
        let index = context.save(&self.subject.key(), &self.progress).await;
        let Some(dns) = dns else {
            // A node that lags isn't ready either, and gets no callers.
            timeout(REPLICATED_WITHIN, context.replica.reached_everywhere(index)).await.ok();
            return Ok(());
        };
        for record in &records {
            dns.add(record).await?;
        }
        for record in &records {
            dns.wait_for(record).await?;
        }
        Ok(())
    }

    async fn ask_to_validate(&self, order: &mut Order) -> Result<(), Failure> {
        let mut refusal = None;
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            // The previous leader may have asked already.
            if authorization.status == AuthorizationStatus::Pending
                && authorization.challenges.iter().all(|challenge| challenge.status == ChallengeStatus::Pending)
                && let Some(mut challenge) = authorization.challenge(self.method.challenge_type())
            {
                match challenge.set_ready().await.map_err(Failure::from) {
                    Err(failure) if failure.cause == Cause::Refused => refusal = Some(failure),
                    asked => asked?,
                }
            }
        }
        // A challenge that is decided by now can't be asked for. The order then tells the outcome.
        match refusal {
            Some(failure) if order.refresh().await?.status == OrderStatus::Pending => {
                Err(Failure { may_be_stale: true, ..failure })
            }
            _ => Ok(()),
        }
    }

    async fn why_invalid(&self, order: &mut Order) -> Failure {
        let of_order = order.state().error.as_ref().map_or_else(|| "it may have expired".to_owned(), describe);
        let mut authorizations = order.authorizations();
        while let Some(Ok(mut authorization)) = authorizations.next().await {
            let Ok(state) = authorization.refresh().await else { break };
            if let Some(problem) = state.challenges.iter().find_map(|challenge| challenge.error.as_ref()) {
                return Failure::new(Cause::Unproven, format!("{} failed: {}", self.method.name(), describe(problem)));
            }
        }
        Failure::new(Cause::Unproven, format!("the order with {} is invalid: {of_order}", self.method.name()))
    }

    /// The certificate signing request, in DER.
    fn request(&mut self) -> Result<Vec<u8>, rcgen::Error> {
        let mut params = CertificateParams::new(self.subject.names().map(str::to_owned).collect::<Vec<_>>())?;
        params.distinguished_name = DistinguishedName::new();
        Ok(params.serialize_request(&KeyPair::from_pem(&self.open().key)?)?.der().to_vec())
    }

    async fn store(&mut self, chain: &str) -> Result<Certificate, Failure> {
        let (context, subject) = (self.context, self.subject);
        let (secret, key, records) =
            (subject.secret(), self.open().key.clone(), std::mem::take(&mut self.open().records));
        remove_records(context, &records).await;
        let refused = |reason: String| Failure::new(Cause::Refused, reason);
        let parts = ((Path::new("the CA's chain"), chain.as_bytes()), (Path::new("the order's key"), key.as_bytes()));
        let certificate =
            Certificate::open(String::new(), parts.0, parts.1).map_err(|error| refused(format!("{error:#}")))?;
        if let Some(name) = subject.names().find(|name| !certificate.is_for(name)) {
            return Err(refused(format!("the CA's certificate doesn't cover `{name}`")));
        }
        // It would be ordered again at once, and again.
        if usual_renewal(&certificate) <= now_unix() {
            return Err(refused(format!("the new certificate ends at {}: check the leader's clock", certificate.end)));
        }
        let annotations = [(DIRECTORY, context.settings.directory.as_str()), (CHALLENGE, self.method.name())];
        let annotations = BTreeMap::from(annotations.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let progress = subject.key();
        let edits = [
            Edit::PutSecret { name: &secret, chain, key: &key, annotations: &annotations },
            Edit::DeleteKey(&progress),
        ];
        context.control.change_certificates(&edits).await.map_err(Failure::local)?;
        tracing::info!(names = subject.0, secret, end = %certificate.end, "a certificate was obtained");
        Ok(certificate)
    }
}

/// How RFC 9773 names a certificate.
pub fn identifier(certificate: &Certificate) -> Option<CertificateIdentifier<'static>> {
    CertificateIdentifier::try_from(certificate.key.end_entity_cert().ok()?).ok()
}
