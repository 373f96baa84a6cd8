//! Embeddings, between OpenAI's form and Google's three, and from these to Bedrock's.

mod bedrock;

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::{
    Protocol,
    json::{self, Json, repeated},
};

use crate::{
    Target,
    gemini::{spelling::pick, write_request::is_vertex},
    losses::Losses,
    out::{Plain, Text, end, member, put, word},
};

/// OpenAI's own limit.
const INPUTS_MAX: usize = 2048;
/// A task is repeated for each input.
const TASK_BYTES_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    OpenAi,
    /// `embedContent`.
    Single,
    /// `batchEmbedContents`.
    Batch,
    /// Vertex AI's `predict`.
    Predict,
    /// Bedrock's, which no caller has.
    Invoke,
}

/// What the caller expects.
#[derive(Debug, Clone, Copy)]
pub struct Vectors {
    form: Form,
    count: usize,
    is_base64: bool,
}

struct Input<'a> {
    /// A string, or Gemini's object with parts.
    content: Json<'a>,
    dimensions: Json<'a>,
    task: Json<'a>,
    title: Json<'a>,
}

/// As Google's SDK decides it for Vertex AI.
fn needs_predict(model: &str) -> bool {
    !model.contains("gemini") && !model.contains("maas")
}

/// Whether Vertex AI takes a request in one of Google's forms as it is. Those of the Gemini API name the model in the body.
pub fn fits_vertex(body: Json<'_>, model: &str) -> bool {
    let [instances, requests] = body.pick(["instances", "requests"]);
    instances.is_set() || !needs_predict(model) && !requests.items().next().unwrap_or(body).get("model").is_set()
}

/// Writes the provider's requests, and returns their form.
pub fn translate(
    bodies: &mut Vec<Vec<u8>>,
    caller: Protocol,
    body: Json<'_>,
    target: &Target<'_>,
    losses: &mut Losses,
) -> (Form, Vectors) {
    let (own, inputs) = if caller == Protocol::OpenAi { read_openai(body, losses) } else { read_google(body, losses) };
    let form = match () {
        () if target.provider.protocol == Protocol::OpenAi => Form::OpenAi,
        () if target.provider.protocol == Protocol::Bedrock => Form::Invoke,
        () if is_vertex(target) && needs_predict(target.model) => Form::Predict,
        () if is_vertex(target) && inputs.len() == 1 => Form::Single,
        () => Form::Batch,
    };
    let dimensions = inputs.first().map(|input| input.dimensions).unwrap_or_default();
    let is_number = !dimensions.is_set() || dimensions.count().is_some() && dimensions.raw().len() <= 8;
    if !(1..=INPUTS_MAX).contains(&inputs.len()) {
        losses.invalid("input", "must be 1 to 2048 texts");
    } else if !is_number || inputs.iter().any(|input| input.dimensions != dimensions) {
        losses.invalid("dimensions", "must be a whole number, and the same for all texts");
    } else {
        let most = match form {
            Form::OpenAi | Form::Single => INPUTS_MAX,
            Form::Batch => 100,
            Form::Predict => 250,
            Form::Invoke => bedrock::inputs_max(target.family()),
        };
        let alike = inputs.chunk_by(|one, next| form != Form::Invoke || one.task == next.task);
        for inputs in alike.flat_map(|inputs| inputs.chunks(most)) {
            let mut out = Vec::new();
            write_request(&mut out, form, inputs, target, losses);
            bodies.push(out);
        }
    }
    (form, Vectors { form: own, count: inputs.len(), is_base64: word(body.get("encoding_format")) == "base64" })
}

fn read_openai<'a>(body: Json<'a>, losses: &mut Losses) -> (Form, Vec<Input<'a>>) {
    let names =
        ["input", "dimensions", "title", "task_type", "taskType", "input_type", "encoding_format", "model", "user"];
    let [input, dimensions, mut title, tasks @ .., _, _, _] = losses.settings(body, names);
    let [.., input_type] = tasks;
    let mut task = tasks.into_iter().find(|task| task.is_set()).unwrap_or_default();
    if task == input_type && bedrock::task(&word(task)).is_none() {
        losses.hint_if("input_type", std::mem::take(&mut task));
    }
    if task.raw().len() > TASK_BYTES_MAX {
        losses.invalid("task_type", "must be the name of a task, such as RETRIEVAL_QUERY");
        return (Form::OpenAi, Vec::new());
    }
    // Budgets have reserved its tokens only once.
    if input.items().nth(1).is_some() {
        losses.hint_if("title", std::mem::take(&mut title));
    }
    if repeated(input).any(|input| input.escaped().is_none()) {
        losses.invalid("input", "must be 1 to 2048 texts: this model has other tokens than OpenAI's");
    }
    let inputs = repeated(input).take(INPUTS_MAX + 1).map(|content| Input { content, dimensions, task, title });
    (Form::OpenAi, inputs.collect())
}

fn read_google<'a>(body: Json<'a>, losses: &mut Losses) -> (Form, Vec<Input<'a>>) {
    let [requests, instances, parameters] = body.pick(["requests", "instances", "parameters"]);
    let (form, all) = match () {
        () if requests.is_set() => (Form::Batch, requests),
        () if instances.is_set() => (Form::Predict, instances),
        () => (Form::Single, body),
    };
    let [shared] = pick(parameters, ["outputDimensionality"], |name| losses.hint(name));
    let names = ["outputDimensionality", "taskType", "title", "content", "embedContentConfig", "model"];
    let inputs = repeated(all).take(INPUTS_MAX + 1).map(|one| {
        let outer @ [.., content, config, _] = pick(one, names, |name| losses.hint(name));
        let inner = pick(config, names, |name| losses.hint(name));
        let [dimensions, task, title] =
            std::array::from_fn(|at| if inner[at].is_set() { inner[at] } else { outer[at] });
        Input { content, dimensions: if dimensions.is_set() { dimensions } else { shared }, task, title }
    });
    (form, inputs.collect())
}

fn write_request(out: &mut Vec<u8>, form: Form, inputs: &[Input<'_>], target: &Target<'_>, losses: &mut Losses) {
    match form {
        Form::OpenAi => {
            put!(out, r#"{"model":"$","input":["#, Plain(target.model.as_bytes()));
            for input in inputs {
                input.write_text(out, losses);
                losses.hint_if("taskType", input.task);
                losses.hint_if("title", input.title);
            }
            end(out, "],");
            member(out, "dimensions", inputs[0].dimensions);
            end(out, "}");
        }
        Form::Invoke => bedrock::write(out, inputs, target.family(), losses),
        Form::Predict => {
            put!(out, r#"{"instances":["#);
            for input in inputs {
                put!(out, r#"{"content":"#);
                input.write_text(out, losses);
                member(out, "task_type", Json::new(&input.google_task()));
                member(out, "title", input.title);
                end(out, "},");
            }
            end(out, r#"],"parameters":{"#);
            member(out, "outputDimensionality", inputs[0].dimensions);
            end(out, "}}");
        }
        Form::Single | Form::Batch => {
            put!(out, if form == Form::Batch { r#"{"requests":["# } else { "" });
            inputs.iter().for_each(|input| input.write_content(out, target));
            end(out, if form == Form::Batch { "]}" } else { "" });
        }
    }
}

impl Input<'_> {
    /// As JSON.
    fn google_task(&self) -> Vec<u8> {
        bedrock::task(&word(self.task)).map_or_else(|| self.task.raw().into(), |[name, ..]| json::string(name).into())
    }

    fn write_text(&self, out: &mut Vec<u8>, losses: &mut Losses) {
        let parts = repeated(self.content.get("parts")).map(|part| losses.members(part, ["text"], &[])[0]);
        let texts: Vec<_> = parts.chain([self.content]).filter_map(Json::escaped).collect();
        put!(out, r#""$","#, texts.join(&br"\n"[..]));
    }

    fn write_content(&self, out: &mut Vec<u8>, target: &Target<'_>) {
        put!(out, "{");
        if !is_vertex(target) {
            put!(out, r#""model":"models/$","#, Plain(target.model.as_bytes()));
        }
        match self.content.is_object() {
            true => member(out, "content", self.content),
            false => put!(out, r#""content":{"parts":[{"text":$}]},"#, self.content),
        }
        let task = self.google_task();
        let settings =
            [("outputDimensionality", self.dimensions), ("taskType", Json::new(&task)), ("title", self.title)];
        let is_nested = is_vertex(target) && settings.iter().any(|(_, value)| value.is_set());
        put!(out, if is_nested { r#""embedContentConfig":{"# } else { "" });
        settings.into_iter().for_each(|(name, value)| member(out, name, value));
        end(out, if is_nested { "}}," } else { "}," });
    }
}

/// The vectors of a response in any form, in the order of their inputs, and the tokens that are counted beside them.
fn read_response(body: Json<'_>) -> (Vec<Json<'_>>, u64) {
    let [data, single, batch, predictions, counted] =
        body.pick(["data", "embedding", "embeddings", "predictions", "inputTextTokenCount"]);
    // Cohere's newer models have a list for each type of number.
    let batch = if batch.is_object() { batch.get("float") } else { batch };
    let predicted = predictions.items().map(|prediction| prediction.get("embeddings"));
    let (mut vectors, mut tokens) = (Vec::new(), counted.count().unwrap_or_default());
    for one in
        data.items().chain(single.is_set().then_some(single)).chain(batch.items()).chain(predicted).take(INPUTS_MAX + 1)
    {
        let [index, embedding, values, statistics] = one.pick(["index", "embedding", "values", "statistics"]);
        tokens = tokens.saturating_add(statistics.get("token_count").count().unwrap_or_default());
        vectors.push((index.count(), [values, embedding].into_iter().find(|it| it.is_set()).unwrap_or(one)));
    }
    vectors.sort_by_key(|(index, _)| *index);
    (vectors.into_iter().map(|(_, values)| values).collect(), tokens)
}

/// `None` unless there is a vector of numbers for each input.
pub fn write_response(body: Json<'_>, expected: Vectors, model: Text<'_>, tokens: u64) -> Option<Vec<u8>> {
    let (mut vectors, mut counted) = (Vec::new(), 0_u64);
    for (more, tokens) in repeated(body).map(read_response) {
        vectors.extend(more);
        counted = counted.saturating_add(tokens);
        if vectors.len() > expected.count {
            return None;
        }
    }
    if vectors.len() < expected.count {
        return None;
    }
    let mut out = Vec::from(match expected.form {
        Form::OpenAi => r#"{"object":"list","data":["#,
        Form::Single => r#"{"embedding":"#,
        Form::Batch | Form::Invoke => r#"{"embeddings":["#,
        Form::Predict => r#"{"predictions":["#,
    });
    for (index, values) in (0_u64..).zip(vectors) {
        let floats = values.items().map(|value| Some((value.number()? as f32).to_le_bytes()));
        let floats = floats.collect::<Option<Vec<_>>>().filter(|floats| !floats.is_empty())?;
        match expected.form {
            Form::OpenAi if expected.is_base64 => {
                let encoded = BASE64_STANDARD.encode(floats.as_flattened());
                put!(&mut out, r#"{"object":"embedding","index":$,"embedding":"$"},"#, index, &*encoded);
            }
            Form::OpenAi => put!(&mut out, r#"{"object":"embedding","index":$,"embedding":$},"#, index, values),
            Form::Single | Form::Batch | Form::Invoke => put!(&mut out, r#"{"values":$},"#, values),
            Form::Predict => put!(&mut out, r#"{"embeddings":{"values":$}},"#, values),
        }
    }
    end(&mut out, if expected.form == Form::Single { "," } else { "]," });
    let tokens = tokens.max(counted);
    match expected.form {
        Form::OpenAi => {
            put!(&mut out, r#""model":"$","usage":{"prompt_tokens":$,"total_tokens":$}}"#, model, tokens, tokens)
        }
        _ => put!(&mut out, r#""usageMetadata":{"promptTokenCount":$}}"#, tokens),
    }
    Some(out)
}
