//! A handle resumes one of Gemini's conversations with all that was said, so callers get it only as an owned ID.

use crate::{
    Proxy,
    exchange::Exchange,
    llm::{
        plan::Candidate,
        stored::{self, Opened, Owner},
    },
    respond::{Code, Rejection},
};

/// Asked anew for each handle, which must carry the marks that the caller has by then.
async fn owner(proxy: &Proxy, outer: &Exchange, model: &str) -> Result<Option<Owner>, Rejection> {
    let route = outer.request.route.as_ref().expect("a call has a Service");
    Ok(Owner::of(proxy, outer, route).await?.map(|owner| owner.of_handles(model)))
}

/// Empty if it can't be sealed now, which tells the client that it can't resume from here.
pub(super) async fn seal(proxy: &Proxy, outer: &Exchange, model: &str, at: &Candidate, raw: &str) -> String {
    let owner = owner(proxy, outer, model).await.ok().flatten();
    owner.map(|owner| owner.seal(stored::home(&at.target.config.name), raw)).unwrap_or_default()
}

pub(super) async fn open(proxy: &Proxy, outer: &Exchange, model: &str, sealed: &str) -> Result<Opened, Rejection> {
    let opened = owner(proxy, outer, model).await?.and_then(|owner| owner.open(sealed));
    let cause = "the handle is unknown; use only one that this Service has given to you for this model";
    opened.ok_or_else(|| Rejection::new(Code::NotFound, cause))
}
