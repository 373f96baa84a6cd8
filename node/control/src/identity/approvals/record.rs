//! An approval as the state holds it: two sealed keys, so that neither lists nor decisions touch a large call.
//!
//! `approval/TEAM/USER/REQUEST` has the [`Record`]. `REQUEST` stands for all that the approval is bound to, so repeats find it, and
//! simultaneous ones compete for one key. The same name with `/ID` has the whole call and its headers, until it is used or rejected.

use octelium_actors::sessions::UserEntry;
use octelium_api::{
    Kind, Object,
    text::shorten,
    user::{
        Approval,
        approval::{self, Call},
    },
};
use octelium_consensus::{SealingKey, State, Write, seal::head, state::keyspace};
use octelium_tokens::seal;
use prost::Message;

use super::approver;
use crate::{change::clock::Now, identity::auth::session};

pub const PREFIX: &str = keyspace::APPROVALS;
/// What a key counts as at least, so that the bounds on bytes also bound the number of keys.
const KEY_BYTES_MIN: usize = 4 << 10;
const ABRIDGED_BYTES_MAX: usize = 200;

#[derive(Clone, Message)]
pub struct Record {
    /// Its call is [`abridged`]. Its state is PENDING until it is rejected or used: see [`Self::present`].
    #[prost(message, required, tag = "1")]
    pub approval: Approval,
    /// The uid of the User who has agreed to each step; empty if nobody has.
    #[prost(string, repeated, tag = "2")]
    pub approvers: Vec<String>,
    #[prost(message, required, tag = "3")]
    pub asker: Asker,
    /// How long people have to answer, and then the caller to repeat the request.
    #[prost(int64, tag = "4")]
    pub life_seconds: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub digest: Vec<u8>,
    /// Empty below level 14.
    #[prost(message, required, tag = "6")]
    pub parties: Parties,
}

/// The uids of what an approval names beside its caller. It ends with any of them, so no namesake sees or decides it.
#[derive(Clone, Message)]
pub struct Parties {
    #[prost(string, repeated, tag = "1")]
    pub services: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    pub groups: Vec<String>,
    /// Those whose rules ask.
    #[prost(string, repeated, tag = "3")]
    pub teams: Vec<String>,
}

impl Parties {
    fn exist(&self, state: &State) -> bool {
        let all = [(Kind::Service, &self.services), (Kind::Group, &self.groups), (Kind::Namespace, &self.teams)];
        all.into_iter().all(|(kind, uids)| uids.iter().all(|uid| state.get(kind, uid).is_some()))
    }
}

/// Follows the [`Call`] in its key, as a field that a `Call` skips: it may have credentials, which no approver gets.
#[derive(Clone, Message)]
pub struct Unshown {
    /// Set if the approval is bound to the content alone. Since level 14.
    #[prost(bytes = "vec", optional, tag = "1000")]
    pub headers: Option<Vec<u8>>,
}

/// Who asks, by uids.
#[derive(Clone, Message)]
pub struct Asker {
    #[prost(string, tag = "1")]
    pub user: String,
    /// Empty for a bearer JWT, whose Session isn't stored.
    #[prost(string, tag = "2")]
    pub session: String,
    /// The Credential that has made the Session, if one has.
    #[prost(string, tag = "3")]
    pub credential: String,
    /// Who has made its token, with spaces between them. Empty if that may be any owner of its team.
    #[prost(string, tag = "4")]
    pub makers: String,
    /// For a browser: when it has logged in.
    #[prost(int64, optional, tag = "5")]
    pub browser_since_unix: Option<i64>,
    /// Whether the person has sent it from the playground. Since level 14.
    #[prost(bool, tag = "6")]
    pub is_from_portal: bool,
    /// For a task: the Session that has started its chain. Since level 19.
    #[prost(string, tag = "7")]
    pub root: String,
}

impl Record {
    /// Whether it has expired, or its caller or another party is gone.
    pub fn is_over(&self, state: &State, now: Now) -> bool {
        let has_caller = match state.get(Kind::Session, &self.asker.session).map(|stored| &stored.object) {
            Some(Object::Session(session)) => session::is_live(session, now),
            _ => self.asker.session.is_empty() && state.get(Kind::User, &self.asker.user).is_some(),
        };
        !has_caller || !self.parties.exist(state) || self.approval.expires_at.is_none_or(|at| at.seconds <= now.unix())
    }

    /// As it counts at `state`: without the agreements of those who could no longer give them.
    pub fn present(&self, state: &State) -> Approval {
        let mut approval = self.approval.clone();
        if approval.state() == approval::State::Pending {
            for (step, uid) in approval.steps.iter_mut().zip(&self.approvers) {
                if !approver::still_counts(state, step, uid) {
                    (step.approved_by, step.approved_at) = Default::default();
                }
            }
            if !approval.steps.is_empty() && approval.steps.iter().all(|step| step.approved_at.is_some()) {
                approval.set_state(approval::State::Approved);
            }
        }
        approval
    }
}

/// What lists show of a call.
pub fn abridged(call: &Call) -> Call {
    let short = |text: &String| shorten(text, ABRIDGED_BYTES_MAX);
    let [service, mcp_service, mcp_method, mcp_name] =
        [&call.service, &call.mcp_service, &call.mcp_method, &call.mcp_name].map(short);
    let [operation, summary, method, target] = [&call.operation, &call.summary, &call.method, &call.target].map(short);
    Call { service, mcp_service, mcp_method, mcp_name, operation, summary, method, target, ..Call::default() }
}

/// Begins the keys of a team's Users.
pub fn team_prefix(team: &str) -> String {
    format!("{PREFIX}{team}/")
}

/// Begins the keys of a User.
pub fn user_prefix(user: &UserEntry) -> String {
    format!("{}{}/", team_prefix(user.team().unwrap_or("-")), user.reference.uid)
}

/// The name of the record, and the ID, if this is the key of a call.
fn split(name: &str) -> Option<(&str, &str)> {
    name.rsplit_once('/').filter(|(record, _)| record.matches('/').count() == 3)
}

/// The names of the records that begin with `prefix`.
pub fn names<'s>(state: &'s State, prefix: &'s str) -> impl Iterator<Item = &'s str> {
    state.key_names(prefix).filter(|name| split(name).is_none())
}

/// What so many bytes count as in one key.
pub fn charged(bytes: usize) -> usize {
    bytes.max(KEY_BYTES_MIN)
}

/// What the keys that begin with `prefix` count as.
pub fn bytes(state: &State, prefix: &str) -> usize {
    state.keys_with(prefix).map(|(_, sealed)| charged(sealed.len())).sum()
}

/// A record with its place.
#[derive(Clone)]
pub struct Kept {
    pub name: String,
    /// What tells this version from all others; `None` if there is none yet.
    pub version: Option<Vec<u8>>,
    pub record: Record,
}

impl Kept {
    /// A damaged record reads as one that is over.
    pub fn open(state: &State, sealing: &SealingKey, name: &str) -> Option<Self> {
        let sealed = state.key(name)?;
        let record = seal::open_key(sealing, name, sealed).and_then(|bytes| Record::decode(bytes.as_slice()).ok());
        Some(Self { name: name.to_owned(), version: Some(head(sealed).to_vec()), record: record.unwrap_or_default() })
    }

    pub fn by_id(state: &State, sealing: &SealingKey, id: &str) -> Option<Self> {
        let (name, _) =
            state.key_names(PREFIX).filter(|name| name.ends_with(id)).filter_map(split).find(|it| it.1 == id)?;
        Self::open(state, sealing, name).filter(|kept| kept.record.approval.id == id)
    }

    fn call_name(&self) -> String {
        format!("{}/{}", self.name, self.record.approval.id)
    }

    /// The whole call; `None` once it is used or rejected.
    pub fn call(&self, state: &State, sealing: &SealingKey) -> Option<(Call, Unshown)> {
        let name = self.call_name();
        let bytes = seal::open_key(sealing, &name, state.key(&name)?).filter(|bytes| !bytes.is_empty())?;
        Call::decode(bytes.as_slice()).ok().zip(Unshown::decode(bytes.as_slice()).ok())
    }

    /// The write that stores the record, unless another has come first. Each sealing has its own nonce, so no two writes are equal.
    pub fn put(&self, sealing: &SealingKey) -> Write {
        let sealed = seal::seal_key(sealing, &self.name, &self.record.encode_to_vec());
        Write::PutKeyIf { name: self.name.clone(), was: self.version.clone(), sealed }
    }

    /// The write that stores the call. With `None` it forgets the call, and the key stays for [`Self::by_id`].
    pub fn put_call(&self, sealing: &SealingKey, call: Option<(&Call, &Unshown)>) -> Write {
        let bytes = call.map(|(call, unshown)| [call.encode_to_vec(), unshown.encode_to_vec()].concat());
        let name = self.call_name();
        Write::PutKey { sealed: seal::seal_key(sealing, &name, &bytes.unwrap_or_default()), name }
    }

    /// The writes that delete it. The first one fails if this node lags, and the key belongs to a newer approval.
    pub fn delete(&self, state: &State, sealing: &SealingKey) -> Vec<Write> {
        let keys = state.key_names(&self.name).map(|name| Write::DeleteKey { name: name.to_owned() });
        [self.put(sealing)].into_iter().chain(keys).collect()
    }
}
