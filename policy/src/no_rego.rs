//! Stands in for `rego` in a build without the feature `opa`: every module is refused.

use crate::{
    Budget, Error, EvalError, Reads, Value,
    access::Input,
    compile::{BuiltinErrors, EntryPoint},
};

/// There is no compiled module.
#[derive(Debug)]
pub(crate) enum Module {}

impl Module {
    pub(crate) fn compile(_: &str, _: EntryPoint, path: &str) -> Result<Self, Error> {
        Err(Error::at(path, "this node was built without the feature `opa`"))
    }

    pub(crate) fn with(self, _: BuiltinErrors) -> Self {
        self
    }

    pub(crate) fn warnings(&self, _: &str) -> Vec<Error> {
        match *self {}
    }

    pub(crate) fn reads(&self) -> Reads {
        match *self {}
    }

    pub(crate) fn input_paths(&self) -> Vec<&[String]> {
        match *self {}
    }

    pub(crate) fn evaluate(&self, _: Input<'_>, _: &mut Budget) -> Result<Value, EvalError> {
        match *self {}
    }
}
