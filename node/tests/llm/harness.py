"""A node whose `llm.providers` are mocks. PROGRAMS names the folder of the programs, and PYTHONPATH must have ../recorded."""

import os
import threading
import unittest
from pathlib import Path

from gateway import Gateway, resource
from provider import KEY, PATHS, PROJECT, Provider
from rules import Json

TOOLS = Path(os.environ.get("OCTELIUM_TOOLS") or Path(__file__).resolve().parents[3] / "target/tools") / "llm"

GPT = "openai/gpt-5.6"
SONNET = "anthropic/claude-sonnet-5"
BEDROCK = "bedrock/us.anthropic.claude-sonnet-5"
GEMINI = "gemini/gemini-3.5-flash"
MISTRAL = "mistral/mistral-large-latest"
DEEPSEEK = "deepseek/deepseek-v4-pro"
MODELS = [GPT, SONNET, BEDROCK, GEMINI, MISTRAL, "azure/gpt-5-mini", "vertex/claude-sonnet-5", DEEPSEEK]


def entry(provider: Provider) -> Json:
    if provider.name == "vertex":
        # A service account's key would be exchanged at Google.
        return {"type": "VERTEX", "url": provider.url + PROJECT, "auth": {"bearer": {"fromSecret": "provider-key"}}}
    return {"type": provider.name.upper(), "url": provider.url, "fromSecret": "provider-key"}


class GatewayCase(unittest.TestCase):
    # The arguments for each tool that the models know.
    calls: dict[str, Json]
    mock = Provider
    listeners = "http://127.0.0.1:0?service=ai.default"

    @classmethod
    def setUpClass(cls) -> None:
        cls.providers = [cls.mock(name, cls.calls) for name in PATHS]
        for provider in cls.providers:
            threading.Thread(target=provider.serve_forever, daemon=True).start()
        cls.gateway = cls.enterClassContext(Gateway.start(Path(os.environ["PROGRAMS"]), cls.listeners))
        cls.url, cls.key = f"http://127.0.0.1:{cls.gateway.ports['http']}", cls.gateway.key
        cls.serve([])

    @classmethod
    def serve(cls, models: list[Json]) -> None:
        llm = {"providers": [entry(provider) for provider in cls.providers], "models": models}
        spec = {"mode": "LLM", "isPublic": True, "authorization": {"policies": ["allow-all"]}, "config": {"llm": llm}}
        cls.gateway.apply([resource("Secret", "provider-key", {}) | {"data": {"value": KEY}}, resource("Service", "ai", spec)])

    def setUp(self) -> None:
        for provider in self.providers:
            provider.refusals.clear()

    def tearDown(self) -> None:
        # A client may hide a refusal by sending another request.
        refusals = {refusal for provider in self.providers for refusal in provider.refusals}
        self.assertEqual(refusals, set())
