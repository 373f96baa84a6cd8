//! Does for the control plane what only a worker can, while a call lasts.

use std::{rc::Rc, time::Duration};

use futures_util::{FutureExt, future::LocalBoxFuture};
use http::Extensions;
use octelium_control::{ModelList, ModelListQuestion, ModelsQuestion, ToolsQuestion};
use octelium_proxy::{
    Proxy, boxed,
    exchange::{self, Exchange},
    playground::Visitor,
};
use tokio::{sync::mpsc, time::timeout};

use super::needs::Need;

/// How long a rehearsal waits for the lists of MCP servers. It then goes on without, so that a server which hangs stalls no
/// other explanation.
const LISTS_WITHIN: Duration = Duration::from_secs(10);

/// Lets a call with these `extensions` ask its questions. Returns what answers them; `None` if the method has none.
pub fn offer(
    need: Need,
    proxy: &Rc<Proxy>,
    exchange: &Exchange,
    extensions: &mut Extensions,
) -> Option<LocalBoxFuture<'static, ()>> {
    let (proxy, cause) = (proxy.clone(), || exchange.request.copy());
    Some(match need {
        Need::Tools => preview_tools(proxy, cause(), channel(extensions)).boxed_local(),
        Need::Models => check_models(proxy, (cause(), exchange.caller.clone()), channel(extensions)).boxed_local(),
        Need::ModelLists => list_models(proxy, cause(), exchange.caller.clone()?, channel(extensions)).boxed_local(),
        Need::Rehearsal => rehearse(proxy, channel(extensions)).boxed_local(),
        _ => return None,
    })
}

fn channel<Q: Send + 'static>(extensions: &mut Extensions) -> mpsc::Receiver<Q> {
    let (sender, questions) = mpsc::channel(1);
    extensions.insert(sender);
    questions
}

async fn preview_tools(proxy: Rc<Proxy>, cause: exchange::Request, mut questions: mpsc::Receiver<ToolsQuestion>) {
    if let Some(ToolsQuestion { service, session, with_definitions, reply }) = questions.recv().await {
        reply.send(boxed::preview_tools(&proxy, &cause, &service, session, with_definitions).await).ok(); // the call may have ended
    }
}

async fn check_models(
    proxy: Rc<Proxy>,
    (cause, caller): (exchange::Request, Option<exchange::Caller>),
    mut questions: mpsc::Receiver<ModelsQuestion>,
) {
    if let Some(ModelsQuestion { request, reply }) = questions.recv().await {
        let checked = boxed::check_models(&proxy, (&cause, caller), &request).await;
        reply.send(checked.map_err(|error| error.to_string())).ok(); // the call may have ended
    }
}

/// Sends the same requests as the portal's page of a Service, so both show the same names.
async fn list_models(
    proxy: Rc<Proxy>,
    cause: exchange::Request,
    caller: exchange::Caller,
    mut questions: mpsc::Receiver<ModelListQuestion>,
) {
    while let Some(ModelListQuestion { route, reply }) = questions.recv().await {
        let listed = match Visitor::new(&proxy, &cause, caller.clone(), route) {
            Ok(visitor) => visitor.models().await,
            Err(problem) => Err(problem),
        };
        let listed = listed.map(|(names, config)| ModelList { names, config });
        reply.send(listed.map_err(|problem| problem.message)).ok(); // the call may have ended
    }
}

async fn rehearse(proxy: Rc<Proxy>, mut questions: mpsc::Receiver<octelium_control::why::WorkerQuestion>) {
    if let Some((question, reply)) = questions.recv().await
        && let Ok(seen) = timeout(LISTS_WITHIN, boxed::rehearse(&proxy, &question)).await
    {
        reply.send(seen).ok(); // the call may have ended
    }
}
