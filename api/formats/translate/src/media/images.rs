//! Images by Gemini, Imagen, Amazon's Titan and Nova Canvas, and Stability's models on Bedrock.

use std::borrow::Cow;

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::{
    Endpoint, Protocol, Usage,
    json::{Json, repeated},
    model::Mode,
};

use super::{Expected, Fields, Written, gemini_parts};
use crate::{
    Target,
    losses::{Losses, pick},
    out::{Text, end, list_member, member, put, text, text_member, word},
    request::Part,
};

/// OpenAI's own limit.
const IMAGES_MAX: u64 = 10;
const GEMINI_RATIOS: &str = "1:1 2:3 3:2 3:4 4:3 4:5 5:4 9:16 16:9 21:9";
const IMAGEN_RATIOS: &str = "1:1 3:4 4:3 9:16 16:9";
const STABILITY_RATIOS: &str = "1:1 2:3 3:2 4:5 5:4 9:16 16:9 9:21 21:9";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Base64,
    /// `data:` URLs, since nobody hosts the images.
    Url,
    /// With the type of these events.
    Events(&'static str),
}

/// The media type of an image in Base64, by its first bytes.
pub fn media_type(data: Text<'_>) -> &'static str {
    let starts = [("/9j", "image/jpeg"), (r"\/9j", "image/jpeg"), ("UklGR", "image/webp"), ("R0lGOD", "image/gif")];
    starts.into_iter().find(|(start, _)| data.starts_with(start.as_bytes())).map_or("image/png", |(_, name)| name)
}

/// The same without `image/`.
pub fn subtype(data: Text<'_>) -> &'static str {
    media_type(data).trim_start_matches("image/")
}

fn sides(text: &str, separator: char) -> Option<[u16; 2]> {
    let (width, height) = text.split_once(separator)?;
    Some([width.parse().ok()?, height.parse().ok()?]).filter(|sides| !sides.contains(&0))
}

/// The caller's request. Each writer takes the settings that its model has.
struct Request<'a> {
    prompt: Text<'a>,
    /// In Base64.
    images: Vec<Cow<'a, [u8]>>,
    count: u64,
    size: Option<[u16; 2]>,
    quality: Json<'a>,
    file_format: Json<'a>,
    seed: Json<'a>,
    /// Gemini's `imageConfig`.
    config: Json<'a>,
}

pub(super) fn write_request(fields: &Fields<'_>, target: &Target<'_>, losses: &mut Losses) -> Written {
    let names = [
        "prompt",
        "images",
        "n",
        "size",
        "quality",
        "output_format",
        "seed",
        "imageConfig",
        "response_format",
        "stream",
    ];
    let [prompt, linked, count, size, quality, file_format, seed, config, format, stream] =
        pick(fields.json(), names, |name, value| match (name, &*word(value)) {
            ("model" | "user" | "safety_identifier", _) | (_, "auto") | ("background", "opaque") => {}
            ("image" | "mask" | "markup" | "previous_request_id" | "encrypted_edit_state", _) => losses.essential(name),
            ("background" | "frame_count" | "svg", _) => losses.parameter(name),
            _ => losses.hint(name),
        });
    let count = if count.is_set() { count.count().unwrap_or_default() } else { 1 };
    if !(1..=IMAGES_MAX).contains(&count) {
        losses.invalid("n", "must be 1 to 10");
    }
    let (is_automatic, size) = (!size.is_set() || word(size) == "auto", sides(&word(size), 'x'));
    if size.is_none() && !is_automatic {
        losses.invalid("size", "must be auto, or a width and a height such as 1024x1024");
    }
    let (prompt, images) = (losses.text("prompt", prompt), sources(fields, linked, losses));
    if prompt.is_empty() && images.is_empty() {
        losses.invalid("prompt", "is required");
    }
    let mut request = Request { prompt, images, count, size, quality, file_format, seed, config };
    let (mut body, model) = (Vec::new(), target.family());
    let may_draw =
        losses.capabilities.makes_images || matches!(target.provider.facts.mode, Mode::Unknown | Mode::Other);
    let (endpoint, requests) = match target.provider.protocol {
        Protocol::Gemini if model.contains("imagen") => (request.imagen(&mut body, losses), 1),
        Protocol::Gemini if may_draw => (request.gemini(&mut body, losses), count),
        _ if model.contains("titan-image") || model.contains("nova-canvas") => (request.amazon(&mut body, losses), 1),
        _ if ["stability.sd3", "-image-core", "-image-ultra"].iter().any(|name| model.contains(name)) => {
            (request.stability(&mut body, losses), count)
        }
        _ => {
            losses.other_model("a Gemini, Imagen, Titan, Nova Canvas or Stability model for images");
            (Endpoint::InvokeModel, 1)
        }
    };
    let left = [
        ("quality", request.quality),
        ("output_format", request.file_format),
        ("seed", request.seed),
        ("imageConfig", request.config),
    ];
    for (name, value) in left.into_iter().filter(|(_, value)| !matches!(text(*value), b"auto" | b"standard")) {
        losses.hint_if(name, value);
    }
    let format = match stream.raw() {
        b"true" if request.images.is_empty() => Format::Events("image_generation.completed"),
        b"true" => Format::Events("image_edit.completed"),
        _ if word(format) == "url" => Format::Url,
        _ => Format::Base64,
    };
    Written { endpoint, body, repeats: requests.saturating_sub(1) as usize, expected: Expected::Images(format) }
}

/// The images to edit: a form's files, or `data:` URLs.
fn sources<'a>(fields: &Fields<'_>, linked: Json<'a>, losses: &mut Losses) -> Vec<Cow<'a, [u8]>> {
    let files = fields.files("image", losses).into_iter();
    let mut images: Vec<_> = files.map(|file| Cow::Owned(BASE64_STANDARD.encode(file).into_bytes())).collect();
    losses.objects("images", linked, |losses, image| {
        let [url] = losses.members(image, ["image_url"], &[]);
        match Part::url(url, "image_url", losses) {
            Some(Part::File { data, .. }) => images.push(data.into()),
            _ => losses.link(),
        }
    });
    images
}

impl Request<'_> {
    /// The nearest of a model's aspect ratios; empty if the caller leaves it to the model.
    fn ratio(&self, ratios: &'static str, losses: &mut Losses) -> Text<'static> {
        let Some(size) = self.size else { return b"" };
        if size != [1024; 2] {
            losses.hint("size");
        }
        let slope = |[width, height]: [u16; 2]| (f64::from(width) / f64::from(height)).ln();
        let distance = |ratio: &str| sides(ratio, ':').map_or(f64::MAX, |ratio| (slope(ratio) - slope(size)).abs());
        ratios.split(' ').min_by(|one, other| distance(one).total_cmp(&distance(other))).unwrap_or_default().as_bytes()
    }

    fn take_file_format(&mut self) -> Text<'_> {
        if matches!(text(self.file_format), b"png" | b"jpeg") {
            text(std::mem::take(&mut self.file_format))
        } else {
            b"png"
        }
    }

    fn gemini(&mut self, out: &mut Vec<u8>, losses: &mut Losses) -> Endpoint {
        put!(out, r#"{"contents":[{"role":"user","parts":["#);
        for image in &self.images {
            put!(out, r#"{"inlineData":{"mimeType":"$","data":"$"}},"#, media_type(image), image);
        }
        let prompt: Text<'_> = if self.prompt.is_empty() { b"Make a variation of this image." } else { self.prompt };
        put!(out, r#"{"text":"$"}]}],"generationConfig":{"responseModalities":["IMAGE"],"#, prompt);
        member(out, "seed", std::mem::take(&mut self.seed));
        if self.config.is_object() {
            member(out, "imageConfig", std::mem::take(&mut self.config));
            self.size.inspect(|_| losses.hint("size"));
        } else if self.size.is_some() {
            put!(out, r#""imageConfig":{"aspectRatio":"$"}"#, self.ratio(GEMINI_RATIOS, losses));
        }
        end(out, "}}");
        Endpoint::GenerateContent
    }

    fn imagen(&mut self, out: &mut Vec<u8>, losses: &mut Losses) -> Endpoint {
        if !self.images.is_empty() {
            losses.essential("image");
        }
        put!(out, r#"{"instances":[{"prompt":"$"}],"parameters":{"sampleCount":$,"#, self.prompt, self.count);
        text_member(out, "aspectRatio", self.ratio(IMAGEN_RATIOS, losses));
        put!(out, r#""includeRaiReason":true,"outputOptions":{"mimeType":"image/$"}}}"#, self.take_file_format());
        Endpoint::Images
    }

    fn amazon(&mut self, out: &mut Vec<u8>, losses: &mut Losses) -> Endpoint {
        match self.images.is_empty() {
            true => put!(out, r#"{"taskType":"TEXT_IMAGE","textToImageParams":{"#),
            false => put!(out, r#"{"taskType":"IMAGE_VARIATION","imageVariationParams":{"#),
        }
        text_member(out, "text", self.prompt);
        list_member(out, "images", |out| self.images.iter().for_each(|image| put!(out, r#""$","#, image)));
        end(out, r#"},"imageGenerationConfig":{"#);
        if let Some([width, height]) = self.size {
            put!(out, r#""width":$,"height":$,"#, u64::from(width), u64::from(height));
        }
        if matches!(text(std::mem::take(&mut self.quality)), b"hd" | b"high" | b"xhigh" | b"max" | b"premium") {
            put!(out, r#""quality":"premium","#);
        }
        if self.take_file_format() != b"png" {
            losses.hint("output_format");
        }
        member(out, "seed", std::mem::take(&mut self.seed));
        put!(out, r#""numberOfImages":$}}"#, self.count);
        Endpoint::InvokeModel
    }

    fn stability(&mut self, out: &mut Vec<u8>, losses: &mut Losses) -> Endpoint {
        if !self.images.is_empty() {
            losses.essential("image");
        }
        put!(out, r#"{"prompt":"$","#, self.prompt);
        text_member(out, "aspect_ratio", self.ratio(STABILITY_RATIOS, losses));
        member(out, "seed", std::mem::take(&mut self.seed));
        put!(out, r#""output_format":"$"}"#, self.take_file_format());
        Endpoint::InvokeModel
    }
}

/// The images in a response of any of these models.
pub fn read_response(body: Json<'_>) -> impl Iterator<Item = Text<'_>> {
    let [predictions, of_bedrock] = body.pick(["predictions", "images"]);
    let of_imagen = predictions.items().map(|one| one.get("bytesBase64Encoded"));
    let of_gemini = gemini_parts(body).map(|part| part.get("inlineData").get("data"));
    of_gemini.chain(of_imagen).chain(of_bedrock.items()).map(text).filter(|data| !data.is_empty())
}

/// `None` without an image.
pub fn write_response(bodies: Json<'_>, format: Format, usage: &Usage, now: u64) -> Option<Vec<u8>> {
    let mut images = repeated(bodies).flat_map(read_response).peekable();
    let first = *images.peek()?;
    let mut out = Vec::with_capacity(bodies.raw().len() + 256);
    if let Format::Events(kind) = format {
        for image in images {
            put!(&mut out, "event: $\ndata: ", kind);
            put!(
                &mut out,
                r#"{"type":"$","created_at":$,"b64_json":"$","output_format":"$","#,
                kind,
                now,
                image,
                subtype(image)
            );
            put!(&mut out, r#""background":"auto","quality":"auto","size":"auto","#);
            write_usage(&mut out, usage);
            put!(&mut out, "}\n\n");
        }
        return Some(out);
    }
    put!(&mut out, r#"{"created":$,"output_format":"$","data":["#, now, subtype(first));
    for image in images {
        match format {
            Format::Url => put!(&mut out, r#"{"url":"data:$;base64,$"},"#, media_type(image), image),
            _ => put!(&mut out, r#"{"b64_json":"$"},"#, image),
        }
    }
    end(&mut out, "],");
    if usage.output > 0 {
        write_usage(&mut out, usage);
    }
    end(&mut out, "}");
    Some(out)
}

fn write_usage(out: &mut Vec<u8>, usage: &Usage) {
    put!(out, r#""usage":{"#);
    for (side, all, images) in [("input", usage.input, usage.image_input), ("output", usage.output, usage.image_output)]
    {
        put!(
            out,
            r#""$_tokens":$,"$_tokens_details":{"image_tokens":$,"text_tokens":$},"#,
            side,
            all,
            side,
            images,
            all.saturating_sub(images)
        );
    }
    put!(out, r#""total_tokens":$}"#, usage.input + usage.output);
}
