"""A company on its cluster: what its people hold and do, and what a later run needs to go on with it."""

import json
import random
import re
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import parse_qs, quote, urlsplit

from records import DOMAIN

from . import manifests
from .client import Response, bearer
from .cluster import CONTROL, CORE, Cluster, Node
from .mocks import PROVIDER_PORT, Bill, Issuer, serve_provider
from .run import Failure, Run

# People log in only over HTTPS, for which the nodes take a proxy's word.
BROWSER = "User-Agent: Mozilla/5.0 (X11; Linux x86_64)\r\nAccept: text/html\r\nSec-Fetch-Site: none\r\nSec-Fetch-Mode: navigate\r\n"
BROWSER += "X-Forwarded-Proto: https\r\n"
REDIRECTS_MAX = 19


def cookie_header(jar: dict[str, str]) -> str:
    return "Cookie: " + "; ".join(f"{name}={value}" for name, value in jar.items() if value) + "\r\n"


@dataclass
class Saved:
    # The first three bytes of the addresses of its nodes and mocks.
    network: str
    # Tokens and Cookie headers, by number. They are empty until they have been issued.
    keys: list[str]
    cookies: list[str]
    # How far each step has come.
    progress: dict[str, int] = field(default_factory=dict)
    bill: Bill = field(default_factory=dict)


class Site(AsyncExitStack):
    def __init__(self, run: Run, directory: Path, people: int) -> None:
        super().__init__()
        self.run = run
        self.people = people
        self.file = directory / "company.json"
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        if self.file.exists():
            self.saved = Saved(**json.loads(self.file.read_text()))
        else:
            network = f"127.{random.randrange(1, 255)}.{random.randrange(256)}"
            self.saved = Saved(network, [""] * people * manifests.KEYS_PER_PERSON, [""] * people)

        self.cluster = Cluster(run, directory, self.saved.network)
        self.issuer = Issuer(f"{self.saved.network}.254", directory, self.cluster.clock.now)
        self.upstream = f"http://{self.issuer.address}:{PROVIDER_PORT}"

    async def open(self, nodes: int) -> None:
        try:
            self.callback((await serve_provider(self.issuer.address, self.saved.bill, self.cluster.clock.month)).close)
            self.callback((await self.issuer.serve()).close)
        except OSError as error:
            raise Failure(f"the mocks can't start; does another run use this company? {error}") from error
        self.callback(lambda: self.file.write_text(json.dumps(vars(self.saved))))
        self.push_async_callback(self.cluster.close)
        await self.cluster.open(nodes)

        if not self.saved.progress:
            await self.cluster.ctl("set", "clusterconfig", "spec.session.human={clientlessDuration: 60d, refreshTokenDuration: 60d}")
            if not await self.cluster.apply(manifests.shared(self.upstream, self.issuer)):
                raise Failure("the Services were refused")

    def expiry(self) -> str:
        return time.strftime("%Y-%m-%dT00:00:00Z", time.gmtime(self.cluster.clock.now() + 365 * 86_400))

    async def step(self, what: str, numbers: range, at_once: int, job: Callable[[int], Awaitable[object]]) -> None:
        """Like `Run.each`, but goes on where an earlier run has stopped."""

        def begin(number: int) -> Awaitable[object]:
            self.saved.progress[what] = number + numbers.step
            return job(number)

        await self.run.each(what, range(self.saved.progress.get(what, 0), numbers.stop, numbers.step), at_once, begin)
        for node in self.cluster.nodes:
            node.check_alive()

    def issued_keys(self) -> list[int]:
        keys = [key for key, token in enumerate(self.saved.keys) if token]
        if not keys:
            raise Failure("nobody has a key: run the parts `people` and `keys` first")
        return keys

    async def issue(self, name: str, node: Node) -> str:
        """A key's token, or nothing if that is refused."""
        response = await self.cluster.send(CORE + "GenerateCredentialToken", {"credentialRef": {"name": name}}, node)
        return str(json.loads(response.body)["accessToken"]["accessToken"]) if self.cluster.accepts("a new key", response) else ""

    async def chat(self, node: Node, key: int, model: int = 0, task_token: str = "") -> None:
        messages = f'[{{"role":"user","content":"{manifests.key_name(key)}"}}]'
        body = f'{{"model":"{manifests.MODELS[model % len(manifests.MODELS)]}","messages":{messages}}}'
        response = await node.http.send(f"ai.{DOMAIN}", "/v1/chat/completions", bearer(task_token or self.saved.keys[key]), body)
        self.cluster.accepts("a chat", response)

    async def visit(self, node: Node, headers: str, application: int = 0) -> Response:
        return await node.http.send(f"app-{application}.{DOMAIN}", "/", headers)

    async def log_in(self, node: Node, person: int) -> str:
        """Opens the first application as a browser would, and keeps its cookies. Returns those of the portal."""
        host = f"app-0.{DOMAIN}"
        path = "/"
        jars: dict[str, dict[str, str]] = {}
        for _ in range(REDIRECTS_MAX):
            jar = jars.setdefault(host, {})
            cookies = cookie_header(jar)
            response = await node.http.send(host, path, BROWSER + cookies)
            for cookie in response.headers("set-cookie"):
                name, _, value = cookie.partition(";")[0].partition("=")
                jar[name] = value

            location = "".join(response.headers("location"))
            if location.startswith(self.issuer.url):
                query = parse_qs(urlsplit(location).query)
                path = f"/callback?code={manifests.person_name(person)}.{query['nonce'][0]}&state={quote(query['state'][0])}"
            elif location:
                url = urlsplit(location)
                host = url.netloc or host
                path = f"{url.path}?{url.query}".rstrip("?")
            elif response.status == 200 and host == DOMAIN:
                path = f"/login/start?provider=company&{path.partition('?')[2]}"
            else:
                text = re.sub(rb"(?s)<head>.*</head>|<[^>]*>", b" ", response.body)
                if self.cluster.accepts("a log-in", response._replace(body=text)):
                    self.saved.cookies[person] = cookies
                return cookie_header(jars.get(DOMAIN, {}))
        self.run.refused("endless redirects for a log-in", path.partition("?")[0])
        return ""

    async def flush_usage(self) -> None:
        """A report makes every node record what it has counted."""
        await self.cluster.call(CONTROL + "SummarizeUsage", {"month": self.cluster.clock.month()})
