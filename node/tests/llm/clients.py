"""Frameworks and the clouds' clients, with their defaults, on every provider's models. node/tests/extended/llm runs this."""

import asyncio
import json
import os
import subprocess
import unittest
from pathlib import Path
from typing import Any
from unittest.mock import patch

import anthropic
import groq
import openai
from google import genai
from google.oauth2.credentials import Credentials
from harness import BEDROCK, DEEPSEEK, GEMINI, GPT, MISTRAL, MODELS, SONNET, TOOLS, GatewayCase
from provider import OBJECT, TEXT, USE_TOOL
from pydantic import BaseModel
from pydantic_ai import Agent
from pydantic_ai.models import Model, infer_model

MESSAGES: Any = [{"role": "user", "content": "hi"}]
# Chat reaches these two unchanged, so they refuse what the frameworks send to OpenAI, as they would without a gateway.
CHAT_MODELS = [model for model in MODELS if model not in (MISTRAL, DEEPSEEK)]
MODELS_BY_API = {"openai": MODELS, "openai-chat": CHAT_MODELS, "anthropic": MODELS, "google": MODELS}


class Place(BaseModel):
    city: str


def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


class Clients(GatewayCase):
    calls = {"add": {"a": 40, "b": 2}}

    def test_vercel(self) -> None:
        setup = {"url": self.url, "apiKey": self.key, "models": MODELS_BY_API, "text": TEXT, "object": OBJECT, "useTool": USE_TOOL}
        command = [TOOLS / "node/bin/node", "--no-warnings", "--test-reporter=dot", Path(__file__).with_name("vercel.mjs")]
        done = subprocess.run(command, env={"SETUP": json.dumps(setup)}, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_pydantic_ai(self) -> None:
        urls = {"OPENAI_BASE_URL": f"{self.url}/v1", "ANTHROPIC_BASE_URL": self.url, "GOOGLE_GEMINI_BASE_URL": self.url}
        keys = dict.fromkeys(["OPENAI_API_KEY", "ANTHROPIC_API_KEY", "GOOGLE_API_KEY"], self.key)
        self.enterContext(patch.dict(os.environ, urls | keys))
        for api, names in MODELS_BY_API.items():
            for name in names:
                with self.subTest(api=api, model=name):
                    model = infer_model(f"{api}:{name}")
                    self.assertTrue(model.base_url.startswith(self.url))
                    asyncio.run(self.run_agents(model))

    async def run_agents(self, model: Model) -> None:
        async with Agent(model, instructions="Be brief.") as plain:
            self.assertEqual((await plain.run("hi")).output, TEXT)
            self.assertEqual((await plain.run("hi", output_type=Place)).output, Place(**OBJECT))
            agent = Agent(model, tools=[add])
            async with agent.run_stream_events(USE_TOOL) as events:
                first = [event async for event in events][-1].result
            self.assertRegex(first.output, "^Result 1 is .*42")
            self.assertRegex((await agent.run(USE_TOOL, message_history=first.all_messages())).output, "^Result 2 is .*42")

    def check_google(self, client: genai.Client, models: list[str]) -> None:
        self.addCleanup(client.close)
        for model in models:
            with self.subTest(model):
                chunks = client.models.generate_content_stream(model=model, contents="hi")
                self.assertEqual("".join(chunk.text or "" for chunk in chunks), TEXT)
                config: Any = {"response_mime_type": "application/json", "response_schema": Place, "temperature": 0}
                self.assertEqual(client.models.generate_content(model=model, contents="hi", config=config).parsed, Place(**OBJECT))
                chat = client.chats.create(model=model, config={"tools": [add], "thinking_config": {"thinking_level": "HIGH"}})
                self.assertRegex(chat.send_message(USE_TOOL).text, "^Result 1 is .*42")
                self.assertRegex("".join(chunk.text or "" for chunk in chat.send_message_stream(USE_TOOL)), "Result 2 is .*42")

    def test_google(self) -> None:
        self.check_google(genai.Client(api_key=self.key, http_options={"base_url": self.url}), MODELS)

    def test_google_for_vertex(self) -> None:
        account: Any = {"project": "mine", "location": "europe-west4", "credentials": Credentials(self.key)}
        client = genai.Client(vertexai=True, http_options={"base_url": self.url}, **account)
        self.check_google(client, ["vertex/gemini-3.5-flash", GPT, SONNET])

    def test_anthropic_for_vertex(self) -> None:
        with anthropic.AnthropicVertex(base_url=f"{self.url}/v1", project_id="mine", region="us-east5", access_token=self.key) as client:
            for model in "vertex/claude-sonnet-5", SONNET, BEDROCK, GPT:
                request: Any = {"model": model, "messages": MESSAGES, "max_tokens": 100}
                with self.subTest(model), client.messages.stream(**request) as stream:
                    self.assertEqual(stream.get_final_text(), TEXT)
                    self.assertEqual(client.messages.create(**request).content[-1].text, TEXT)

    def check_chat(self, client: Any) -> None:
        for model in "azure/gpt-5-mini", SONNET, GEMINI:
            with self.subTest(model):
                self.assertEqual(client.chat.completions.create(model=model, messages=MESSAGES).choices[0].message.content, TEXT)
                chunks = client.chat.completions.create(model=model, messages=MESSAGES, stream=True)
                self.assertEqual("".join(chunk.choices[0].delta.content or "" for chunk in chunks), TEXT)

    def test_azure(self) -> None:
        with openai.AzureOpenAI(azure_endpoint=self.url, api_key=self.key, api_version="2025-04-01-preview") as client:
            self.check_chat(client)
            self.assertEqual(client.responses.create(model=SONNET, input="hi").output_text, TEXT)

    def test_groq(self) -> None:
        with groq.Groq(base_url=self.url, api_key=self.key) as client:
            self.check_chat(client)


if __name__ == "__main__":
    unittest.main()
