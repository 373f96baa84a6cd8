//! The tasks of all Users that the visitor may see.

use super::{Console, Outcome, api, url};
use crate::{page, tasks::Visitor};

const UPDATE_SECONDS: u32 = 5;

pub fn link(id: &str) -> String {
    url("/console/tasks", &[("id", id)])
}

async fn visitor(console: &Console) -> Visitor<'_> {
    Visitor {
        may_end_others: console.may(api::DELETE_SESSION).await,
        api: &console.api,
        caller: console.caller,
        user: &console.surroundings.user,
        csrf: &console.surroundings.csrf,
        now_unix: console.now_unix(),
        is_in_console: true,
        has_portal: !console.surroundings.is_borrowed,
    }
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let (id, before, visitor) = (console.parameter("id"), console.parameter("before"), visitor(console).await);
    if id.is_empty() {
        // The search for ended tasks may open every file's index, so it isn't repeated.
        return Ok(console.page_every(0, "Tasks", &visitor.list(&before).await?));
    }
    let details = visitor.details(&id, &before).await?;
    let update_seconds = if details.is_running && before.is_empty() { UPDATE_SECONDS } else { 0 };
    Ok(console.page_every(update_seconds, &details.title, &details))
}

pub(crate) async fn act(console: &Console) -> Outcome {
    Ok(page::redirect(&visitor(console).await.act(&console.field("id"), &console.field("do")).await?))
}
