//! Where bodies name what a provider stores, or hold what it has encrypted. [`find`] lists these places in a request, and
//! [`Scanner`] replaces them in a response while it passes.
//!
//! Both enter only the members that `Scope::member` lists, so texts, arguments, schemas and metadata are never touched.

mod request;
mod scanner;

pub use self::{
    request::{Elsewhere, Reference, find, find_in, splice},
    scanner::Scanner,
};

/// Where an API has its references.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Layout {
    /// That of all but one.
    #[default]
    Common,
    /// Its `input` has steps, whose IDs name nothing that is stored.
    Interactions,
}

impl Layout {
    /// That of a route's requests and responses.
    pub fn of(route: &crate::Recognized) -> Self {
        if route.is_of_interactions() { Self::Interactions } else { Self::Common }
    }

    fn top(self) -> Scope {
        match self {
            Self::Common => Scope::Top,
            Self::Interactions => Scope::Interaction,
        }
    }
}

/// What a string is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The ID of the response itself.
    Response,
    /// That of an earlier response.
    Previous,
    /// That of a conversation.
    Conversation,
    /// That of an item.
    Item,
    /// That of a file, container or the like.
    Resource,
    /// That of something which is made only at the provider, such as a vector store.
    External,
    /// Encrypted content.
    Content,
    /// An error's message, which may repeat any of them.
    Message,
}

/// What an object is. The protocols never use one name for different things, so one table serves all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// A request, response or event.
    Top,
    /// An item of Responses.
    Item,
    /// A message of the other APIs.
    Message,
    Part,
    /// Something that is stored under its `id`.
    Resource,
    Conversation,
    Prompt,
    Variables,
    Error,
    /// A request, response or event of Interactions.
    Interaction,
    /// One of its steps, contents or tools.
    Step,
}

/// What a member is if it is a string, and if it is an object. The items of an array count as the member.
type Place = (Option<Kind>, Option<Scope>);

const NOWHERE: Place = (None, None);

impl Scope {
    fn member(self, key: &[u8]) -> Place {
        let (string, object) = (|kind| (Some(kind), None), |scope| (None, Some(scope)));
        match (self, key) {
            (Self::Variables, _) => object(Self::Part),
            (Self::Interaction, _) => match key {
                b"id" | b"interaction_id" => string(Kind::Response),
                b"previous_interaction_id" | b"continuation_ids" | b"continuation_token" => string(Kind::Previous),
                b"cached_content" => string(Kind::External),
                b"interaction" => object(Self::Interaction),
                b"input" | b"tools" => object(Self::Step),
                b"error" | b"errors" => object(Self::Error),
                _ => NOWHERE,
            },
            (Self::Step, _) => match key {
                b"uri" | b"file_search_store_names" | b"filesearchstorenames" => string(Kind::External),
                b"content" | b"result" | b"summary" | b"added_tools" | b"addedtools" => object(Self::Step),
                _ => NOWHERE,
            },
            (Self::Top, b"id" | b"response_id") => string(Kind::Response),
            (Self::Top, b"item_id" | b"first_id" | b"last_id") | (Self::Item, b"id") => string(Kind::Item),
            (Self::Top | Self::Item, b"approval_request_id") => string(Kind::Item),
            (Self::Top, b"conversation") => (Some(Kind::Conversation), Some(Self::Conversation)),
            (Self::Conversation, b"id") => string(Kind::Conversation),
            (Self::Top, b"response" | b"body" | b"result" | b"generatecontentrequest" | b"generate_content_request") => object(Self::Top),
            (Self::Top, b"message") => (Some(Kind::Message), Some(Self::Top)),
            (Self::Top, b"input" | b"output" | b"item" | b"items" | b"data" | b"instructions") => object(Self::Item),
            (Self::Top, b"messages") => object(Self::Message),
            (Self::Top, b"prompt") => object(Self::Prompt),
            (Self::Top | Self::Error, b"error") => (Some(Kind::Message), Some(Self::Error)),
            (Self::Error, b"message") => string(Kind::Message),
            (Self::Error, _) => NOWHERE,
            (Self::Prompt, b"variables") => object(Self::Variables),
            (Self::Prompt, b"id") => string(Kind::External),
            (Self::Resource, b"id") | (_, b"file_id" | b"file_ids" | b"container_id" | b"video_id") => string(Kind::Resource),
            (_, b"previous_response_id" | b"comparison_response_id" | b"previous_message_id") => string(Kind::Previous),
            (_, b"container") => (Some(Kind::Resource), Some(Self::Resource)),
            (_, b"audio") => object(Self::Resource),
            (_, b"encrypted_content" | b"encrypted_index" | b"encrypted_stdout" | b"encrypted_edit_state") => string(Kind::Content),
            (
                _,
                b"vector_store_ids" | b"skill_id" | b"cachedcontent" | b"cached_content" | b"fileuri" | b"file_uri"
                | b"filesearchstorenames" | b"file_search_store_names",
            ) => string(Kind::External),
            (
                _,
                b"content" | b"content_block" | b"delta" | b"choices" | b"message" | b"part" | b"output" | b"outputs"
                | b"results" | b"annotation" | b"annotations" | b"citation" | b"citations" | b"source" | b"file" | b"files"
                | b"image" | b"images" | b"mask" | b"input_image_mask" | b"tools" | b"environment" | b"skills" | b"system"
                | b"thread" | b"diagnostics" | b"prompt_cache_options"
                // Gemini's names come here in lower case.
                | b"contents" | b"requests" | b"parts" | b"filedata" | b"file_data" | b"filesearch" | b"file_search"
                | b"functionresponse" | b"function_response" | b"systeminstruction" | b"system_instruction",
            ) => object(Self::Part),
            _ => NOWHERE,
        }
    }
}
