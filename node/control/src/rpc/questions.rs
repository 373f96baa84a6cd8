//! Hands each question of another node, or of this one, to the module that answers it.

use octelium_consensus::question::{Question, Reply, Request, Unanswered};

use crate::{
    Inner,
    cluster::{archive, handover, key_rotation, record_chain},
    events,
    notify::outages,
    probes,
    reports::{
        access_log, cache, content, erasure, last_uses, models, rate_limits,
        scope::{self, Scope},
        traffic, usage,
    },
};

/// It blocks.
pub(crate) fn answer(inner: &Inner, Request { question, body, teams }: Request<'_>) -> Reply {
    let scope = &scope::of_request(&inner.store.state(), teams);
    let views = &inner.store.views;
    let hooks = &inner.hooks;

    match question {
        Question::ReadRecords | Question::SumRecords | Question::SumTask => {
            access_log::answer(inner, scope, question, body)
        }
        Question::Traffic => traffic::answer(inner, scope, body),
        Question::Targets => Ok(models::answer(views, scope, body)),
        Question::ReadContent => content::answer(hooks.call_content.as_ref(), scope, body),

        // The answers below can't be limited, and would show a team what belongs to others.
        _ if *scope != Scope::All => Err(Unanswered::TooOld),

        Question::CounterNames => Ok(rate_limits::answer(views, body)),
        Question::FlushAccounting => Ok(usage::answer(views)),
        Question::OpenCalls => Ok(usage::removal::answer(views)),
        Question::CacheStatistics => Ok(cache::answer(views, body)),
        Question::KeyRotation => key_rotation::answer(inner, body),
        Question::Events => Ok(events::answer(inner)),
        Question::Capacity => Ok(events::capacity::answer(inner)),
        Question::Probes => probes::answer(inner, body),
        Question::Outages => outages::answer(inner, body),
        Question::ArchiveProgress => Ok(archive::answer_progress(&inner.archive, &inner.backups)),
        Question::FlushArchive => Ok(archive::answer_flush(&inner.archive, &inner.backups)),
        Question::HasContent => erasure::answer_has_content(hooks.call_content.as_ref(), body),
        Question::ErasedThrough => Ok(erasure::answer_erased_through(hooks.call_content.as_ref())),
        Question::LastUses => last_uses::answer(inner, body),
        Question::CheckRecords => record_chain::answer(inner, body),
        Question::Handover => handover::answer(inner, body),
        Question::McpLetter => hooks.mcp_letters.as_ref().and_then(|answer| answer(body)).ok_or(Unanswered::Failed),
        Question::Diagnosis => hooks.diagnosis_part.as_ref().and_then(|answer| answer(body)).ok_or(Unanswered::Failed),
    }
}
