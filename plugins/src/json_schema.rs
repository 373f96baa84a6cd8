//! Refuses bodies that don't fit a JSON Schema.

use std::{borrow::Cow, sync::Arc};

use bytes::Bytes;
use http::StatusCode;
use octelium_api::{
    core::{
        condition::Type::Match,
        service::spec::config::http::{
            body::{
                Validation,
                validation::{self, json_schema::Type::Inline},
            },
            plugin::{self, json_schema},
        },
    },
    json::well_formed,
    validate::Violation,
};
use octelium_http::{Code, Detail, FixedResponse, Rejection};
use octelium_openapi::{Mismatch, MismatchKind, Schema};
use octelium_policy::Condition;

use crate::{
    Call, Host, Plugin, Settings, Source, Verdict, buffer,
    compile::{POST_AUTH_RANK, fixed_response, violations},
    step::{InDoubt, PluginType, Step},
};

/// The largest body that is checked, before and after it is decoded.
const BODY_BYTES_MAX: usize = 2 << 20;

/// What bodies must fit.
pub struct JsonSchema {
    /// Who says so, for the access log.
    source: Box<str>,
    schema: Arc<Schema>,
    /// The response to those who are refused.
    refusal: Arc<FixedResponse>,
}

impl PluginType for JsonSchema {
    type Block = plugin::JsonSchema;
    type Input = ();

    const READS_BODY: bool = true;

    const IN_DOUBT: InDoubt = InDoubt::Run;

    fn compile(block: &plugin::JsonSchema, Source { name, path, .. }: Source<'_>) -> Result<Self, Vec<Violation>> {
        let Some(json_schema::Type::Inline(text)) = &block.r#type else {
            return Err(vec![Violation { path: path.to_owned(), message: "needs `inline`".to_owned() }]);
        };
        let violation = |message| vec![Violation { path: format!("{path}.inline"), message }];
        Ok(Self {
            source: format!("plugin `{name}`").into(),
            schema: Schema::of(text).map_err(violation)?,
            refusal: Arc::new(fixed_response!(block, json_schema, StatusCode::BAD_REQUEST, path)?),
        })
    }

    async fn request<H: Host>(&self, (): (), call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        let schema = self.schema.clone();
        let mut body = Box::pin(call.decoded_body(BODY_BYTES_MAX)).await?;
        if let Cow::Owned(copy) = well_formed(&body) {
            body = buffer::counted(copy.into(), call.host.reserve())?;
        }
        call.host.inspect_json(body, move |body| schema.check_json(body)).await?.map_err(|mismatch| {
            let refusal = refusal(mismatch);
            Rejection { cause: format!("{}: {}", self.source, refusal.cause), ..refusal }
                .with_response(self.refusal.clone(), None)
        })?;
        Ok(Verdict::Pass)
    }
}

/// The refusal of a request that doesn't fit a schema. It names the field, but no value.
pub fn refusal(mismatch: Mismatch) -> Rejection {
    let code = match mismatch.kind {
        MismatchKind::Parameter => Code::ParameterMismatch,
        MismatchKind::Body => Code::BodyMismatch,
        MismatchKind::MediaType => Code::MediaTypeMismatch,
    };
    Rejection::new(code, mismatch.to_string())
        .with_detail(Detail::Field { path: mismatch.field, problem: mismatch.problem })
}

/// The schema of `http.body`, as the plugin that it would be.
///
/// # Errors
/// All that is wrong with it.
pub fn of_bodies(block: &Validation, path: &str) -> Result<Plugin, Vec<Violation>> {
    const NAME: &str = "http.body.validation";
    let Some(validation::Type::JsonSchema(validation::JsonSchema { r#type: Some(Inline(text)) })) = &block.r#type
    else {
        return Err(vec![Violation { path: path.to_owned(), message: "needs `jsonSchema.inline`".to_owned() }]);
    };
    let path = format!("{path}.jsonSchema.inline");
    let schema = Schema::of(text).map_err(|message| vec![Violation { path: path.clone(), message }])?;
    let refusal = FixedResponse { status: StatusCode::BAD_REQUEST, headers: Vec::new(), body: Bytes::new() };
    // Most requests of other methods have no body, which is nothing to compare.
    let has_body = r#"ctx.request.http.size != 0 || ctx.request.http.method in ["PATCH", "POST", "PUT"]"#;
    let has_body = octelium_api::core::Condition { r#type: Some(Match(has_body.to_owned())) };
    Ok(Plugin {
        name: NAME.into(),
        settings: Settings { rank: POST_AUTH_RANK, ..Settings::default() },
        condition: Condition::compile(&has_body, &path).map_err(violations)?,
        step: Step::JsonSchema(Box::new(JsonSchema { source: NAME.into(), schema, refusal: Arc::new(refusal) })),
    })
}
