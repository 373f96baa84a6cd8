//! The portal's only way to a Service: requests of its visitor, which the node's worker takes through the pipeline.

use std::sync::Arc;

use octelium_actors::{
    router::{EffectiveConfig, Route},
    sessions::{SessionEntry, entry::LiveToken},
};
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

/// A person, and a Service that they may use.
#[derive(Clone)]
pub struct Target {
    pub session: Arc<SessionEntry>,
    pub token: LiveToken,
    pub route: Arc<Route>,
}

/// Asks for a Service's list of models or of tools.
pub struct Question {
    pub target: Target,
    pub wants_tools: bool,
    pub reply: oneshot::Sender<Result<Listed, Problem>>,
}

#[derive(Default)]
pub struct Listed {
    pub models: Vec<String>,
    /// The configuration that has those models.
    pub config: Option<Arc<EffectiveConfig>>,
    pub tools: Vec<Value>,
}

/// Why a Service gave no list. What isn't known is empty.
#[derive(Default)]
pub struct Problem {
    pub message: String,
    /// That of the request's record.
    pub id: String,
    pub code: &'static str,
    /// Where the person approves the request, or connects their account.
    pub link: String,
}

/// A call of the playground that has passed the portal's checks. The worker makes it, and streams the answer.
pub struct Play {
    pub target: Target,
    pub wanted: Wanted,
}

pub enum Wanted {
    /// `turns` are the person's and the model's, in turn.
    Chat {
        model: String,
        system: String,
        turns: Vec<String>,
    },
    Tool {
        name: String,
        arguments: Value,
        schema: Value,
    },
}

pub struct Gateway {
    questions: mpsc::Sender<Question>,
    /// Whether the browser speaks TLS with this node, and so sees its certificates.
    pub(crate) is_tls: bool,
}

impl Gateway {
    /// A client, and its questions.
    pub fn channel(is_tls: bool) -> (Self, mpsc::Receiver<Question>) {
        let (questions, receiver) = mpsc::channel(1);
        (Self { questions, is_tls }, receiver)
    }

    pub(crate) async fn list(&self, target: &Target, wants_tools: bool) -> Result<Listed, Problem> {
        let (reply, answer) = oneshot::channel();
        self.questions.send(Question { target: target.clone(), wants_tools, reply }).await.ok(); // the answer fails too
        answer.await.unwrap_or_else(|_| Err(Problem::default()))
    }
}
