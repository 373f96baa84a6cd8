//! What nodes ask each other outside the log, and what becomes of a question at each member.
//!
//! A request is a tag and a body, of at most 64 KiB together, and an answer has at most 1 MiB. Only the control plane knows their formats.
//!
//! A node that can't answer returns an error, which releases up to 0.5.0 take for silence. Those releases reply with no bytes
//! instead, so [`Replica::ask`] finds out what an empty reply means.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use octelium_api::level::Level;
use openraft::BasicNode;
use prost::Message;
use tokio::time::Instant;

use crate::{
    group::{Member, STATUS_WITHIN},
    replica::Replica,
    spawn::spawn_blocking,
    transport::{LinkError, Method},
};

/// A tag is as long as a counter's ID, so an older node takes an unknown one for a counter that it hasn't met.
const TAG_BYTES: usize = 16;
/// The tag of a [`Limited`].
const LIMITED: &[u8; TAG_BYTES] = b"limited to teams";

/// Makes the enum and its list from one table, so that the list is complete.
macro_rules! questions {
    ($($(#[$doc:meta])* $name:ident: $tag:literal, $level:expr, $empty:expr;)*) => {
        /// What a node can ask another.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Question {
            $($(#[$doc])* $name,)*
        }

        impl Question {
            /// Every question.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The bytes that begin its request. They never change.
            pub const fn tag(self) -> &'static [u8] {
                match self {
                    $(Self::$name => $tag,)*
                }
            }

            /// The level from which nodes know it.
            pub fn level(self) -> Level {
                match self {
                    $(Self::$name => $level,)*
                }
            }

            fn empty_reply(self) -> Empty {
                match self {
                    $(Self::$name => $empty,)*
                }
            }
        }
    };
}

questions! {
    /// What the counters with these IDs count. As the oldest question, it has no tag.
    CounterNames: b"", Level(0), Empty::Answer;
    /// Put the latest usage and charges into the log.
    FlushAccounting: b"flush accounting", Level::ACCOUNTING, Empty::Ambiguous;
    /// The figures of the response cache.
    CacheStatistics: b"cache statistics", Level::ROTATION, Empty::Failure;
    /// The state of endpoints, and of the targets of models.
    Targets: b"targets of model", Level::ROTATION, Empty::Failure;
    /// The figures of requests.
    Traffic: b"traffic figures ", Level::ROTATION, Empty::Failure;
    /// A page of access records.
    ReadRecords: b"read access log ", Level::ROTATION, Empty::Ambiguous;
    /// The sums of access records.
    SumRecords: b"sum access log  ", Level::ROTATION, Empty::Ambiguous;
    /// Take a message for an MCP session.
    McpLetter: b"letter about MCP", Level::ROTATION, Empty::Answer;
    /// How far the node is with the rotation of keys. The body may be the new sealing key.
    KeyRotation: b"rotation of keys", Level::ROTATION, Empty::Failure;
    /// The problems that the node has noticed while it serves.
    Events: b"events of a node", Level::NOTIFIERS, Empty::Failure;
    /// The recorded content of a call.
    ReadContent: b"read content    ", Level::NOTIFIERS, Empty::Ambiguous;
    /// How many calls to models are in flight.
    OpenCalls: b"count open calls", Level::MEMBERS, Empty::Failure;
    /// Exchange what was announced of outages.
    Outages: b"outages, level14", Level::MEMBERS, Empty::Failure;
    /// How far the node is with its uploads to the archive.
    ArchiveProgress: b"archive progress", Level::ARCHIVE, Empty::Failure;
    /// Close the open files of records, and upload them without a pause.
    FlushArchive: b"flush to archive", Level::ARCHIVE, Empty::Failure;
    /// Whether the node has content of an owner.
    HasContent: b"has content of  ", Level::ARCHIVE, Empty::Ambiguous;
    /// The log index up to which erasures are carried out.
    ErasedThrough: b"erased through  ", Level::ARCHIVE, Empty::Failure;
    /// When rights were last used.
    LastUses: b"last uses, v. 01", Level::ARCHIVE, Empty::Failure;
    /// The node's part of a diagnosis.
    Diagnosis: b"diagnose node   ", Level::ARCHIVE, Empty::Failure;
    /// The sums of a task's records.
    SumTask: b"sum task records", Level::TASKS, Empty::Ambiguous;
    /// Begin a round of the node's probes, or tell its results.
    Probes: b"probes of a node", Level::PROBES, Empty::Failure;
    /// Begin a check of the node's files of records, or tell its result.
    CheckRecords: b"check records   ", Level::SELF_CHECKS, Empty::Failure;
    /// A step in moving the records of a node that leaves.
    Handover: b"hand data over  ", Level::CAPACITY, Empty::Failure;
    /// How much of each limit the node uses.
    Capacity: b"capacity of node", Level::CAPACITY, Empty::Failure;
}

/// What a reply without bytes means.
#[derive(PartialEq)]
enum Empty {
    /// "Nothing of that is in my memory", which is also true of a node that is starting or too old.
    Answer,
    /// An answer only if the node has started and knows the question.
    Ambiguous,
    /// No answer is empty.
    Failure,
}

impl Question {
    /// A request that isn't limited to teams.
    pub fn with(self, body: &[u8]) -> Request<'_> {
        Request { question: self, body, teams: None }
    }
}

/// A question as it is asked.
pub struct Request<'a> {
    /// What is asked.
    pub question: Question,
    /// What follows the tag.
    pub body: &'a [u8],
    /// If set, the answer may show only what is theirs.
    pub teams: Option<Teams>,
}

/// The teams to which a [`Request`] is limited.
#[derive(Debug, Clone, Default)]
pub struct Teams {
    /// Their names.
    pub names: Vec<String>,
    /// In the order of `names`. Nodes below level 14 send none.
    pub uids: Vec<String>,
}

/// Wraps a request that has [`Teams`].
#[derive(Clone, PartialEq, Message)]
struct Limited {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
    #[prost(bytes = "vec", tag = "2")]
    request: Vec<u8>,
    #[prost(string, repeated, tag = "3")]
    uids: Vec<String>,
}

impl<'a> Request<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let request = [self.question.tag(), self.body].concat();
        let Some(Teams { names, uids }) = self.teams.clone() else { return request };
        [&LIMITED[..], &Limited { names, request, uids }.encode_to_vec()].concat()
    }

    fn decode(bytes: &'a [u8]) -> Result<Self, Unanswered> {
        let (tag, body) = bytes.split_at_checked(TAG_BYTES).ok_or(Unanswered::Failed)?;
        // IDs are digests, of which one in three billion looks like a tag.
        if !tag.iter().all(|byte| byte.is_ascii_alphanumeric() || b" ,.".contains(byte)) {
            return Ok(Question::CounterNames.with(bytes));
        }
        let known = Question::ALL.iter().find(|question| question.tag() == tag);
        Ok(known.ok_or(Unanswered::TooOld)?.with(body))
    }
}

/// Why a member gave no answer. Each message ends a sentence that begins with the node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unanswered {
    /// It doesn't know the question.
    #[error("runs an older version")]
    TooOld,
    /// It can't answer yet.
    #[error("is starting")]
    Starting,
    /// It couldn't read the request, or its handler failed or panicked.
    #[error("has failed to answer")]
    Failed,
    /// It is down, cut off or slow. The text has the details.
    #[error("doesn't answer")]
    Silent(String),
}

/// What has become of a question at one member.
pub type Outcome = Result<Bytes, Unanswered>;

/// What a [`Handler`] returns.
pub type Reply = Result<Vec<u8>, Unanswered>;

/// Answers questions. It runs on a blocking thread, since it may take longer than Raft should wait.
pub type Handler = Box<dyn Fn(Request<'_>) -> Reply + Send + Sync>;

impl Replica {
    /// Sets what answers questions. Until then, this node is [`Unanswered::Starting`].
    pub fn serve_questions(&self, handler: Handler) {
        self.inner.questions.set(handler).ok(); // once is enough
    }

    /// Asks one member, which may be this node, at the address that the group has for it.
    pub fn ask<'a>(&'a self, member: &'a Member, request: &'a Request<'a>) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            let reply = self.send_question(member, request.encode()).await?;
            let empty = request.question.empty_reply();
            if !reply.is_empty() || empty == Empty::Answer {
                return Ok(reply);
            }

            if member.id != self.inner.node_id {
                self.check_can_answer(member, request.question).await?;
            }
            if empty == Empty::Failure { Err(Unanswered::Failed) } else { Ok(reply) }
        })
    }

    /// Asks all members at once, and returns the ID and the outcome of each.
    pub async fn ask_all(&self, request: &Request<'_>) -> Vec<(u64, Outcome)> {
        self.ask_unless_silent(request, &mut BTreeSet::new()).await
    }

    /// The same for a series of questions that waits for a silent member only once. `silent` collects their IDs.
    pub fn ask_unless_silent<'a>(
        &'a self,
        request: &'a Request<'a>,
        silent: &'a mut BTreeSet<u64>,
    ) -> BoxFuture<'a, Vec<(u64, Outcome)>> {
        Box::pin(async move {
            let skipped = &*silent;
            let asking = self.known_members().into_iter().map(|member| async move {
                if skipped.contains(&member.id) {
                    return (member.id, Err(Unanswered::Silent("it was silent before".to_owned())));
                }
                (member.id, self.ask(&member, request).await)
            });
            let outcomes = join_all(asking).await;

            for (id, outcome) in &outcomes {
                if matches!(outcome, Err(Unanswered::Silent(_))) {
                    silent.insert(*id);
                }
            }
            outcomes
        })
    }

    pub(crate) async fn send_question(&self, member: &Member, request: Vec<u8>) -> Outcome {
        if member.id == self.inner.node_id {
            return self.answer_question(request.into()).await.map(Bytes::from);
        }
        let target = Some((member.id, BasicNode::new(&member.address)));
        match self.send(target, Method::Inspect, request, Instant::now() + STATUS_WITHIN).await {
            Some(Ok(reply)) => Ok(reply),
            Some(Err(LinkError::Unanswered(why))) => Err(why),
            Some(Err(error)) => Err(Unanswered::Silent(error.into_reason())),
            None => Err(Unanswered::Silent("this node has no cluster address".to_owned())),
        }
    }

    /// Explains an older node's empty reply by its status. That shows neither a panic, nor a start that has ended since the reply.
    async fn check_can_answer(&self, member: &Member, question: Question) -> Result<(), Unanswered> {
        let status = self.ask_status(member).await.map_err(|error| Unanswered::Silent(error.to_string()))?;
        if Level(status.level) < question.level() {
            return Err(Unanswered::TooOld);
        }
        // A node begins to report this index when it sets its handler.
        if status.decided == 0 { Err(Unanswered::Starting) } else { Ok(()) }
    }

    pub(crate) async fn answer_question(&self, bytes: Bytes) -> Reply {
        let inner = self.inner.clone();
        let answering = move || {
            let handler = inner.questions.get().ok_or(Unanswered::Starting)?;
            let Some(limited) = bytes.strip_prefix(LIMITED) else { return handler(Request::decode(&bytes)?) };
            let Limited { names, request, uids } = Limited::decode(limited).map_err(|_| Unanswered::Failed)?;
            handler(Request { teams: Some(Teams { names, uids }), ..Request::decode(&request)? })
        };
        spawn_blocking(answering).await.unwrap_or(Err(Unanswered::Failed))
    }
}
