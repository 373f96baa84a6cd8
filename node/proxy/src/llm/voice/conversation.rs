//! What the gateway does with each message of a conversation. Audio passes without a wait or a decision.

use std::{
    rc::Rc,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use memchr::memmem::Finder;
use octelium_http1::Switched;
use octelium_llm::{
    Invalid, Prompt, Protocol,
    voice::{self, ClientEvent, Content, ContentKind, Edits, Event, Tracker, Unknown},
};
use octelium_plugins::buffer;
use octelium_translate::note_dropped;
use tokio::time::Instant;

pub(super) use super::admit::Opening;
use super::{
    charges::Charges,
    decide::{self, Decider},
    handles,
    maximum::{OUTPUT_MAX, SessionMaximum},
    secret::Lease,
};
use crate::{
    Proxy,
    exchange::Exchange,
    inbound::body,
    llm::{
        Call, admit,
        attempts::{
            charge::Patience,
            connect::{Connected, Occupied},
        },
        diagnosis,
        failed::ERROR_BYTES_MAX,
        files::invalid,
        refusal,
    },
    respond::{Code, Rejection},
};

static ERROR: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(b"\"error\""));

/// A conversation that is ready for its relay.
pub(super) struct Opened {
    pub conversation: Conversation,
    pub provider: Switched,
    /// What the provider is sent before anything else.
    pub first: Vec<Bytes>,
}

/// What becomes of a caller's message that doesn't end the conversation.
pub(super) enum Verdict {
    /// The provider gets it, or this in its place.
    Pass(Option<Bytes>),
    /// The provider gets nothing, and the caller this event if its protocol has one.
    Refuse(Option<Bytes>),
}

/// Dropping it charges what is under way, and frees the rest.
pub(super) struct Conversation {
    decider: Decider,
    /// The model and the tools of the next response.
    session: Prompt,
    has_settings: bool,
    maximum: SessionMaximum,
    tracker: Tracker,
    charges: Box<Charges>,
    occupied: Occupied,
    _lease: Option<Lease>,
    began: Instant,
    is_closing: bool,
    /// Why the gateway is closing it.
    rejection: Option<Rejection>,
}

/// Reads a caller's message.
pub(super) async fn read(call: &Call, outer: &Exchange, message: &Bytes) -> Result<ClientEvent, Rejection> {
    let route = call.route.as_ref().expect("only a route has messages");
    if message.len() <= body::INLINE_BYTES_MAX {
        return ClientEvent::read(route, message).map_err(admit::invalid);
    }
    let route = route.clone();
    let read = move |message: &[u8]| ClientEvent::read(&route, message);
    Box::pin(body::offload(outer.request.owner(), message, read)).await?.map_err(admit::invalid)
}

impl Conversation {
    /// `settings` is Gemini's `setup`, or the `session.update` of a browser's token.
    pub async fn open(
        proxy: Rc<Proxy>,
        call: Rc<Call>,
        outer: &mut Exchange,
        connected: Connected,
        settings: Option<Bytes>,
    ) -> Result<Opened, Rejection> {
        let Connected { socket, candidate, occupied, .. } = connected;
        let protocol = call.protocol;
        let session = Prompt::clone(call.prompt.get().expect("a handshake is read before it connects"));
        let decider = Decider { proxy, call, candidate };
        let allowed = decider.response(outer, session.clone(), None).await?;

        let mut conversation = Self {
            maximum: SessionMaximum::new(&decider, outer, allowed.candidate().output_max),
            charges: Box::new(Charges::new(outer, allowed).await?),
            tracker: Tracker::new(protocol, decider.is_by_time()),
            _lease: Lease::keep(&decider.proxy, outer),
            decider,
            session,
            has_settings: false,
            occupied,
            began: Instant::now(),
            is_closing: false,
            rejection: None,
        };
        let mut first = Vec::from_iter(conversation.take_update());
        if let Some(settings) = settings {
            let Verdict::Pass(edited) = conversation.on_caller(outer, &settings).await? else {
                return Err(invalid("a conversation must begin with its settings"));
            };
            first.push(edited.unwrap_or(settings));
        }
        Ok(Opened { conversation, provider: socket, first })
    }

    /// The gateway's own message, which the provider must get before the caller's next one.
    pub fn take_update(&mut self) -> Option<Bytes> {
        self.maximum.take_update()
    }

    /// Decides about a caller's message.
    pub async fn on_caller(&mut self, outer: &mut Exchange, message: &Bytes) -> Result<Verdict, Rejection> {
        let event = read(&self.decider.call, outer, message).await?;
        let edited = match &event {
            ClientEvent::Content(content) => Box::pin(self.admit(outer, content, message)).await?,
            ClientEvent::Audio { .. } | ClientEvent::Control => None,
            ClientEvent::Unknown(unknown) => return Ok(Verdict::Refuse(self.refuse(outer, unknown))),
        };
        self.tracker.sent(&event);
        Ok(Verdict::Pass(edited))
    }

    /// Names the message in the conversation's record, and returns the event that tells the caller. Gemini has none for errors.
    #[cold]
    fn refuse(&self, outer: &Exchange, Unknown { name, event_id }: &Unknown) -> Option<Bytes> {
        let call = &self.decider.call;
        note_dropped(&mut call.report.borrow_mut().dropped, name);
        (call.protocol != Protocol::Gemini).then(|| {
            let id = outer.request.id;
            let (code, sentence) = refusal::told(call, &admit::invalid(Invalid::Unsupported(name.clone())), id);
            voice::error_event(code, &sentence, &id.to_string(), event_id.as_deref()).into()
        })
    }

    async fn admit(
        &mut self,
        outer: &mut Exchange,
        content: &Content,
        message: &Bytes,
    ) -> Result<Option<Bytes>, Rejection> {
        let protocol = self.decider.call.protocol;
        let is_settings = matches!(content.kind, ContentKind::Session);
        if is_settings && std::mem::replace(&mut self.has_settings, true) && protocol == Protocol::Gemini {
            return Err(invalid("a conversation has one `setup`; connect again to change it"));
        }
        let model = self.provider_model(outer, &content.prompt.model)?;
        let prompt = decide::within(&self.session, content.prompt.clone())?;
        let allowed = self.decider.response(outer, prompt.clone(), Some(message)).await?;

        let transcription = match &content.transcription {
            Some(name) => Some(Box::pin(self.transcribe(outer, name)).await?),
            None => None,
        };
        let handle = match &content.handle {
            Some(sealed) => Some(handles::open(&self.decider.proxy, outer, &prompt.model, sealed).await?.raw),
            None => None,
        };

        if is_settings {
            self.maximum.on_settings(prompt.output_max, allowed.imposed_max())?;
        } else {
            self.maximum.lower(allowed.imposed_max())?;
        }

        let mut output_max = allowed.candidate().output_max.filter(|_| is_settings);
        match content.kind {
            ContentKind::Response => output_max = Box::pin(self.charges.ask(outer, allowed)).await?,
            ContentKind::Session | ContentKind::Update | ContentKind::Input => {
                Box::pin(self.charges.follow(outer, allowed)).await?
            }
        }
        if protocol == Protocol::OpenAi && output_max != prompt.output_max {
            output_max = output_max.map(|max| max.min(OUTPUT_MAX));
        }
        match content.kind {
            ContentKind::Session => self.session = prompt,
            // The maximum stays that of the `setup`.
            ContentKind::Update => self.session = Prompt { output_max: self.session.output_max, ..prompt },
            ContentKind::Input | ContentKind::Response => {}
        }

        let edit = move |message: &[u8]| {
            let transcription = transcription.as_deref();
            Edits { model: model.as_deref(), transcription, handle: handle.as_deref(), output_max }
                .apply(protocol, message)
        };
        let edited = body::offload(outer.request.owner(), message, edit).await?;
        Ok(edited.map(|edited| buffer::counted(edited.into(), body::reserve(&outer.request))).transpose()?)
    }

    /// What replaces the model that a message names. Clients may repeat the provider's name from `session.created`.
    fn provider_model(&self, outer: &Exchange, named: &str) -> Result<Option<String>, Rejection> {
        let Decider { call, candidate, .. } = &self.decider;
        let asked = &*self.session.model;
        match named {
            "" => Ok(None),
            _ if *named == *candidate.model || *decide::full_name(outer, named) == *asked => {
                Ok(Some(candidate.address().model_in_message(call.protocol)))
            }
            _ => Err(invalid(format!("this conversation is with `{asked}`; connect again to use `{named}`"))),
        }
    }

    /// Admits a model for transcription, and returns the provider's name for it, which clients may repeat too.
    async fn transcribe(&mut self, outer: &mut Exchange, name: &Arc<str>) -> Result<Arc<str>, Rejection> {
        if let Some(known) = self.charges.transcription()
            && [&known.plan.prompt.model, &known.candidate().model].contains(&name)
        {
            return Ok(known.candidate().model.clone());
        }

        let allowed = self.decider.transcription(outer, name).await?;
        let model = allowed.candidate().model.clone();
        // If the provider refused this message, the earlier model would go on at the price of the new one.
        if self.charges.transcription().is_some_and(|known| known.plan.prompt.model != allowed.plan.prompt.model) {
            return Err(invalid("a conversation has one model for transcription; connect again to change it"));
        }
        self.charges.transcribe(outer, allowed, Patience::Wait).await?;
        Ok(model)
    }

    /// Returns what the caller gets in place of a provider's message, if that differs.
    pub async fn on_provider(&mut self, outer: &mut Exchange, message: &Bytes) -> Result<Option<Bytes>, Rejection> {
        let mut events = Vec::new();
        let read = self.tracker.received(message, &mut events);
        let handle = self.charge(events);
        if self.is_closing {
            return Ok(None);
        }
        read.map_err(|error| Rejection::new(Code::UpstreamMalformed, format!("in a provider's message, {error}")))?;
        if !self.tracker.awaits_usage() {
            self.charges.forget_asked();
        }

        if let Some(raw) = handle {
            let Decider { proxy, candidate, .. } = &self.decider;
            let sealed = Box::pin(handles::seal(proxy, outer, &self.session.model, candidate, &raw)).await;
            return Ok(Some(voice::with_new_handle(message, &sealed).into()));
        }
        let may_be_error = message.len() <= ERROR_BYTES_MAX && ERROR.find(message).is_some();
        Ok(may_be_error.then(|| self.redact(&String::from_utf8_lossy(message)).into()))
    }

    /// A provider's words without the credential that it was sent.
    pub fn redact(&self, text: &str) -> String {
        diagnosis::without_credentials(&self.decider.call, text)
    }

    /// Begins and ends charges. Returns the handle among the events.
    fn charge(&mut self, events: Vec<Event>) -> Option<String> {
        let mut handle = None;
        for event in events {
            match event {
                // Shadows run as tasks, which a worker that is ending can't start.
                Event::Began(key, work) => self.charges.begin(key, work, self.tracker.estimate(key), !self.is_closing),
                Event::Ended(key, reading) => self.charges.end(key, *reading, self.rejection.as_ref()),
                Event::Handle(raw) => handle = Some(raw),
            }
        }
        handle
    }

    /// Whether [`Self::reserve`] is due. The caller should first get the message that has ended a response.
    pub fn needs_reservation(&self) -> bool {
        !self.is_closing && self.charges.needs_renewal()
    }

    pub async fn reserve(&mut self, outer: &mut Exchange) -> Result<(), Rejection> {
        Box::pin(self.charges.renew(&self.decider, outer, &self.session, &mut self.maximum)).await
    }

    /// Journals what is under way, and charges the time that has passed if that has a price.
    pub async fn tick(&mut self, outer: &mut Exchange) -> Result<(), Rejection> {
        let mut events = Vec::new();
        self.tracker.tick(self.began.elapsed(), &mut events);
        self.charge(events);
        self.charges.tick(&self.tracker);

        if !self.is_closing {
            self.occupied.check()?;
        }
        if self.needs_reservation() { self.reserve(outer).await } else { Ok(()) }
    }

    /// Returns the messages that cancel what is under way. From now on, it only reads usage.
    pub fn begin_closing(&mut self, why: Option<&Rejection>) -> Vec<Bytes> {
        self.is_closing = true;
        self.rejection = why.cloned();
        self.tracker.cancellations().into_iter().map(Bytes::from).collect()
    }

    pub fn awaits_usage(&self) -> bool {
        self.tracker.awaits_usage()
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        self.is_closing = true;
        let mut events = Vec::new();
        self.tracker.finish(self.began.elapsed(), &mut events);
        self.charge(events);
    }
}
