//! The methods of A2A, and their names in each version.

/// A version of A2A. A method's name tells which one a request has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// Names such as `message/send`.
    V0_3,
    /// Names such as `SendMessage`.
    V1_0,
}

impl Version {
    /// As the header `A2A-Version` has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::V0_3 => "0.3",
            Self::V1_0 => "1.0",
        }
    }
}

/// What a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// Begins or continues a task.
    SendMessage,
    /// Begins or continues a task, and streams its events.
    SendStreamingMessage,
    /// Reads a task.
    GetTask,
    /// Lists tasks.
    ListTasks,
    /// Cancels a task.
    CancelTask,
    /// Streams the events of a task that is under way.
    SubscribeToTask,
    /// Reads the card for callers who have logged in.
    GetExtendedAgentCard,
    /// Adds a receiver of push notifications.
    CreatePushConfig,
    /// Reads a receiver of push notifications.
    GetPushConfig,
    /// Lists the receivers of push notifications.
    ListPushConfigs,
    /// Removes a receiver of push notifications.
    DeletePushConfig,
}

/// The names in 1.0 and 0.3.
const NAMES: [(Method, &str, Option<&str>); 11] = [
    (Method::SendMessage, "SendMessage", Some("message/send")),
    (Method::SendStreamingMessage, "SendStreamingMessage", Some("message/stream")),
    (Method::GetTask, "GetTask", Some("tasks/get")),
    (Method::ListTasks, "ListTasks", None),
    (Method::CancelTask, "CancelTask", Some("tasks/cancel")),
    (Method::SubscribeToTask, "SubscribeToTask", Some("tasks/resubscribe")),
    (Method::GetExtendedAgentCard, "GetExtendedAgentCard", Some("agent/getAuthenticatedExtendedCard")),
    (Method::CreatePushConfig, "CreateTaskPushNotificationConfig", Some("tasks/pushNotificationConfig/set")),
    (Method::GetPushConfig, "GetTaskPushNotificationConfig", Some("tasks/pushNotificationConfig/get")),
    (Method::ListPushConfigs, "ListTaskPushNotificationConfigs", Some("tasks/pushNotificationConfig/list")),
    (Method::DeletePushConfig, "DeleteTaskPushNotificationConfig", Some("tasks/pushNotificationConfig/delete")),
];

impl Method {
    pub(crate) fn named(name: &str) -> Option<(Self, Version)> {
        let (method, current, _) = NAMES.iter().find(|(_, current, old)| *current == name || *old == Some(name))?;
        Some((*method, if *current == name { Version::V1_0 } else { Version::V0_3 }))
    }

    /// Its name in version 1.0.
    pub fn name(self) -> &'static str {
        NAMES.iter().find(|(method, ..)| *method == self).expect("each method has a name").1
    }

    /// Whether the agent responds with events.
    pub fn is_streaming(self) -> bool {
        matches!(self, Self::SendStreamingMessage | Self::SubscribeToTask)
    }

    pub(crate) fn is_for_push(self) -> bool {
        matches!(self, Self::CreatePushConfig | Self::GetPushConfig | Self::ListPushConfigs | Self::DeletePushConfig)
    }
}
