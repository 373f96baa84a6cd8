//! What behaves differently after an upgrade, and for which resources. `docs/src/details/changes.md` has a row for each.

use octelium_api::Kind;

use self::Touches::{Resource, RulesForModels};
use super::{
    Release,
    subject::{Rule, Subject},
};

/// Paths below which a team may not see all of another caller.
const PRIVATE_FIELDS: [&str; 9] = [
    "spec.authorization",
    "spec.authentication",
    "spec.session",
    "user.status",
    "session.status",
    "device.status",
    "systemLabels",
    "resourceVersion",
    "actorRef",
];

pub struct Change {
    /// The last release without it, or the last whose preview failed to name it.
    pub after: Release,
    /// Whether requests may fail, or access or costs grow, unless somebody acts.
    pub needs_action: bool,
    pub effect: &'static str,
    /// Empty if there is nothing to do.
    pub remedy: &'static str,
    /// The page of the manual that has the details.
    pub page: &'static str,
    /// Where the configuration alone doesn't tell, it errs towards naming a resource.
    pub(super) touches: Touches,
}

pub(super) enum Touches {
    Resource(fn(&Subject<'_>) -> bool),
    /// Single rules, among those that may apply to a request for a model.
    RulesForModels(fn(&Rule<'_>) -> bool),
}

/// The newest release first, and within each what needs action.
pub const CHANGES: &[Change] = &[
    Change {
        after: Release::V0_6,
        needs_action: true,
        effect: "Since 0.6.0, `/v1/completions` also reaches models that only chat, such as Claude and Gemini. It has \
            the route `COMPLETIONS`, so it passes a rule that denies only the other routes.",
        remedy: "To cover all generation, check that the `operation` is `GENERATE`, instead of the `route`.",
        page: "details/model-requests.md#what-rules-see",
        touches: RulesForModels(|rule| rule.selects_generating_routes()),
    },
    Change {
        after: Release::V0_6,
        needs_action: true,
        effect: "Since 0.6.0, callers reach models by further paths and bodies: `/v1/completions` at every provider, \
            Cohere's API and Google's Interactions. Plugins in phase `PRE_AUTH` also get Ollama's bodies. These \
            pass a rule or plugin that denies by another path, or by another format's members.",
        remedy: "Cover them too, or check `ctx.request.llm`, which is the same for all formats.",
        page: "native-apis.md#routes",
        touches: RulesForModels(|rule| rule.reads_path_or_body()),
    },
    Change {
        after: Release::V0_5,
        needs_action: true,
        effect: "A Group's `perUser` and `perEndUser` caps also count the calls that a team with its own `total` \
            pays for, as they did in 0.4.0.",
        remedy: "Give members who should spend more an entry in `exceptions`.",
        page: "details/spending.md#payers",
        touches: Resource(|it| {
            it.release == Release::V0_5 && it.is_replaced_by_team() && it.has(&["perUser", "perEndUser"])
        }),
    },
    Change {
        after: Release::V0_5,
        needs_action: true,
        effect: "A Budget with `models` counts them under all their names, so it can run out sooner.",
        remedy: "Check that its amount is still enough.",
        page: "details/spending.md#budgets-for-some-models",
        touches: Resource(|it| it.is(Kind::Budget) && it.has(&["models"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: true,
        effect: "`onError: ALLOW` no longer passes a text that fails at the moderation service for its size. The \
            guard sends a test text to find that out.",
        remedy: "Check that the service's limits fit your longest prompts.",
        page: "details/prompt-plugins.md#what-onerror-allow-covers",
        touches: Resource(|it| it.values("external").any(|service| service["onError"] == "ALLOW")),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "The cluster stays in edition 1, while the manual describes edition 2.",
        remedy: "Once all nodes are upgraded, run `octeliumctl check edition`.",
        page: "editions.md",
        touches: Resource(|it| it.is(Kind::ClusterConfig) && !it.has(&["edition"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "Whoever may call a model can also do so with requests that were refused: Ollama's API, Cohere's, \
            Google's Interactions, `/v1/completions` for a chat model, a model's name without its provider, \
            tokens to embed at Gemini, and messages with a `timestamp`.",
        remedy: "",
        page: "details/model-requests.md#routes",
        touches: Resource(|it| it.serves_models()),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "OpenAPI checks pass an HTTP date in a `date-time` or `date` header, and a `$ref` below an `$id`. \
            Both were refused.",
        remedy: "",
        page: "details/openapi.md#what-is-checked",
        touches: Resource(|it| it.has(&["openapi"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "The team that admits a member to a model pays, instead of the first team by name.",
        remedy: "",
        page: "details/spending.md#payers",
        touches: Resource(|it| it.serves_models() && it.has(&["teams"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "Once you finish the upgrade, a task with limits or a person's key with a `scope` reaches only the \
            files, batches, responses and conversations that it made. A running task loses what it stored \
            before, and existing keys keep their reach. A task's batches and background responses end with it, \
            and stay in its cost.",
        remedy: "",
        page: "details/stored-objects.md#what-a-task-or-key-reaches",
        touches: Resource(|it| it.release == Release::V0_5 && it.serves_models()),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "Once you finish the upgrade, marks follow what is resumed, so a resumed agent may need approvals.",
        remedy: "",
        page: "details/approvals.md#marks-follow-what-is-resumed",
        touches: Resource(|it| it.has(&["mark"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A key from `create key --service` or `--model` can start tasks and call `whoami`, and \
            introspection lists its scope. Beyond that scope, it is denied with the reason `KEY_SERVICE`, \
            `KEY_MODEL` or `KEY_TOOL`.",
        remedy: "To let it call an MCP Service's tools from an API, run `octeliumctl set key NAME grants+=SERVICE`.",
        page: "access-record.md#reasons",
        touches: Resource(|it| it.has_generated_scope()),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A key that exceeds its team is denied with the reason `KEY_TEAM`.",
        remedy: "",
        page: "access-record.md#reasons",
        touches: Resource(|it| it.is(Kind::Credential) && it.has(&["team"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: true,
        effect: "An MCP server that has only APIs beside it gets the callers' query parameters, as it did in 0.4.0.",
        remedy: "To pass only some, list them in `forwardQuery`.",
        page: "details/mcp.md#how-requests-reach-a-server",
        touches: Resource(|it| it.release == Release::V0_5 && it.has_lone_server_among_apis()),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A log-in whose rechecks fail for `recheckGracePeriod` is suspended instead of ended, and works \
            again after a successful recheck.",
        remedy: "",
        page: "leaving.md#rechecks",
        touches: Resource(|it| it.is(Kind::IdentityProvider) && it.has(&["oidc", "github"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A scheduled backup is written to the data directory first, and uploaded with `Content-MD5`. A \
            directory can hold up to twice `keep` backups, and a lower `keep` or `every` deletes only after a \
            delay.",
        remedy: "Leave room for one backup on each node's disk.",
        page: "backups.md",
        touches: Resource(|it| it.is(Kind::ClusterConfig) && it.has(&["backups"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A guard waits for up to a minute if its moderation service throttles.",
        remedy: "",
        page: "guards.md",
        touches: Resource(|it| it.has(&["external"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "Recorded headers and bodies are encrypted in new files in `records/`, and take more space. If you \
            go back, 0.5.0 shows and uploads them still encrypted.",
        remedy: "Read them with `octeliumctl logs -o json`, or from the archive.",
        page: "details/records.md#sealed-headers-and-bodies",
        touches: Resource(|it| it.has(&["visibility"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "A file of access records doesn't expire before its upload.",
        remedy: "",
        page: "records.md",
        touches: Resource(|it| it.is(Kind::ClusterConfig) && it.has(&["records"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "With a long `viewAgeMax`, a node's crash ends no calls at other nodes. In a partition, the nodes \
            that are cut off can exceed `maxConcurrent` by their parts, until running calls end.",
        remedy: "",
        page: "details/model-requests.md",
        touches: Resource(|it| it.has(&["maxConcurrent"])),
    },
    Change {
        after: Release::V0_5,
        needs_action: false,
        effect: "Without a quorum, rules with marks serve where no newer mark matters. So `delete marks` waits, or \
            refuses, for `viewAgeMax` after a node has fallen silent.",
        remedy: "",
        page: "details/approvals.md",
        touches: Resource(|it| it.has(&["mark"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "With several MCP servers, a request's query parameter reaches only a server that lists it, so that \
            none sees another's key.",
        remedy: "If clients or plugins add parameters, list them in `forwardQuery` once all nodes are upgraded. To \
            avoid an interruption, first give that server its own Service.",
        page: "details/mcp.md#how-requests-reach-a-server",
        touches: Resource(|it| it.withholds_query()),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "An MCP server at `http://HOST/` is asked at `/`, and after a 404 or 405 at the Service's \
            `endpoint` or `/mcp`. It used to get the request's path.",
        remedy: "Remove the slash to keep sending it the request's path.",
        page: "details/mcp.md#how-requests-reach-a-server",
        touches: Resource(|it| it.servers().any(|server| server.is_at_endpoint.get().is_none())),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "A tool from an API differs from its pin, so it is hidden and refused.",
        remedy: "Review and accept it with `octeliumctl mcp pin SERVICE` after the upgrade.",
        page: "mcp.md#tools-from-an-api",
        touches: Resource(|it| it.has_outdated_pin()),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Multipart uploads and operations that share a path become tools.",
        remedy: "Check that your rules cover them.",
        page: "mcp.md#tools-from-an-api",
        touches: Resource(|it| it.has_new_tools()),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "`ctx.request.mcp.annotations` is empty for anything but a tool call, so a rule on a hint no longer \
            applies to prompts, resources or handshakes.",
        remedy: "Give those their own rules.",
        page: "mcp.md",
        touches: Resource(|it| it.mentions(&["mcp.annotations"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "The OpenAPI document applies to the text fields of multipart forms, which passed unchecked.",
        remedy: "If clients' forms may not fit, set `isShadow` first. Once all nodes are upgraded, replace it with \
            the exception `body` for those operations.",
        page: "details/openapi.md#what-is-checked",
        touches: Resource(|it| it.checks_multipart()),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "An operation with its own `servers` moves to that entry's path.",
        remedy: "Remove the entry from the document to keep the old path.",
        page: "details/openapi.md",
        touches: Resource(|it| it.operations().any(|operation| !operation.prefix.is_empty())),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Rules are asked about each operation that a request may be, so `/orders/7.json` is also read with \
            the parameter `7`.",
        remedy: "If a rule allows a final path parameter only with such a suffix, name it in \
            `multiSegmentParameters`.",
        page: "details/openapi.md#requests-that-may-be-another-operation",
        touches: Resource(|it| it.mentions(&["request.openapi"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Every 4xx of an authorization server is a denial, also with `onError: ALLOW`, and callers get its \
            headers. A header rule of the server's configuration replaces the gateway's `X-Original-*` and \
            `X-Forwarded-Method`.",
        remedy: "Remove the headers that callers shouldn't see from its denials.",
        page: "external-authorization.md#what-its-response-does",
        touches: Resource(|it| it.has(&["externalAuthorization"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "`upstream.denyLocalAddresses` also applies to the provider that an upstream with `userToken` \
            names.",
        remedy: "Name a provider on the node's own machine in `issuerURL`.",
        page: "upstreams.md",
        touches: Resource(|it| it.has(&["denyLocalAddresses"]) && it.has(&["userToken"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Whoever may administer by a rule that doesn't name the control API is reported as an accidental \
            administrator.",
        remedy: "Give real administrators a Policy such as `octelium-api-full-access`, and then turn \
            `explicitAdministrators` on.",
        page: "editions.md#what-differs",
        touches: Resource(|it| it.is_accidental_administrator),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "A key or token whose creator has left no longer administers.",
        remedy: "Rotate it.",
        page: "leaving.md#replace-the-keys-that-they-made",
        touches: Resource(|it| it.has_maker_who_left()),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "A team's rules and plugins see only a part of other callers.",
        remedy: "Rewrite any rule that reads the rest.",
        page: "details/teams.md#what-a-teams-rules-and-plugins-see",
        touches: Resource(|it| it.is_of_team() && (it.mentions(&PRIVATE_FIELDS) || it.has(&["extProc"]))),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Whoever has made a key, even an administrator, approves its requests only with `allowSelf`. An \
            approved request is repeated with the approved headers. Until all nodes are upgraded, the repeat \
            must have those headers, and the same multipart boundary.",
        remedy: "Check that each key has an approver other than its creator.",
        page: "approvals.md",
        touches: Resource(|it| it.has(&["approval"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "A team's owners are its members, and reach its shared Services. The team pays for their calls to \
            shared models, whatever their `payer` is.",
        remedy: "Check that the owners may have that access, and that the team's Budget covers them.",
        page: "teams.md#work-as-a-member",
        touches: Resource(|it| it.is(Kind::Namespace) && it.has(&["owners"]) && it.has(&["sharedServices"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Calls with a lent Secret count at the cluster's prices. They also count in Budgets for everyone or \
            a Group, which refuse a model that has no such price.",
        remedy: "Check that the cluster has prices for the team's models.",
        page: "details/spending.md#prices-with-a-lent-secret",
        touches: Resource(|it| it.is(Kind::Namespace) && it.has(&["lentSecrets"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "A `baseModel` has its price at any host.",
        remedy: "To keep your own server free, add `price: {input: 0}`.",
        page: "details/spending.md#how-names-are-matched",
        touches: Resource(|it| {
            it.objects().any(|target| target.contains_key("baseModel") && !target.contains_key("price"))
        }),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "Gemini and Bedrock targets serve embeddings and media, for which they were skipped. `task_type` \
            reaches Google's models, which changes their vectors.",
        remedy: "If clients send `task_type`, stop that or embed your documents again.",
        page: "translation.md#embeddings-and-media",
        touches: Resource(|it| it.serves_models() && it.mentions(&["gemini", "vertex", "googleapis", "bedrock"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: true,
        effect: "`llm.unsupported: DROP` also drops content, which LiteLLM doesn't.",
        remedy: "If `import litellm` wrote it, change it to `DROP_PARAMETERS` once all nodes are upgraded.",
        page: "litellm.md",
        touches: Resource(|it| it.has_value("unsupported", "DROP")),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Without a quorum, default Budgets and `tokenRateLimit` plugins serve from each node's part for \
            `viewAgeMax`, so a partition can exceed them. Ceilings and a written `mode: STRICT` still refuse.",
        remedy: "Write `onUnavailable: DENY` to keep refusing.",
        page: "budgets.md#without-a-quorum",
        touches: Resource(|it| it.has_default_budget()),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A rate limit can keep serving without a quorum.",
        remedy: "If it only protects an upstream, add `onUnavailable: LOCAL` once all nodes are upgraded. Generated \
            gRPC clients call that `ON_UNAVAILABLE_LOCAL`.",
        page: "rate-limiting.md#without-a-quorum",
        touches: Resource(|it| {
            it.values("rateLimit").any(|limit| limit["onUnavailable"].is_null() && limit["mode"] != "LOCAL")
        }),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A batch's lines count against rate limits, and a model call that gets no slot doesn't. In `STRICT` \
            mode, the latter needs all nodes to be upgraded.",
        remedy: "",
        page: "batches.md",
        touches: Resource(|it| it.serves_models() && it.has(&["rateLimit"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "One team pays for a call, as the payer `team:NAME`, and its Budget no longer counts other teams' \
            calls to its Services. Its callers get no `RateLimit` headers for the cluster's Budgets. In pools, \
            it counts as one caller and one Service.",
        remedy: "",
        page: "usage.md#choose-who-pays",
        touches: Resource(|it| it.is(Kind::Namespace) && it.has(&["team"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A Group's `total` no longer counts the calls that a team with its own `total` pays for. Its \
            `perUser` cap still does.",
        remedy: "",
        page: "details/spending.md#payers",
        touches: Resource(|it| it.is_replaced_by_team()),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A key's or User's Budget also counts at teams' Services.",
        remedy: "",
        page: "details/spending.md#teams",
        touches: Resource(|it| it.is_of_team() && it.serves_models()),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A team's custom resources and routes obey the DENY rules on `ctx.api` that bind its owners.",
        remedy: "",
        page: "gitops.md#teams",
        touches: Resource(|it| it.mentions(&["ctx.api"]) && it.has_value("effect", "DENY")),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "An existing lock counts as an administrator's.",
        remedy: "",
        page: "leaving.md",
        touches: Resource(|it| it.is_of_team() && it.manifest["status"]["isLocked"] == true),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "At low rates, a call under a ceiling waits for one flush of the journal. `BUDGET_WARNING` also \
            reports the part of a ceiling that a lost node holds.",
        remedy: "",
        page: "accounting.md#the-journal",
        touches: Resource(|it| it.has(&["isCeiling"]) || it.has_value("estimate", "BOUND")),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "`price` and `prices.fromConfig` keep the model's listed fees, tiers and units. Searches, long \
            prompts and media can cost more, and ceilings reserve for that. `price.request` defaults to the \
            listed fee instead of 0.",
        remedy: "",
        page: "details/spending.md#what-your-own-rates-change",
        touches: Resource(|it| it.has(&["price", "prices"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Audio and images without reported tokens cost their units, instead of nothing or a budget's \
            `defaultOutputTokens`.",
        remedy: "",
        page: "details/spending.md#units",
        touches: Resource(|it| it.serves_models()),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A request for an alias is fitted to its model even without a translation.",
        remedy: "",
        page: "translation.md#requests-in-the-models-own-protocol",
        touches: Resource(|it| it.has(&["targets"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Requests with Codex's items reach providers such as DeepSeek as Chat.",
        remedy: "",
        page: "translation.md#codexs-items",
        touches: Resource(|it| it.serves_models()),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "On Vertex AI, Claude gets only the `anthropic-beta` values that it has. A translated conversation \
            with Gemini loses its reasoning from before the upgrade, which `unsupported: REFUSE` refuses.",
        remedy: "",
        page: "translation.md",
        touches: Resource(|it| it.serves_models() && it.mentions(&["vertex", "aiplatform"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Result files stay listed for as long as their provider keeps them. An Azure batch is cancelled \
            after 21 days instead of 36 hours, and holds its reservation until it ends.",
        remedy: "",
        page: "accounting.md#batches",
        touches: Resource(|it| it.has_value("passThrough", "BATCHES")),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "An `OPENAI_MODERATION` guard remembers allowed texts for an hour.",
        remedy: "",
        page: "guards.md#send-each-text-once",
        touches: Resource(|it| it.has_value("format", "OPENAI_MODERATION")),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "`ctx.request.llm.texts` has the texts of a conversation's items, so rules and scripts that read it \
            apply to them.",
        remedy: "",
        page: "details/stored-objects.md#keep-a-conversation-at-the-provider",
        touches: Resource(|it| it.mentions(&["llm.texts"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Some input schemas of tools from an API change, and their path arguments may have slashes. A \
            result can have a second item, with headers.",
        remedy: "",
        page: "mcp.md#tools-from-an-api",
        touches: Resource(|it| it.servers().any(|server| server.service.is_some())),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "An endpoint is unhealthy after two failed health checks in a row.",
        remedy: "For one, as before, set `unhealthyThreshold: 1`.",
        page: "upstreams.md#health-checks",
        touches: Resource(|it| it.has(&["healthCheck"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "An endpoint that fails far more requests than the others is ejected.",
        remedy: "",
        page: "upstreams.md#failover",
        touches: Resource(|it| it.has(&["loadbalance", "kubernetesService", "replicas"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "Recorded headers and bodies are kept on each node's disk for 30 days, with the access records.",
        remedy: "To keep none, start the nodes with `recordsBytesMax: 0`.",
        page: "records.md#choose-how-much-is-kept",
        touches: Resource(|it| it.has(&["visibility"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "The record of a cached 4xx no longer has `plugin`.",
        remedy: "",
        page: "access-record.md",
        touches: Resource(|it| it.has(&["cache"])),
    },
    Change {
        after: Release::V0_4,
        needs_action: false,
        effect: "A Notifier hears of outages, stalled disks and memory pressure, and of a stopped or drained node \
            only after five minutes. Its receiver has 30 s to answer, and a 410 disables it.",
        remedy: "",
        page: "details/notifications.md#outages",
        touches: Resource(|it| it.is(Kind::Notifier)),
    },
];
