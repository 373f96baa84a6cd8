//! The descriptors of all messages and methods, as the `.proto` files declare them.

use std::{
    collections::HashSet,
    sync::{LazyLock, OnceLock},
};

use prost::Name;
use prost_reflect::{DescriptorPool, EnumValueDescriptor, MessageDescriptor, MethodDescriptor};
use prost_types::method_options::IdempotencyLevel;

/// The same as a `google.protobuf.FileDescriptorSet`.
pub static BYTES: &[u8] = include_bytes!("../../generated/descriptors.bin");

static POOL: OnceLock<DescriptorPool> = OnceLock::new();

/// Every file of `api/proto`.
pub fn pool() -> &'static DescriptorPool {
    POOL.get_or_init(|| DescriptorPool::decode(BYTES).expect("the generated descriptors are valid"))
}

/// The descriptor of a generated message.
pub fn message<M: Name>() -> MessageDescriptor {
    pool().get_message_by_name(&M::full_name()).expect("every generated message is in the pool")
}

/// An enum value's name in manifests, JSON and expressions. The enums of one message can't declare the same name twice.
pub fn value_name(value: &EnumValueDescriptor) -> &str {
    match value.name() {
        "ON_UNAVAILABLE_LOCAL" => "LOCAL",
        name => name,
    }
}

/// Whether a gRPC method only reads: in its `.proto` file it has the option `idempotency_level = NO_SIDE_EFFECTS`.
///
/// `path`: as in a call, `/package.Service/Method`. A method that `api/proto` doesn't declare counts as one that changes something.
pub fn is_read(path: &str) -> bool {
    static READS: LazyLock<HashSet<String>> =
        LazyLock::new(|| methods().filter(has_no_side_effects).map(|method| path_of(&method)).collect());
    READS.contains(path)
}

/// Whether `api/proto` declares the method at this path.
pub fn has_method(path: &str) -> bool {
    static ALL: LazyLock<HashSet<String>> = LazyLock::new(|| method_paths().collect());
    ALL.contains(path)
}

/// Every method of the gRPC API, as [`is_read`] takes them.
pub fn method_paths() -> impl Iterator<Item = String> {
    methods().map(|method| path_of(&method))
}

/// The same as descriptors.
pub fn methods() -> impl Iterator<Item = MethodDescriptor> {
    pool().services().flat_map(|service| service.methods().collect::<Vec<_>>())
}

fn has_no_side_effects(method: &MethodDescriptor) -> bool {
    let options = method.method_descriptor_proto().options.as_ref();
    options.is_some_and(|options| options.idempotency_level() == IdempotencyLevel::NoSideEffects)
}

/// A method's path, as in a call.
pub fn path_of(method: &MethodDescriptor) -> String {
    format!("/{}/{}", method.parent_service().full_name(), method.name())
}

/// The descriptor of a generated message, from a part of [`BYTES`] that has all it is made of.
pub fn among<M: Name>(files: &[u8]) -> MessageDescriptor {
    // A pool takes some thirty times the size of its files, so a program that has the whole one makes no other.
    let of_part = || DescriptorPool::decode(files).expect("the generated descriptors are valid");
    let pool = POOL.get().cloned().unwrap_or_else(of_part);
    pool.get_message_by_name(&M::full_name()).expect("the descriptors were generated for this message")
}
