"""Logs in as a browser does, through the provider in sso.py."""

from collections import defaultdict
from urllib.parse import parse_qs, urljoin, urlsplit

import sso
from gateway import DOMAIN, Request

NAVIGATION = {"Accept": "text/html", "Sec-Fetch-Mode": "navigate"}


class Browser:
    def __init__(self, gateway, person):
        self.gateway = gateway
        self.person = person
        self.cookies = defaultdict(dict)

    def log_in(self, service):
        """Returns the header `Cookie` that the Service gets afterwards."""
        url = urlsplit(f"https://{service}.{DOMAIN}/")
        while location := self.open(url):
            url = urlsplit(location)
        return self.header(f"{service}.{DOMAIN}")

    def header(self, host):
        return "; ".join(f"{name}={value}" for name, value in self.cookies[host].items() if value)

    def open(self, url):
        """The address to which the page leads on, if there is one."""
        if url.hostname == sso.HOST:
            query = parse_qs(url.query)
            return f"https://{DOMAIN}/callback?code={self.person}.{query['nonce'][0]}&state={query['state'][0]}"

        service = url.hostname.removesuffix(DOMAIN).rstrip(".")
        request = Request(service, "GET", f"{url.path}?{url.query}", NAVIGATION | {"Cookie": self.header(url.hostname)}, "")
        response = self.gateway.send("anonymous", request)
        for cookie in response.headers.get_all("set-cookie", []):
            name, _, value = cookie.partition(";")[0].partition("=")
            self.cookies[url.hostname][name] = value

        if url.path == "/login" and response.status == 200:
            return f"https://{DOMAIN}/login/start?provider=company&{url.query}"
        if not service and response.status != 303:
            raise SystemExit(f"{self.person} got {response.status} for {url.geturl()}:\n{response.body}")
        return response.headers["location"] and urljoin(url.geturl(), response.headers["location"])
