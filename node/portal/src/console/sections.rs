//! The pages in the navigation, and who sees them.

use futures_util::future::join_all;
use octelium_control::login::CallingToken;

use super::{
    api::{self, Api},
    overview::GET_TRAFFIC,
};

pub struct Section {
    pub path: &'static str,
    pub label: &'static str,
    /// What the page of help says of it.
    pub purpose: &'static str,
    /// The page of the manual that explains it.
    pub manual: &'static str,
    /// The page is for those who may call any of these.
    pub methods: &'static [&'static str],
}

impl Section {
    pub fn manual_link(&self) -> String {
        octelium_api::manual::link("", self.manual)
    }
}

pub static ALL: &[Section] = &[
    Section {
        path: "/console",
        label: "Overview",
        purpose: "See what needs attention, this month's spending, and the traffic.",
        manual: "console.md",
        methods: &[GET_TRAFFIC.path, api::LIST_SERVICE_HEALTH.path],
    },
    Section {
        path: "/console/services",
        label: "Services",
        purpose: "Publish an API or an MCP server, and choose who may use it.",
        manual: "publish.md",
        methods: &[api::LIST_SERVICE.path],
    },
    Section {
        path: "/console/traffic",
        label: "Traffic",
        purpose: "Find a request by its caller, team, key or outcome, and open it.",
        manual: "records.md",
        methods: &[api::READ_ACCESS_LOG.path],
    },
    Section {
        path: "/console/tasks",
        label: "Tasks",
        purpose: "Follow one run of an agent, or stop it.",
        manual: "tasks.md",
        // Every Session may call `ListTasks`, and has its own in the portal.
        methods: &[api::READ_ACCESS_LOG.path, api::LIST_SESSION.path],
    },
    Section {
        path: "/console/why",
        label: "Why",
        purpose: "Paste a request's ID to see which rule decided it.",
        manual: "why.md",
        methods: &[api::EXPLAIN_DECISION.path],
    },
    Section {
        path: "/console/models",
        label: "Models",
        purpose: "Add providers and models, and see which ones fail.",
        manual: "models.md",
        methods: &[
            "/octelium.control.v1.ControlService/SummarizeUsage",
            "/octelium.control.v1.ControlService/ListRateLimits",
            "/octelium.control.v1.ControlService/ListTargets",
        ],
    },
    Section {
        path: "/console/spending",
        label: "Spending",
        purpose: "See who spent what, set budgets, and download a month as CSV.",
        manual: "usage.md",
        methods: &[super::spending::SUMMARIZE_USAGE.path],
    },
    Section {
        path: "/console/people",
        label: "Users and Groups",
        purpose: "Invite or lock a person, end a Session, and set up single sign-on.",
        manual: "login.md",
        methods: &[api::LIST_USER.path, api::LIST_SESSION.path, super::people::LIST_GROUP],
    },
    Section {
        path: "/console/keys",
        label: "Keys",
        purpose: "Create, lock or revoke a key, and see what each has spent.",
        manual: "access.md",
        methods: &[api::LIST_CREDENTIAL.path],
    },
    Section {
        path: "/console/teams",
        label: "Teams",
        purpose: "See a team's members, models, budget and calls.",
        manual: "teams.md",
        methods: &[super::profile::team::LIST_NAMESPACE.path],
    },
    Section {
        path: "/console/access",
        label: "Access",
        purpose: "Review who can reach what, and which rights go unused.",
        manual: "review.md",
        methods: &[super::review::LIST_ACCESS.path],
    },
    Section {
        path: "/console/notifications",
        label: "Notifications",
        purpose: "See what needs attention, and have it sent to you.",
        manual: "notifications.md",
        // Every Session may call `ListEvents`, so these are for whoever has the Overview, or Notifiers.
        methods: &[super::notifications::LIST_NOTIFIER.path, GET_TRAFFIC.path, api::LIST_SERVICE_HEALTH.path],
    },
    Section {
        path: "/console/resources",
        label: "Resources",
        purpose: "Read or edit any resource, also as YAML.",
        manual: "changing.md",
        methods: &[
            api::LIST_SERVICE.path,
            api::LIST_USER.path,
            api::LIST_CREDENTIAL.path,
            "/octelium.api.main.core.v1.MainService/ListPolicy",
            api::APPLY.path,
        ],
    },
    Section {
        path: "/console/cluster",
        label: "Cluster",
        purpose: "Check the nodes, their certificates and their limits.",
        manual: "cluster.md",
        methods: &[api::GET_CLUSTER.path, api::LIST_CERTIFICATES.path],
    },
    Section {
        path: "/console/changes",
        label: "Changes",
        purpose: "See who changed what, and roll it back.",
        manual: "changing.md#history",
        methods: &[api::LIST_REVISIONS.path],
    },
];

/// One entry of the navigation.
pub struct Group {
    pub label: &'static str,
    /// An SVG path of 24 by 24.
    pub icon: &'static str,
    /// The paths of its sections.
    pub paths: &'static [&'static str],
}

pub static GROUPS: &[Group] = &[
    Group { label: "Overview", icon: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z", paths: &["/console"] },
    Group { label: "Services", icon: "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5", paths: &["/console/services"] },
    Group {
        label: "AI",
        icon: "M11 5q1 7 8 8-7 1-8 8-1-7-8-8 7-1 8-8zM19 3v4M17 5h4",
        paths: &["/console/models", "/console/spending"],
    },
    Group {
        label: "Keys",
        icon: "M3.5 15.5a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0M11.2 12.3L20 3.5M16 7.5l3 3",
        paths: &["/console/keys"],
    },
    Group {
        label: "People",
        icon: "M5.5 8a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0M2.5 20a6.5 5.5 0 0 1 13 0M16 4.7a3.5 3.5 0 0 1 0 6.6M18 15a6 5.5 0 0 1 3.5 5",
        paths: &["/console/people", "/console/teams", "/console/access"],
    },
    Group {
        label: "Activity",
        icon: "M3 12h4l3-8 4 16 3-8h4",
        paths: &["/console/traffic", "/console/tasks", "/console/why", "/console/changes"],
    },
    Group {
        label: "System",
        icon: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.1M7.5 17h.1",
        paths: &["/console/cluster", "/console/notifications", "/console/resources"],
    },
];

pub(crate) async fn open_to(api: &Api, caller: CallingToken) -> Vec<&'static Section> {
    let mut asking = Vec::new();
    for section in ALL {
        asking.push(if_open(api, caller, section));
    }
    join_all(asking).await.into_iter().flatten().collect()
}

async fn if_open(api: &Api, caller: CallingToken, section: &'static Section) -> Option<&'static Section> {
    for path in section.methods {
        if api.may(caller, path).await {
            return Some(section);
        }
    }
    None
}
