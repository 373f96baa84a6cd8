//! Reads a running LiteLLM proxy. A list that is incomplete fails the import, since a missing row may be a restriction.

use anyhow::{Context, Result, bail, ensure};
use futures_util::{StreamExt, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::client::{Client, status};
use crate::{
    commands::import::installation::{APPS, Installation, ROWS_MAX},
    progress::Stages,
};

/// The proxy is serving its callers meanwhile.
const PAGES_AT_ONCE: usize = 4;
/// How often a list is read while rows come and go.
const READS_MAX: usize = 3;
const KEYS: &str = "/key/list?return_full_object=true&size=100&sort_by=token&sort_order=asc";
const USERS: &str = "/user/list?page_size=100&sort_by=user_id&sort_order=asc";
/// The largest page of apps that LiteLLM gives.
const APPS_IN_PAGE: usize = 100;
/// Older versions lack some of these.
const OPTIONAL: [&str; 9] = [
    "/credentials",
    "/router/settings",
    "/config/list?config_type=general_settings",
    "/get/allowed_ips",
    "/v2/guardrails/list",
    "/policies/attachments/list",
    "/access_group/list",
    "/tag/list",
    "/customer/list",
];

struct Reader<'a> {
    client: Client,
    stages: &'a mut Stages,
    installation: Installation,
}

/// Keys come first, so that all that they name exists by the time it is read.
pub(super) async fn read(client: Client, stages: &mut Stages) -> Result<Installation> {
    let mut reader = Reader { client, stages, installation: Installation::default() };
    reader.paged_table("keys", KEYS).await?;
    reader.paged_table("users", USERS).await?;
    reader.stages.say("reading teams, models and settings".to_owned());
    // Only LiteLLM's administrators get the budgets, so this also shows that the other lists are whole.
    reader.table("budgets", "/budget/list").await?;
    reader.table("teams", "/team/list").await?;
    for (table, route) in
        [("organizations", "/organization/list"), ("projects", "/project/list"), ("access_groups", "/v1/access_group")]
    {
        optional(reader.table(table, route).await)?;
    }
    reader.add_organizations_of_keys().await?;
    reader.add_permissions_of_teams().await?;
    reader.models().await?;
    let apps = reader.apps().await;
    reader.add_response(APPS, apps)?;

    for target in OPTIONAL {
        let route = target.split('?').next().unwrap_or(target);
        let response = reader.client.get(target).await;
        reader.add_response(route, response)?;
    }
    Ok(reader.installation)
}

impl Reader<'_> {
    fn add_response(&mut self, route: &'static str, response: Result<Value>) -> Result<()> {
        self.installation.forbidden.extend((status(&response) == Some(403)).then_some(route));
        self.installation.responses.insert(route, optional(response)?);
        Ok(())
    }

    /// This list states no total, so it ends with the first page that isn't full.
    async fn apps(&mut self) -> Result<Value> {
        let mut apps = Vec::new();
        while apps.len() <= ROWS_MAX {
            let target = format!("{APPS}?limit={APPS_IN_PAGE}&offset={}", apps.len());
            let Value::Array(page) = self.client.get(&target).await? else { bail!("GET {APPS}: expected a list") };
            let is_last = page.len() < APPS_IN_PAGE;
            apps.extend(page);
            if is_last {
                return Ok(apps.into());
            }
        }
        bail!("GET {APPS}: the list has more than {ROWS_MAX} rows")
    }

    async fn table(&mut self, table: &str, route: &str) -> Result<()> {
        let Value::Array(rows) = self.client.get(route).await? else { bail!("GET {route}: expected a list") };
        rows.into_iter().try_for_each(|row| self.installation.insert(table, row))
    }

    async fn paged_table(&mut self, table: &str, target: &str) -> Result<()> {
        let Self { client, stages, installation } = self;
        for _ in 0..READS_MAX {
            installation.table_mut(table).clear();
            let total = pages(client, target, table, &mut |row, total| {
                installation.insert(table, row)?;
                stages.count(table, installation.table(table).len(), total);
                Ok(())
            })
            .await?;
            if total == Some(installation.table(table).len()) {
                return Ok(());
            }
        }
        bail!("LiteLLM's pages of {table} don't add up; import again while nobody creates or deletes any")
    }

    /// The list of keys hides their organizations, but can be filtered by one.
    async fn add_organizations_of_keys(&mut self) -> Result<()> {
        for id in Vec::from_iter(self.installation.table("organizations").keys().cloned()) {
            let target = format!("{KEYS}&organization_id={}", utf8_percent_encode(&id, NON_ALPHANUMERIC));
            let keys = self.installation.table_mut("keys");
            let total = pages(&self.client, &target, "keys", &mut |row, _| {
                if let Some(key) = row["token"].as_str().and_then(|token| keys.get_mut(token)) {
                    key["organization_id"] = id.as_str().into();
                }
                Ok(())
            })
            .await?;
            ensure!(total.is_some(), "an organization's keys have changed meanwhile; import again");
        }
        Ok(())
    }

    /// The list of teams has only the IDs of their permissions.
    async fn add_permissions_of_teams(&mut self) -> Result<()> {
        for (id, team) in self.installation.table_mut("teams") {
            if team["object_permission_id"].is_string() && team["object_permission"].is_null() {
                let target = format!("/team/info?key_limit=1&team_id={}", utf8_percent_encode(id, NON_ALPHANUMERIC));
                let info = optional(self.client.get(&target).await)?;
                team["object_permission"] = info["team_info"]["object_permission"].clone();
            }
        }
        Ok(())
    }

    async fn models(&mut self) -> Result<()> {
        let models = &mut self.installation.models;
        let mut add = |row, _| {
            models.push(row);
            Ok(())
        };
        // The older route expands wildcards.
        let mut total = pages(&self.client, "/v2/model/info?size=1000", "data", &mut add).await;
        if status(&total) == Some(404) {
            total = pages(&self.client, "/model/info?size=1000", "data", &mut add).await;
        }
        ensure!(total? == Some(models.len()), "LiteLLM's pages of models don't add up; import again");
        Ok(())
    }
}

/// Gives `add` each row of the list `member`, with their number. Returns that number, unless it has changed on the way.
async fn pages(
    client: &Client,
    target: &str,
    member: &str,
    add: &mut dyn FnMut(Value, usize) -> Result<()>,
) -> Result<Option<usize>> {
    let get = async |page: usize| client.get(&format!("{target}&page={page}")).await;
    let total_of = |page: &Value| {
        let stated = page["total_count"].as_u64().or(page["total"].as_u64()).map(|total| total as usize);
        stated.or(page[member].as_array().map(Vec::len))
    };
    let first = get(1).await?;
    let total = total_of(&first).unwrap_or_default();
    ensure!(total <= ROWS_MAX, "GET {target}: the list has more than {ROWS_MAX} rows");
    let last = first["total_pages"].as_u64().map_or(1, |pages| total.min(pages as usize));

    let mut count = 0;
    let mut all = stream::iter([Ok(first)]).chain(stream::iter(2..=last).map(&get).buffered(PAGES_AT_ONCE));
    while let Some(page) = all.next().await {
        let mut page = page?;
        let is_steady = total_of(&page) == Some(total);
        let rows = page.get_mut(member).and_then(Value::as_array_mut);
        let rows = rows.with_context(|| format!("GET {target}: expected the list `{member}`"))?;
        count += rows.len();
        if !is_steady || count > total {
            return Ok(None);
        }
        rows.drain(..).try_for_each(|row| add(row, total))?;
    }
    Ok((count == total).then_some(total))
}

/// Nothing for a route that this version or its license lacks.
fn optional<T: Default>(result: Result<T>) -> Result<T> {
    if matches!(status(&result), Some(403..=405)) { Ok(T::default()) } else { result }
}
