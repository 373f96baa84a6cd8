//! The flags with which `run` and `token` start a task.

use clap::builder::NonEmptyStringValueParser;
use octelium_api::{
    amount,
    control::{CreateTaskRequest, CreateTaskResponse},
    edition::Edition,
    user::GetStatusRequest,
};

use crate::{output, session::Cluster, targets, time};

/// The name of a task, and what it may do.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct Limits {
    /// What records and pages call the task
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: Option<String>,
    /// US dollars that the task may spend on models. They never renew
    #[arg(long, value_name = "DOLLARS", value_parser = dollars)]
    pub budget: Option<String>,
    /// Reserve each call's worst case, so that the budget is never exceeded
    #[arg(long, requires = "budget")]
    ceiling: bool,
    /// End the task after this time, such as 30m or 2h. Default: 8h
    #[arg(long = "for", value_name = "DURATION", value_parser = seconds)]
    seconds: Option<u32>,
    /// Allow only this Service. Repeatable, or separated by commas
    #[arg(long = "service", value_name = "NAME", value_delimiter = ',', value_parser = targets::service_name)]
    pub services: Vec<String>,
    /// Allow only this model; it may end with `*`. Repeatable, or separated by commas
    #[arg(long = "model", value_name = "NAME", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    pub models: Vec<String>,
    /// Allow only this MCP tool; it may end with `*`. Repeatable, or separated by commas
    #[arg(long = "tool", value_name = "NAME", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    tools: Vec<String>,
}

fn dollars(text: &str) -> Result<String, &'static str> {
    amount::dollars(text).ok_or("expected US dollars for the whole task, such as 5 or 0.50")
}

fn seconds(text: &str) -> Result<u32, String> {
    match u32::try_from(time::parse_span(text)?.as_secs()) {
        // The server would take it for the default.
        Ok(0) => Err(format!("`{text}` is less than a second")),
        seconds => seconds.map_err(|_| format!("`{text}` is too long")),
    }
}

impl Limits {
    /// The model, if the task may call just one.
    pub fn only_model(&self) -> Option<&str> {
        match self.models.as_slice() {
            [model] if !model.ends_with('*') => Some(model),
            _ => None,
        }
    }

    /// Starts the task.
    ///
    /// # Errors
    /// If nobody is logged in, or the server refuses.
    pub async fn start(&self, cluster: &mut Cluster, default_name: &str) -> anyhow::Result<CreateTaskResponse> {
        self.resume(cluster, default_name, &[], false).await
    }

    /// Starts it with the marks of the tasks that have these IDs. A sandbox needs `lists_all_endpoints`.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn resume(
        &self,
        cluster: &mut Cluster,
        default_name: &str,
        earlier: &[String],
        lists_all_endpoints: bool,
    ) -> anyhow::Result<CreateTaskResponse> {
        // A task ends with its parent, and a temporary Session would last only an hour.
        cluster.stay(None);
        let request = CreateTaskRequest {
            name: self.name.as_deref().unwrap_or(default_name).to_owned(),
            services: self.services.clone(),
            models: self.models.clone(),
            tools: self.tools.clone(),
            budget: self.budget.clone().unwrap_or_default(),
            is_ceiling: self.ceiling,
            duration_seconds: self.seconds.unwrap_or_default(),
            resumes: earlier.to_vec(),
            lists_all_endpoints,
        };
        let started = cluster.control(async |control| control.create_task(request.clone()).await).await?;

        if Box::pin(self.leaves_services_open(cluster)).await {
            output::warning(
                "in edition 1, --model and --tool limit only models and tools, and everything else stays open; add --service",
            );
        }
        Ok(started)
    }

    /// Whether its models or tools look like all that the task has, but aren't.
    async fn leaves_services_open(&self, cluster: &mut Cluster) -> bool {
        if !self.services.is_empty() || self.models.is_empty() && self.tools.is_empty() {
            return false;
        }
        let Ok(status) = cluster.user(async |user| user.get_status(GetStatusRequest {}).await).await else {
            return false;
        };

        let edition = status.cluster.and_then(|cluster| Edition::numbered(cluster.edition)).unwrap_or_default();
        let key = status.session.and_then(|session| session.status?.key);
        !edition.tasks_narrow_like_keys() && key.is_none_or(|key| key.services.len() != 1)
    }
}
