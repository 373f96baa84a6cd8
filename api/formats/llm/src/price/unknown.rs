//! The one rule for what no table prices: it is charged at a cautious estimate from its family, and marked as estimated.

/// Something that a call has used or asked for, and that has no price.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Unknown {
    /// A model, by its provider's name.
    Model(String),
    /// A level of service, as in `service_tier`.
    Tier(String),
    /// The type of a tool that the provider runs.
    Tool(String),
    /// A member of the provider's usage.
    Usage(String),
}
