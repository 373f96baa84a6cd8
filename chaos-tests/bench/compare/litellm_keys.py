"""Gives LiteLLM a key with a budget and a list of models, which otherwise needs a database."""

import os

from fastapi import HTTPException, Request  # type: ignore[import-not-found]
from litellm.proxy._types import UserAPIKeyAuth  # type: ignore[import-not-found]


async def authenticate(request: Request, api_key: str) -> UserAPIKeyAuth:
    if api_key != os.environ["CALLER_KEY"]:
        raise HTTPException(401, "unknown key")
    return UserAPIKeyAuth(api_key=api_key, models=["fast", "translated", "embed"], spend=0, max_budget=100_000)
