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
    /// An SVG path of 24 by 24.
    pub icon: &'static str,
    /// The page is for those who may call any of these.
    pub methods: &'static [&'static str],
}

pub static ALL: &[Section] = &[
    Section {
        path: "/console",
        label: "Overview",
        icon: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
        methods: &[GET_TRAFFIC.path, api::LIST_SERVICE_HEALTH.path],
    },
    Section {
        path: "/console/services",
        label: "Services",
        icon: "M12 3l9 5-9 5-9-5zM3 12l9 5 9-5M3 16l9 5 9-5",
        methods: &[api::LIST_SERVICE.path],
    },
    Section {
        path: "/console/traffic",
        label: "Traffic",
        icon: "M3 12h4l3-8 4 16 3-8h4",
        methods: &[api::READ_ACCESS_LOG.path],
    },
    Section {
        path: "/console/tasks",
        label: "Tasks",
        icon: "M4 6l1.5 1.5L8.5 4.5M4 12l1.5 1.5 3-3M4 18h4M12 6h8M12 12h8M12 18h8",
        // Every Session may call `ListTasks`, and has its own in the portal.
        methods: &[api::READ_ACCESS_LOG.path, api::LIST_SESSION.path],
    },
    Section {
        path: "/console/why",
        label: "Why",
        icon: "M3 12a9 9 0 1 0 18 0a9 9 0 1 0-18 0M9.5 9.5a2.5 2.5 0 1 1 3.6 2.2c-.7.4-1.1.9-1.1 1.8M12 16.8v.1",
        methods: &[api::EXPLAIN_DECISION.path],
    },
    Section {
        path: "/console/models",
        label: "Models",
        icon: "M11 5q1 7 8 8-7 1-8 8-1-7-8-8 7-1 8-8zM19 3v4M17 5h4",
        methods: &[
            "/octelium.control.v1.ControlService/SummarizeUsage",
            "/octelium.control.v1.ControlService/ListRateLimits",
            "/octelium.control.v1.ControlService/ListTargets",
        ],
    },
    Section {
        path: "/console/spending",
        label: "Spending",
        icon: "M12 3v18M16.5 7.5c-.6-1.3-2.2-2-4.5-2-2.6 0-4.5 1.2-4.5 3.2 0 4.6 9 2 9 6.6 0 2-1.9 3.2-4.5 3.2-2.3 0-3.9-.7-4.5-2",
        methods: &[super::spending::SUMMARIZE_USAGE.path],
    },
    Section {
        path: "/console/people",
        label: "People and keys",
        icon: "M5.5 8a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0M2.5 20a6.5 5.5 0 0 1 13 0M16 4.7a3.5 3.5 0 0 1 0 6.6M18 15a6 5.5 0 0 1 3.5 5",
        methods: &[api::LIST_USER.path, api::LIST_SESSION.path, api::LIST_CREDENTIAL.path],
    },
    Section {
        path: "/console/teams",
        label: "Teams",
        icon: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
        methods: &[super::profile::team::LIST_NAMESPACE.path],
    },
    Section {
        path: "/console/access",
        label: "Access",
        icon: "M12 3l8 3v6c0 4.5-3.2 7.7-8 9-4.8-1.3-8-4.5-8-9V6zM8.5 12l2.5 2.5 4.5-5",
        methods: &[super::review::LIST_ACCESS.path],
    },
    Section {
        path: "/console/notifications",
        label: "Notifications",
        icon: "M6 17v-6a6 6 0 0 1 12 0v6l1.5 1.5h-15zM10 21h4",
        // Every Session may call `ListEvents`, so these are for whoever has the Overview, or Notifiers.
        methods: &[super::notifications::LIST_NOTIFIER.path, GET_TRAFFIC.path, api::LIST_SERVICE_HEALTH.path],
    },
    Section {
        path: "/console/resources",
        label: "Resources",
        icon: "M6 3h8l5 5v13H6zM14 3v5h5M9.5 13h6M9.5 17h4",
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
        icon: "M4 4h16v6H4zM4 14h16v6H4zM7.5 7h.1M7.5 17h.1",
        methods: &[api::GET_CLUSTER.path, api::LIST_CERTIFICATES.path],
    },
    Section {
        path: "/console/changes",
        label: "Changes",
        icon: "M4 12a8 8 0 1 0 2.5-5.8L4 8.5M4 4v4.5h4.5M12 8v4.5l3 1.5",
        methods: &[api::LIST_REVISIONS.path],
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
