// An MCP server, and an IDE that logs in by OAuth, both made of the official SDK. `.ci/tools/mcp` installs that.

import http from "node:http";
import { createRequire } from "node:module";

import { fetchFromNode, listen, page } from "./setup.mjs";

const require = createRequire(new URL("../../../target/tools/mcp/", import.meta.url));
const sdk = (path) => require(`@modelcontextprotocol/sdk/${path}.js`);
export const { UnauthorizedError } = sdk("client/auth");

/** Starts a server whose tool `token` tells which `Authorization` it got. Returns its URL. */
export async function mcpServer() {
  const server = http.createServer(async (request, response) => {
    const mcp = new (sdk("server/mcp").McpServer)({ name: "demo", version: "1" });
    mcp.registerTool("token", {}, () => ({ content: [{ type: "text", text: request.headers.authorization ?? "none" }] }));
    const transport = new (sdk("server/streamableHttp").StreamableHTTPServerTransport)({ enableJsonResponse: true });
    await mcp.connect(transport);
    await transport.handleRequest(request, response);
  });
  return `http://127.0.0.1:${await listen(server)}/mcp`;
}

/** An IDE that knows only `url`. `kept` has what the SDK gives it, and the URL that it should `open`. */
export async function ide(name, url) {
  const kept = {};
  const callback = http.createServer((_, response) => response.setHeader("Content-Type", "text/html").end(page("<h1>Back in the IDE</h1>")));
  const authProvider = {
    redirectUrl: `http://localhost:${await listen(callback)}/callback`,
    clientMetadata: { client_name: name, redirect_uris: ["http://localhost/callback"] },
    clientInformation: () => kept.client,
    saveClientInformation: (client) => void (kept.client = client),
    tokens: () => kept.tokens,
    saveTokens: (tokens) => void (kept.tokens = tokens),
    codeVerifier: () => kept.verifier,
    saveCodeVerifier: (verifier) => void (kept.verifier = verifier),
    redirectToAuthorization: (url) => void (kept.open = url.href),
    invalidateCredentials: () => void delete kept.tokens,
  };
  const transport = () => new (sdk("client/streamableHttp").StreamableHTTPClientTransport)(new URL(url), { authProvider, fetch: fetchFromNode });
  return {
    kept,
    finish: (back) => transport().finishAuth(new URL(back).searchParams.get("code")),
    async call(tool) {
      const client = new (sdk("client/index").Client)({ name, version: "1" });
      try {
        await client.connect(transport());
        return (await client.callTool({ name: tool })).content[0].text;
      } finally {
        await client.close();
      }
    },
  };
}
