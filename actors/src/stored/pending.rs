//! All that is needed to charge a batch, even once its caller's key, Groups and budgets are gone.

use octelium_consensus::{
    SealingKey, State, Write,
    state::{
        budgets::{Booking, Posting, Step, Unit},
        keyspace,
        usage::{Labels, Row, Sums},
    },
};

use super::{Origin, Provenance};

/// A batch that isn't charged yet. A background response counts as a batch of one request.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pending {
    /// Names it and its reservation. It is random, and its owner never sees it.
    #[prost(fixed64, tag = "1")]
    pub number: u64,
    /// Whose it is, and where.
    #[prost(message, required, tag = "2")]
    pub origin: Origin,
    /// The uid of the Session that created it.
    #[prost(string, tag = "3")]
    pub session_uid: String,
    /// When it was reserved, by the cluster's clock.
    #[prost(int64, tag = "4")]
    pub created_unix_nanos: i64,
    /// The same by [`super::Records::counted_unix`].
    #[prost(int64, tag = "5")]
    pub counted_unix: i64,
    /// Its row of usage, without model and end user.
    #[prost(message, required, tag = "6")]
    pub labels: Labels,
    /// What it has reserved.
    #[prost(message, repeated, tag = "7")]
    pub claims: Vec<Claim>,
    /// Its requests.
    #[prost(message, repeated, tag = "8")]
    pub parts: Vec<Part>,
    /// The wrapping sum of the hashes of all their `custom_id`s.
    #[prost(fixed64, tag = "9")]
    pub checksum: u64,
    /// Their standard path.
    #[prost(string, tag = "10")]
    pub path: String,
    /// For the [records](super::Record::notes) of the batch and its results.
    #[prost(bytes = "vec", tag = "11")]
    pub notes: Vec<u8>,
    /// At OpenAI, the ID of the file with its requests.
    #[prost(string, tag = "12")]
    pub input_file_id: String,
    /// The same for its results, once the owner knows it.
    #[prost(string, tag = "13")]
    pub output_file_id: String,
    /// The provider's ID; empty until that is known.
    #[prost(string, tag = "14")]
    pub id: String,
    /// Whether that ID was found only by the batch's size and time, so that it may be somebody else's.
    #[prost(bool, tag = "15")]
    pub is_presumed: bool,
    /// Presumed IDs that were wrong.
    #[prost(string, repeated, tag = "16")]
    pub foreign_ids: Vec<String>,
    /// Its age in seconds when its creation ended without a response.
    #[prost(int64, optional, tag = "17")]
    pub lost_at_seconds: Option<i64>,
    /// The time that the provider has for it.
    #[prost(int64, tag = "18")]
    pub window_seconds: i64,
    /// How often a caller has waited for it. Any change of the record makes the leader poll.
    #[prost(uint64, tag = "19")]
    pub waits: u64,
    /// Whether an operator has freed its reservation.
    #[prost(bool, tag = "20")]
    pub is_released: bool,
    /// Why the last polls failed, or empty.
    #[prost(string, tag = "21")]
    pub problem: String,
    /// Whether it is a background response. The next two fields are only for those.
    #[prost(bool, tag = "22")]
    pub is_background: bool,
    /// The most tokens that it can write.
    #[prost(uint64, tag = "23")]
    pub output_max: u64,
    /// Whether its owner wants to delete it, so that the leader cancels it.
    #[prost(bool, tag = "24")]
    pub is_unwanted: bool,
    /// For the records of the batch and its results. Nodes below level 20 drop this and the next field.
    #[prost(message, required, tag = "25")]
    pub provenance: Provenance,
    /// The IDs of the task that has created it and of those above that, the outermost first.
    #[prost(string, repeated, tag = "26")]
    pub tasks: Vec<String>,
}

/// A batch's part in one budget.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Claim {
    /// With the reserved amount.
    #[prost(message, required, tag = "1")]
    pub posting: Posting,
    /// Whether a budget of tokens counts input.
    #[prost(bool, tag = "2")]
    pub counts_input: bool,
    /// The same for output.
    #[prost(bool, tag = "3")]
    pub counts_output: bool,
    /// The places of the parts that it covers.
    #[prost(uint32, repeated, tag = "4")]
    pub parts: Vec<u32>,
}

/// The requests of a batch that have the same model, end user and budgets.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Part {
    /// The name that they ask for.
    #[prost(string, tag = "1")]
    pub model: String,
    /// The provider's name for it.
    #[prost(string, tag = "2")]
    pub target_model: String,
    /// On whose behalf they ask, or empty.
    #[prost(string, tag = "3")]
    pub end_user: String,
    /// What they are charged if their results can't be read.
    #[prost(message, required, tag = "4")]
    pub estimate: Sums,
    /// The hashes of their `custom_id`s. The largest part has none, and gets all other results.
    #[prost(fixed64, repeated, tag = "5")]
    pub hashes: Vec<u64>,
}

impl Claim {
    fn charge(&self, used: &Sums) -> u64 {
        match self.posting.name.unit() {
            Unit::MicroDollars => used.micro_dollars,
            Unit::Requests => used.requests,
            Unit::Tokens => (u64::from(self.counts_input) * used.input_tokens)
                .saturating_add(u64::from(self.counts_output) * used.output_tokens),
        }
    }
}

impl Pending {
    /// The name of such a record's key.
    pub fn key_of(owner: &str, number: u64) -> String {
        format!("{}{owner}/{number:016x}", keyspace::PENDING_BATCHES)
    }

    /// The owner in such a name.
    pub fn owner_in(key: &str) -> &str {
        key.split('/').nth(1).unwrap_or_default()
    }

    /// The name of its key.
    pub fn key(&self) -> String {
        Self::key_of(&self.origin.owner, self.number)
    }

    /// See [`super::replace`].
    pub fn write(&self, state: &State, sealing: &SealingKey) -> Write {
        super::replace(state, sealing, self.key(), self)
    }

    /// How many requests it has.
    pub fn requests(&self) -> u64 {
        self.parts.iter().map(|part| part.estimate.requests).sum()
    }

    /// Frees its reservation, and charges what each part has `used`.
    pub fn settlement(&self, used: &[Sums]) -> Write {
        let posting = |claim: &Claim| {
            let charges = claim.parts.iter().filter_map(|part| used.get(*part as usize)).map(|used| claim.charge(used));
            Posting { amount: charges.fold(0, u64::saturating_add), ..claim.posting.clone() }
        };
        let row = |(part, sums): (&Part, &Sums)| Row {
            labels: Labels { model: part.model.clone(), end_user: part.end_user.clone(), ..self.labels.clone() },
            sums: *sums,
        };
        Write::Book(Booking {
            id: self.number,
            step: Step::Settle.into(),
            postings: self.claims.iter().map(posting).collect(),
            rows: self.parts.iter().zip(used).filter(|(_, sums)| sums.requests > 0).map(row).collect(),
        })
    }
}
