//! Gives Credentials the keys that their holders already have: `ImportKeys`. See [`octelium_tokens::imported`].
//!
//! Thousands of Sessions don't fit into one log entry, so they are made in parts. No key leads to its Session before the last entry,
//! which writes the records of all.

use std::{collections::HashSet, sync::Arc};

use octelium_api::{
    Kind, Object,
    control::{
        ImportKeysRequest, ImportKeysResponse, ImportedKey, ImportedKeyResult, imported_key_result::State as KeyState,
    },
    core::Session,
    imported_key::{Digest, parse_digest},
};
use octelium_consensus::{
    State, Write,
    spawn::spawn_blocking,
    state::{
        Term,
        keyspace::{IMPORTED_KEYS, PEPPERS},
    },
};
use octelium_tokens::{
    generate_key,
    imported::{Peppers, record},
    seal,
};
use tonic::Code;
use uuid::Uuid;

use super::{credential, generate, makers, session};
use crate::{
    Inner,
    change::{
        memory,
        plan::{Actor, Plan, key},
        rejection::Rejection,
        rights::{Action, CORE, Verb},
        store::Store,
        upgrade,
    },
};

/// Their records fit into one log entry.
const KEYS_MAX: usize = 100_000;
const PART_LENGTH_MAX: usize = 1_000;
/// The memory for each key of the call, and for each of the part that is being planned.
const KEY_BYTES: usize = 512;
const PLANNED_KEY_BYTES: usize = 32 << 10;
const JOB: &str = "this import";
/// An import gives a token too, so the rules about this method hold for it.
const GENERATE: &str = "GenerateCredentialToken";

/// A key of the request.
struct Wanted {
    index: usize,
    name: String,
    digest: Digest,
    again: bool,
}

/// What a request would do.
#[derive(Default)]
struct Survey {
    results: Vec<ImportedKeyResult>,
    new: Vec<Wanted>,
}

/// Imports all keys of the request that are new, or none.
pub async fn keys(
    inner: &Arc<Inner>,
    actor: &Actor,
    request: ImportKeysRequest,
) -> Result<ImportKeysResponse, Rejection> {
    if request.keys.len() > KEYS_MAX {
        return Err(Rejection::at("keys", format!("{} keys; at most {KEYS_MAX}", request.keys.len())));
    }
    // An ended key has its record, so it would work before the others.
    if request.again && request.keys.len() > 1 {
        return Err(Rejection::at("again", "takes a single key"));
    }

    let store = &inner.store;
    store.catch_up().await?;
    upgrade::check_for(&store.replica, &[Write::PutKey { name: IMPORTED_KEYS.to_owned(), sealed: Vec::new() }]).await?;
    let _memory = memory::reserve(KEY_BYTES * request.keys.len(), JOB).await?;

    let is_dry_run = request.dry_run;
    let surveying = spawn_blocking({
        let inner = inner.clone();
        let actor = actor.clone();
        move || survey(&inner.store, &actor, request)
    });
    let interrupted = |_| Rejection::new(Code::Unavailable, "the check was interrupted");
    let Survey { results, new } = surveying.await.map_err(interrupted)??;

    let warning = if is_dry_run || new.is_empty() { None } else { Box::pin(write(store, actor, &new)).await? };
    Ok(ImportKeysResponse { results, warnings: Vec::from_iter(warning) })
}

/// Checks every key. It blocks.
fn survey(store: &Store, actor: &Actor, request: ImportKeysRequest) -> Result<Survey, Rejection> {
    let state = store.state();
    let peppers = Peppers::of(&state, &store.sealing);
    let limited_rights = actor.rights.as_deref().filter(|rights| !rights.may(CORE, GENERATE));
    let mut names = HashSet::new();
    let mut digests = HashSet::new();
    let mut survey = Survey::default();

    for (index, ImportedKey { name, sha256 }) in request.keys.into_iter().enumerate() {
        let malformed = || Rejection::at(format!("keys[{index}].sha256"), "must be 64 hexadecimal digits");
        let wanted = Wanted { index, name, digest: parse_digest(&sha256).ok_or_else(malformed)?, again: request.again };
        if !names.insert(wanted.name.clone()) || !digests.insert(wanted.digest) {
            return Err(wanted.refusal("has the name or the digest of an earlier key"));
        }

        // What a clone has decoded is freed with it.
        let state = &State::clone(&state);
        let stored = state.by_name(Kind::Credential, &wanted.name);
        let named = Action::named(Verb::Update, Kind::Credential, &wanted.name);
        let action = stored.map_or(named, |stored| Action::on(Verb::Update, &stored.object));
        if limited_rights.is_some_and(|rights| !rights.allows_by(CORE, GENERATE, action)) {
            let message =
                format!("you may not call {GENERATE} for Credential `{}`, which an import needs", wanted.name);
            return Err(Rejection::new(Code::PermissionDenied, message));
        }

        let result = wanted.result(state, &peppers)?;
        if matches!(result.state(), KeyState::New | KeyState::NameTaken) && !request.dry_run {
            wanted.check_credential(store, state, &result)?;
            survey.new.push(wanted);
        }
        survey.results.push(result);
    }
    Ok(survey)
}

/// Returns the warning that this has ended the way back to an earlier release, if it has.
async fn write(store: &Store, actor: &Actor, new: &[Wanted]) -> Result<Option<String>, Rejection> {
    let warning = store.change(actor, |plan| ensure_pepper(store, plan)).await?.proposal.way_back_warning;

    let mut ids = Vec::new();
    for part in new.chunks(PART_LENGTH_MAX) {
        let _memory = memory::reserve(PLANNED_KEY_BYTES * part.len(), JOB).await?;
        let done = store.change(actor, |plan| {
            if new.len() > 1 {
                plan.mark_as_part();
            }
            let peppers = Peppers::of(plan.state(), &store.sealing);
            part.iter().map(|wanted| wanted.enter(store, plan, &peppers)).collect::<Result<Vec<_>, _>>()
        });
        ids.extend(done.await?.value);
    }

    let done = store.change(actor, |plan| {
        // With a record and no Session, a key would have ended before it ever worked.
        if let Some(index) = ids.iter().position(|id| plan.state().row(Kind::Session, &id.to_string()).is_none()) {
            return Err(new[index].refusal("has lost its token meanwhile; try again"));
        }
        for name in ids.iter().map(|id| record(*id)) {
            plan.key(Write::PutKey { sealed: seal::seal_key(&store.sealing, &name, b""), name });
        }
        Ok(())
    });
    done.await?;
    Ok(warning)
}

fn ensure_pepper(store: &Store, plan: &mut Plan) -> Result<(), Rejection> {
    if plan.state().key_names(PEPPERS).next().is_none() {
        let (_, pepper) = generate_key(0).map_err(|error| Rejection::new(Code::Internal, error.to_string()))?;
        // A restore would replace one of the same name.
        let name = format!("{PEPPERS}{}", Uuid::now_v7().simple());
        plan.key(Write::PutKey { sealed: seal::seal_key(&store.sealing, &name, &pepper), name });
    }
    Ok(())
}

impl Wanted {
    fn refusal(&self, problem: &str) -> Rejection {
        Rejection::at(format!("keys[{}]", self.index), format!("Credential `{}` {problem}", self.name))
    }

    /// Its ID and the name of its Credential, if it has a Session.
    fn holder<'s>(&self, state: &'s State, peppers: &Peppers) -> Option<(Uuid, &'s str)> {
        peppers.ids(&self.digest).find_map(|id| match &state.get(Kind::Session, &id.to_string())?.object {
            Object::Session(Session { status: Some(status), .. }) => Some((id, &*status.credential_ref.as_ref()?.name)),
            _ => None,
        })
    }

    fn result(&self, state: &State, peppers: &Peppers) -> Result<ImportedKeyResult, Rejection> {
        let holder = self.holder(state, peppers).map(|(_, name)| name);
        let found = match (peppers.find(state, &self.digest), holder) {
            (Some(_), Some(_)) => KeyState::Present,
            (Some(_), None) if !self.again => KeyState::Ended,
            // An import was interrupted.
            (None, Some(_)) => KeyState::New,
            (_, None) if self.is_name_taken(state) => KeyState::NameTaken,
            (None, None) => KeyState::New,
            (Some(id), None) => {
                // Limits would count the two as one.
                let mut rotated = state.with_term(Kind::Credential, Term::CountedAs(&id.to_string()));
                if let Some(other) = rotated.find(|other| other.object.name() != self.name) {
                    return Err(
                        self.refusal(&format!("can't have the key that `{}` has replaced", other.object.name()))
                    );
                }
                KeyState::New
            }
        };
        Ok(ImportedKeyResult { state: found.into(), name: holder.unwrap_or(&self.name).to_owned() })
    }

    fn is_name_taken(&self, state: &State) -> bool {
        let Some(stored) = state.by_name(Kind::Credential, &self.name) else { return false };
        let Object::Credential(credential) = &stored.object else { return true };
        let had_token = credential.status.as_ref().is_some_and(|status| status.total_rotations > 0);
        let has_token = state.count_owned_by(Kind::Session, stored.object.uid()) > 0;
        !key::is_key(credential) || key::is_personal(credential) || has_token || had_token && !self.again
    }

    /// It may be disabled: then its key works once an administrator has reviewed it.
    fn check_credential(&self, store: &Store, state: &State, result: &ImportedKeyResult) -> Result<(), Rejection> {
        let spec = state.by_name(Kind::Credential, &self.name).and_then(|stored| key::spec(&stored.object));
        match (spec, result.state()) {
            (None, _) => Err(self.refusal("doesn't exist, or is no API_KEY")),
            (_, KeyState::NameTaken) => Err(self.refusal("has or had another token")),
            (_, KeyState::Unset | KeyState::Present | KeyState::Ended) => {
                Err(self.refusal("has a key that another call has imported meanwhile; try again"))
            }
            (_, KeyState::New) if result.name != self.name => {
                Err(self.refusal(&format!("can't have the key of `{}`; delete that first", result.name)))
            }
            (Some(spec), KeyState::New) if credential::is_expired(spec, store.now()) => {
                Err(self.refusal("has expired"))
            }
            (Some(_), KeyState::New) => Ok(()),
        }
    }

    /// Makes it the token of its Credential, and returns its ID.
    fn enter(&self, store: &Store, plan: &mut Plan, peppers: &Peppers) -> Result<Uuid, Rejection> {
        let state = plan.shared_state();
        self.check_credential(store, &state, &self.result(&state, peppers)?)?;
        if let Some((id, _)) = self.holder(&state, peppers) {
            return Ok(id);
        }

        let id = peppers.find(&state, &self.digest).or_else(|| peppers.ids(&self.digest).next());
        let id = id.ok_or_else(|| Rejection::new(Code::Internal, "the cluster's pepper can't be opened"))?;
        let gone = || Rejection::not_found(Kind::Credential, &self.name);
        let stored = state.by_name(Kind::Credential, &self.name).ok_or_else(gone)?;
        let Object::Credential(mut credential) = stored.object.clone() else { return Err(gone()) };
        let user = key::spec(&stored.object).and_then(|spec| state.by_name(Kind::User, &spec.user));
        let Some(Object::User(user)) = user.map(|stored| &stored.object) else { return Err(gone()) };
        session::check_team(&state, user).map_err(|cause| self.refusal(&format!("gets no token: {cause}")))?;

        let status = credential.status.get_or_insert_default();
        generate::renew(status, plan);
        status.token_id = id.to_string();
        status.imported_token_id = id.to_string();
        if status.counted_session_uid.is_empty() {
            status.counted_session_uid = id.to_string();
        }

        let session = plan.make(key::session_of(plan, &credential, user));
        plan.edit(stored, credential);
        makers::record(plan, &store.views.policies, stored, Some(&session))?;
        Ok(id)
    }
}
