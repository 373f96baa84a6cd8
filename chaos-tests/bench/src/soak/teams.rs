//! A team's owner invites a person, who joins, looks at their own usage, and is removed.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{
    caller::{Caller, Callers},
    control::CONTROL,
    get,
    http::FILLER,
};

pub fn start(callers: &mut Callers) {
    callers.add("teams: a member joins and is removed", 4000, join_and_remove);
}

async fn join_and_remove(caller: &mut Caller) -> Result<()> {
    let soak = caller.soak.clone();
    let owner = Some(soak.team_key.as_str());
    let person = Some(soak.colleague.as_str());
    let read = get("handbook", "/", &soak.colleague);

    let invitation = json!({ "team": "payments", "invite": ["mia@example.com"] });
    caller.member().call(owner, [CONTROL, "ChangeTeamMembers"], &invitation).await?;
    caller.expect(&read, 403, "").await?;

    caller.move_on();
    caller.member().call(person, [CONTROL, "JoinTeam"], &json!({ "team": "payments" })).await?;
    caller.expect(&read, 200, FILLER).await?;
    let usage = caller.member().call(person, [CONTROL, "SummarizeUsage"], &json!({ "by": ["user"] })).await?;
    ensure!(usage["isOwn"] == true && usage["rows"].is_null(), "a member who has spent nothing sees {usage}");

    caller.move_on();
    let removal = json!({ "team": "payments", "remove": ["mia"] });
    caller.member().call(owner, [CONTROL, "ChangeTeamMembers"], &removal).await?;
    caller.expect(&read, 403, "").await.map(drop)
}
