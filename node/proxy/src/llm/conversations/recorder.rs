//! Stores a translated response before its caller gets the end of it, so that the next request finds it on any node.

use std::{
    borrow::Cow,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::header;
use memchr::memmem;
use octelium_actors::sessions::SessionEntry;
use octelium_http::{Body, BodyError, Response, Source};
use octelium_llm::{
    Endpoint, Framing,
    edit::{self, Change},
    json::{self, Json},
};
use octelium_plugins::buffer;
use octelium_translate::conversation::{self, Key, compaction};

use super::{SUMMARY_LABEL, Scope, label, wire::Record};
use crate::{
    Proxy,
    exchange::Exchange,
    inbound::body,
    llm::{
        Call, ModelContext,
        attempts::receive::has_type,
        stored::{Home, Owner, provenance},
    },
    respond::{Code, Rejection},
    share,
};

pub(in crate::llm) struct Recorder {
    call: Rc<Call>,
    proxy: Rc<Proxy>,
    session: Option<Arc<SessionEntry>>,
    scope: Scope,
    log_index: u64,
    /// With its history, but before plugins and guards, which the next turn passes again.
    request: Bytes,
    is_stored: bool,
    compaction: Option<Compaction>,
    reserver: body::Reserver,
    sharer: share::Owner,
}

struct Compaction {
    /// `None` beside a node of an older version.
    owner: Option<Owner>,
    /// Whether it came by `/v1/responses/compact`.
    has_own_route: bool,
}

impl Recorder {
    /// `None` if there will be nothing to do. `edited` is the body as plugins have left it.
    pub async fn new(cx: ModelContext<'_>, exchange: &Exchange, edited: &Bytes) -> Result<Option<Self>, Rejection> {
        let ModelContext { proxy, route, call, .. } = cx;
        let Some(recognized) = call.route.as_ref().filter(|route| super::is_recorded(route)) else { return Ok(None) };
        let (has_own_route, sharer) = (recognized.endpoint == Endpoint::Compact, exchange.request.owner());
        let request = exchange.request.buffered.as_ref().unwrap_or(edited).clone();
        let original = (request.as_ptr() != edited.as_ptr()).then(|| request.clone());
        let allows = |body: &[u8]| Json::new(body).get("store").raw() != b"false";
        let read =
            move |body: &[u8]| (allows(body) && original.as_deref().is_none_or(allows), compaction::is_triggered(body));
        let (may_store, is_triggered) = body::offload(sharer, edited, read).await?;
        let is_stored = may_store && !has_own_route && proxy.conversations.store.is_on();
        let compaction = match has_own_route || is_triggered {
            true => Some(Compaction { owner: Box::pin(Owner::of(proxy, exchange, route)).await?, has_own_route }),
            false => None,
        };
        Ok((is_stored || compaction.is_some()).then(|| Self {
            call: call.clone(),
            proxy: proxy.clone(),
            session: exchange.session().cloned(),
            scope: Scope::of(exchange, route),
            log_index: call.history_index.get().unwrap_or_else(|| proxy.conversations.log_index()),
            request,
            is_stored,
            compaction,
            reserver: body::Reserver::of(&exchange.request),
            sharer,
        }))
    }

    pub async fn watch(self, mut response: Response) -> Result<Response, Rejection> {
        if !response.status.is_success() {
            return Ok(response);
        }
        if has_type(&response.headers, b"text/event-stream") {
            let body = std::mem::take(&mut response.body);
            response.body = Body::from_source(Recorded { body, recorder: Some(self), key: None, ending: None });
        } else if let Some(whole) = response.body.as_whole()
            && let Some(key) = self.key_in(&whole)
        {
            response.body = Body::full(self.finish(key, &whole).await?);
            response.headers.remove(header::CONTENT_LENGTH);
        }
        Ok(response)
    }

    /// `None` if a provider of Responses has answered.
    fn key_in(&self, start: &[u8]) -> Option<Key> {
        self.call.response_key.get().copied().filter(|key| memmem::find(start, key.to_string().as_bytes()).is_some())
    }

    /// Stores a complete response, and returns it as the caller gets it.
    async fn finish(&self, key: Key, response: &[u8]) -> Result<Bytes, Rejection> {
        let response = match (&self.compaction, self.call.previous_key.get()) {
            (Some(compaction), _) => self.compacted(compaction, key, response).await?,
            (None, Some(previous)) => {
                let id = Change::Set(json::string(&format!("resp{previous}")));
                edit::apply_exactly(Json::new(response), &vec![("previous_response_id", id)])
            }
            (None, None) => response.into(),
        };
        let response = buffer::counted_soon(response.into(), self.reserver.reserve_answer()).await?;
        if self.is_stored {
            self.store(key, response.clone()).await?;
        }
        Ok(response)
    }

    async fn compacted(&self, kind: &Compaction, key: Key, response: &[u8]) -> Result<Vec<u8>, Rejection> {
        let owner = kind.owner.as_ref().ok_or_else(|| {
            Rejection::new(Code::TranslationUnsupported, "this model can compact once all nodes are upgraded")
        })?;
        let summary = compaction::summary(Json::new(response)).ok_or_else(|| {
            let cause =
                "the model's summary of the conversation is empty or was cut off; use another model to compact it";
            Rejection::new(Code::TranslationUnsupported, cause)
        })?;
        let sealed = owner.seal(Home::default(), &[SUMMARY_LABEL, &summary].concat());
        let (response, has_own_route) = (response.to_vec(), kind.has_own_route);
        let write = move |request: &[u8]| {
            let retained = has_own_route.then(|| compaction::retained(request));
            compaction::write(Json::new(&response), key, &sealed, retained.as_deref())
        };
        body::offload(self.sharer, &self.request, write).await
    }

    async fn store(&self, key: Key, json: Bytes) -> Result<(), Rejection> {
        let Ok(provenance) = provenance::of(&self.proxy, self.session.as_ref()).await else {
            self.call.report.borrow_mut().dropped.push("store".to_owned());
            return Ok(());
        };
        let json = label::add(json, &provenance);

        let (store, scope, request) = (self.proxy.conversations.store.clone(), self.scope, self.request.clone());
        let (is_compacted, log_index) = (self.compaction.is_some(), self.log_index);
        let split = move |body: &[u8]| {
            let items =
                if is_compacted { compaction::retained(body) } else { conversation::input_items(body).collect() };
            let items = items.into_iter().map(|item| match item {
                Cow::Borrowed(item) => request.slice_ref(item),
                Cow::Owned(item) => item.into(),
            });
            let key = scope.key(key).into();
            let whole = Record {
                key,
                json,
                base: Vec::new(),
                items: items.collect(),
                expires_in_millis: u64::MAX,
                team: scope.team,
                age_millis: 0,
                log_index,
            };
            let added = store.note_prefixes(scope.owner, &whole);
            (whole, added)
        };
        let (whole, added) = body::offload(self.sharer, &self.request, split).await?;
        if !self.proxy.conversations.put(scope.owner, whole, added).await {
            // The response is paid for, so the caller gets it anyway.
            self.call.report.borrow_mut().dropped.push("store".to_owned());
        }
        Ok(())
    }

    /// The same for the last piece of a stream, whose last event begins at `start`.
    async fn finish_stream(&self, key: Key, piece: &[u8], start: usize) -> Result<Bytes, Rejection> {
        let (_, data) = Framing::Sse.data(&piece[start..]);
        let (event, malformed) = (Json::new(&data), |cause| Rejection::new(Code::UpstreamMalformed, cause));
        let sent = event.get("response").raw();
        let response = self.finish(key, sent).await?;
        if self.compaction.is_some() {
            let events = octelium_translate::to_stream(Endpoint::Responses, &response, true);
            return events.map(Bytes::from).map_err(|lossy| malformed(lossy.to_string()));
        }
        let at = memmem::find(&piece[start..], sent).ok_or_else(|| malformed("the last event is broken".to_owned()))?;
        Ok([&piece[..start + at], &response, &piece[start + at + sent.len()..]].concat().into())
    }
}

/// A stream that may turn out to be translated. Then each of its pieces has whole events.
struct Recorded {
    body: Body,
    recorder: Option<Recorder>,
    /// Set at the first event.
    key: Option<Key>,
    ending: Option<LocalBoxFuture<'static, Result<Bytes, BodyError>>>,
}

impl Recorded {
    /// What the caller gets of a piece now; `None` if it has become the `ending`.
    fn read(&mut self, piece: Bytes) -> Option<Bytes> {
        let Some(recorder) = &self.recorder else { return Some(piece) };
        self.key = self.key.or_else(|| recorder.key_in(&piece));
        let Some(key) = self.key else {
            self.recorder.take_if(|_| memmem::find(&piece, b"data:").is_some());
            return Some(piece);
        };
        let start = memmem::rfind(piece.trim_ascii_end(), b"\n\n").map_or(0, |end| end + 2);
        let is = |line: &[u8]| piece[start..].starts_with(line);
        if !is(b"event: response.completed\n") && !is(b"event: response.incomplete\n") {
            return Some(match recorder.compaction {
                None => piece,
                Some(_) if is(b"event: error\n") => piece.slice(start..),
                Some(_) => Bytes::from_static(b": compacting\n\n"),
            });
        }
        let recorder = self.recorder.take()?;
        self.ending = Some(Box::pin(async move {
            recorder.finish_stream(key, &piece, start).await.map_err(|rejection| {
                recorder.call.report.borrow_mut().failure = Some(rejection);
                BodyError::Closed
            })
        }));
        None
    }
}

impl Source for Recorded {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        loop {
            if let Some(ending) = &mut self.ending {
                let last = ready!(ending.as_mut().poll(cx));
                self.ending = None;
                return Poll::Ready(Some(last));
            }
            let Some(piece) = ready!(self.body.poll_next(cx)).transpose()? else { return Poll::Ready(None) };
            if let Some(piece) = self.read(piece) {
                return Poll::Ready(Some(Ok(piece)));
            }
        }
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx)
    }
}
