//! The methods of the protocol.

use crate::Version;

macro_rules! methods {
    ($($method:ident = $name:literal),* $(,)?) => {
        /// What a request or notification asks for.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Method {
            $(#[doc = $name] $method,)*
            /// One that isn't known here, or none.
            Other,
        }

        impl Method {
            /// The one of this name.
            pub fn named(name: &str) -> Self {
                match name {
                    $($name => Self::$method,)*
                    _ => Self::Other,
                }
            }

            /// Its name; empty for [`Self::Other`].
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$method => $name,)*
                    Self::Other => "",
                }
            }

            /// The names of the methods for which [`Self::is_handshake`] holds.
            pub fn handshake_names() -> impl Iterator<Item = &'static str> {
                [$(Self::$method),*].into_iter().filter(|method| method.is_handshake()).map(Self::name)
            }
        }
    };
}

methods! {
    CallTool = "tools/call",
    Discover = "server/discover",
    Initialize = "initialize",
    Ping = "ping",
    ListTools = "tools/list",
    ListPrompts = "prompts/list",
    GetPrompt = "prompts/get",
    ListResources = "resources/list",
    ListTemplates = "resources/templates/list",
    ReadResource = "resources/read",
    Subscribe = "resources/subscribe",
    Unsubscribe = "resources/unsubscribe",
    Complete = "completion/complete",
    Listen = "subscriptions/listen",
    SetLevel = "logging/setLevel",
    GetTask = "tasks/get",
    UpdateTask = "tasks/update",
    CancelTask = "tasks/cancel",
    TaskResult = "tasks/result",
    ListTasks = "tasks/list",
    Initialized = "notifications/initialized",
    Cancelled = "notifications/cancelled",
    Progress = "notifications/progress",
    Log = "notifications/message",
    RootsChanged = "notifications/roots/list_changed",
    ToolsChanged = "notifications/tools/list_changed",
    PromptsChanged = "notifications/prompts/list_changed",
    ResourcesChanged = "notifications/resources/list_changed",
    ResourceUpdated = "notifications/resources/updated",
    Acknowledged = "notifications/subscriptions/acknowledged",
    TaskChanged = "notifications/tasks",
    TaskStatus = "notifications/tasks/status",
}

impl Method {
    /// Whether a client of this version can ask for it.
    pub fn exists_in(self, version: Version) -> bool {
        match self {
            Self::Discover | Self::Listen => version.is_modern(),
            Self::Initialize | Self::Ping | Self::SetLevel | Self::Subscribe | Self::Unsubscribe => {
                !version.is_modern()
            }
            Self::TaskResult | Self::ListTasks => !version.is_modern(),
            _ => true,
        }
    }

    /// Whether it is about the task that its `taskId` names.
    pub fn is_of_task(self) -> bool {
        matches!(self, Self::GetTask | Self::UpdateTask | Self::CancelTask | Self::TaskResult)
    }

    /// Whether it says that a server's list has changed.
    pub fn is_change_of_list(self) -> bool {
        matches!(self, Self::ToolsChanged | Self::PromptsChanged | Self::ResourcesChanged)
    }

    /// Whether it only leads to calls or follows from them, and starts no work of its own at a server.
    pub fn is_handshake(self) -> bool {
        !matches!(
            self,
            Self::CallTool | Self::GetPrompt | Self::ReadResource | Self::Subscribe | Self::Complete | Self::Other
        )
    }

    /// The member of a subscription's filter that asks for this notification.
    pub fn subscribed_by(self) -> Option<&'static str> {
        match self {
            Self::ToolsChanged => Some("toolsListChanged"),
            Self::PromptsChanged => Some("promptsListChanged"),
            Self::ResourcesChanged => Some("resourcesListChanged"),
            Self::ResourceUpdated => Some("resourceSubscriptions"),
            _ => None,
        }
    }
}
