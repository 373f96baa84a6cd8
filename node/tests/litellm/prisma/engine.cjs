#!/usr/bin/env node
// Prisma's query engine, for LiteLLM's database client.
//
// The engine's binary is in no registry, but its WebAssembly build is on npm. That build speaks only Prisma's JSON
// protocol, and the Python client only GraphQL over HTTP, so this translates between the two.
/* global __dirname, console, process, WebAssembly */
const { readFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { text } = require("node:stream/consumers");

const { PrismaPg } = require("@prisma/adapter-pg");
const { bindAdapter } = require("@prisma/driver-adapter-utils");
const { parse, valueFromASTUntyped } = require("graphql");
const { Pool } = require("pg");

const ENGINE = `${__dirname}/node_modules/@prisma/client/runtime/query_engine_bg.postgresql`;
const OPERATION = /^(find(?:Unique|First)|[a-z]+(?:One|Many|By|Raw)|aggregate)(\w*?)(OrThrow)?$/;
const JSON_OPERANDS = new Set(["equals", "not", "set", "push", "array_contains"]);
// The type of each field, by `MODEL.FIELD`.
const types = new Map();

// GraphQL writes JSON as a string, which the other protocol would store as one.
function tagged(value, type) {
  if (Array.isArray(value)) return value.map((item) => tagged(item, type));
  if (type === "Json" && typeof value === "string") return { $type: /^\w+Null$/.test(value) ? "Enum" : "Json", value };
  if (value === null || typeof value !== "object") return value;

  const typeOf = (name) => (type === "Json" && !JSON_OPERANDS.has(name) ? "" : (types.get(`${type}.${name}`) ?? type));
  return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, tagged(member, typeOf(name))]));
}

function selection(field, type) {
  const given = (field.arguments ?? []).map(({ name, value }) => [name.value, tagged(valueFromASTUntyped(value), type)]);
  const selected = (field.selectionSet?.selections ?? []).map((inner) => [
    inner.name.value,
    inner.selectionSet ? selection(inner, types.get(`${type}.${inner.name.value}`)) : true,
  ]);
  return { arguments: Object.fromEntries(given), selection: Object.fromEntries(selected) };
}

function request({ query, batch }) {
  if (batch) return { batch: batch.map(request), transaction: {} };

  // The adapter can't read an array of PostgreSQL's type `name`.
  const [field] = parse(query.replace("ARRAY_AGG(viewname)", "ARRAY_AGG(viewname::text)")).definitions[0].selectionSet.selections;
  const [, action, model, suffix = ""] = OPERATION.exec(field.name.value);
  return { modelName: model || undefined, action: action + suffix, query: selection(field, model) };
}

function response({ data, errors, batchResult }) {
  return { data: data && { result: Object.values(data)[0] }, errors, batchResult: batchResult?.map(response) };
}

async function answer(engine, incoming, body) {
  const [, route, id, end] = incoming.url.split("/");
  if (route === "transaction") return id === "start" ? engine.startTransaction(body, "{}") : engine[`${end}Transaction`](id, "{}");
  if (route) return '{"status": "ok"}';

  const result = await engine.query(JSON.stringify(request(JSON.parse(body))), "{}", incoming.headers["x-transaction-id"]);
  return JSON.stringify(response(JSON.parse(result, (_, value) => (value?.$type ? value.value : value))));
}

async function serve(port) {
  const schema = readFileSync(process.env.PRISMA_DML_PATH, "utf8");
  for (const [, model, fields] of schema.matchAll(/^model (\w+) *\{(.*?)^\s*\}/gms)) {
    for (const [, name, type] of fields.matchAll(/^\s*(\w+)\s+(\w+)/gm)) types.set(`${model}.${name}`, type);
  }

  const runtime = require(`${ENGINE}.js`);
  const { instance } = await WebAssembly.instantiate(readFileSync(`${ENGINE}.wasm`), { "./query_engine_bg.js": runtime });
  runtime.__wbg_set_wasm(instance.exports);

  const adapter = bindAdapter(new PrismaPg(new Pool({ connectionString: process.env.DATABASE_URL })));
  const datamodel = schema.replace("generator client {", '$&\npreviewFeatures = ["driverAdapters"]');
  const engine = new runtime.QueryEngine({ datamodel, logLevel: "error" }, console.error, adapter);
  await engine.connect("{}");

  const server = createServer({ keepAliveTimeout: 0 }, async (incoming, outgoing) => {
    const body = await text(incoming);
    try {
      outgoing.end(await answer(engine, incoming, body));
    } catch (error) {
      console.error(`engine.cjs: ${error.message}: ${body}`);
      outgoing.writeHead(500).end();
    }
  });
  // LiteLLM learns the port from this line of the engine's log.
  server.listen(port, "127.0.0.1", () => {
    const fields = { message: "Started query engine http server on 127.0.0.1", ip: "127.0.0.1", port: server.address().port };
    console.log(JSON.stringify({ target: "query_engine::server", fields }));
  });
}

if (process.argv[2] === "-p") serve(Number(process.argv[3]));
else console.log("query-engine wasm");
