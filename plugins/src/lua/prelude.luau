-- Builds the globals of scripts, and the loop that runs their hooks. Scripts see nothing that isn't listed here.

local globals, host = ...
local yield = coroutine.yield

-- Why a thread yields; `Pause` in run.rs has the same numbers.
local FINISHED, AWAITS_RESPONSE, REQUEST_BODY, RESPONSE_BODY, FETCH = 1, 2, 3, 4, 5
-- Length of a pattern times length of its subject. Luau may compare that many bytes without an interrupt.
local PATTERN_COST_MAX = 2 ^ 27

-- Lazy tables --------------------------------------------------------------------------------------------------------

-- A lazy table is empty until it is expanded. Every function that bypasses metamethods expands its argument first.
local expanders = { [host.jsonMetatable] = host.expandJson, [host.ctxMetatable] = host.expandCtx }

local function expanded(value)
  local expand = expanders[getmetatable(value)]
  if expand then
    expand(value)
  end
  return value
end

local function expanding(f)
  return function(t, ...)
    return f(expanded(t), ...)
  end
end

local function safeNext(t, key)
  if key == nil then
    expanded(t)
  end
  return next(t, key)
end

local function safePairs(t)
  pairs(expanded(t)) -- Raises the usual error for what isn't a table.
  return safeNext, t, nil
end

for metatable in expanders do
  metatable.__index = function(t, key)
    return expanded(t)[key]
  end
  metatable.__newindex = function(t, key, value)
    expanded(t)[key] = value
  end
  metatable.__len = function(t)
    return #expanded(t)
  end
  metatable.__iter = function(t)
    return next, expanded(t)
  end
end

local ctxMetatable, indexCtx = host.ctxMetatable, host.indexCtx
ctxMetatable.__index = indexCtx

-- Lets Luau find `parent[key]` without calling a function. To `getmetatable`, `parent` remains a lazy table like any other.
function ctxMetatable.link(parent, key, child)
  local function otherMember(_, other)
    return indexCtx(parent, other)
  end
  local metatable = table.clone(ctxMetatable)
  metatable.__metatable = ctxMetatable
  metatable.__index = setmetatable({ [key] = child }, { __index = otherMember })
  setmetatable(parent, metatable)
end

-- The standard library -----------------------------------------------------------------------------------------------

globals.assert, globals.error, globals.select = assert, error, select
globals.tonumber, globals.tostring, globals.type = tonumber, tostring, type
globals.pairs, globals.next, globals.ipairs, globals.unpack = safePairs, safeNext, expanding(ipairs), expanding(unpack)

function globals.setmetatable(t, metatable)
  return setmetatable(expanded(t), expanded(metatable))
end

local function afterPcall(ok, ...)
  if ok then
    return true, ...
  end
  return false, host.caught((...))
end

function globals.pcall(...)
  return afterPcall(pcall(...))
end

math.randomseed(host.seed)
globals.math = table.clone(math)
-- Requests share the generator, so none may choose the numbers of the next.
function globals.math.randomseed() end

globals.table = { pack = table.pack }
for _, name in { "concat", "find", "getn", "maxn", "unpack" } do
  globals.table[name] = expanding(table[name])
end

-- The JSON text of those items of a decoded array that Lua can't hold exactly, by index. It moves with the items.
local LITERALS = host.literalsKey

local function literalsOf(t)
  local metatable = getmetatable(expanded(t))
  return type(metatable) == "table" and rawget(metatable, LITERALS)
end

function globals.table.insert(t, ...)
  local literals = literalsOf(t)
  table.insert(t, ...)
  local index = literals and select("#", ...) == 2 and tonumber((...))
  if index and index >= 1 and index < #t then
    table.move(literals, index, #t - 1, index + 1)
    literals[index] = nil
  end
end

function globals.table.remove(t, ...)
  local literals = literalsOf(t)
  local index = literals and (tonumber((...)) or #t)
  if index and index >= 1 and index <= #t then
    table.move(literals, index + 1, #t + 1, index)
  end
  return table.remove(t, ...)
end

-- Without a function to call, a sort couldn't be interrupted.
local function less(a, b)
  return a < b
end

function globals.table.sort(t, compare)
  local literals = literalsOf(t)
  if not literals then
    return table.sort(t, compare or less)
  end
  -- Several literals can have one value, so each value gets a linked list.
  local byValue = {}
  for index = #t, 1, -1 do
    local value = t[index]
    if literals[index] and (type(value) == "string" or type(value) == "number" and value == value) then
      byValue[value] = { literal = literals[index], rest = byValue[value] }
    end
  end
  table.sort(t, compare or less)
  for index = 1, #t do
    local first = byValue[t[index]]
    literals[index] = first and first.literal
    if first then
      byValue[t[index]] = first.rest
    end
  end
end

globals.string = {}
for _, name in { "byte", "char", "len", "lower", "rep", "reverse", "sub", "upper" } do
  globals.string[name] = string[name]
end
for _, name in { "find", "gmatch", "gsub", "match" } do
  local f = string[name]
  globals.string[name] = function(subject, pattern, ...)
    if type(subject) == "string" and type(pattern) == "string" and #subject * #pattern > PATTERN_COST_MAX then
      error("the pattern is too long for a string of this length", 2)
    end
    return f(subject, pattern, ...)
  end
end

-- The arguments of `format`, with `tostring` of those for `%s`, as Lua has it since 5.2.
local function withStrings(pattern, ...)
  local arguments, index = table.pack(...), 0
  for letter in string.gmatch(pattern, "%%[-+ #0-9.]*(.?)") do
    if letter ~= "%" then
      index += 1
    end
    if letter == "s" and index <= arguments.n then
      arguments[index] = tostring(arguments[index])
    end
  end
  return pattern, unpack(arguments, 1, arguments.n)
end

function globals.string.format(...)
  local ok, result = afterPcall(pcall(string.format, ...))
  if not ok and type((...)) == "string" then
    ok, result = afterPcall(pcall(string.format, withStrings(...)))
  end
  if not ok then
    error(result, 2) -- With the script's line.
  end
  return result
end

-- Modules ------------------------------------------------------------------------------------------------------------

globals.strings.join = expanding(globals.strings.join)

function globals.json.pairs(t)
  local literals = literalsOf(t)
  if not literals then
    return safePairs(t)
  end
  local members = table.clone(t)
  setmetatable(members, nil)
  for key, literal in literals do
    if literal == "null" then
      members[key] = globals.json.null
    end
  end
  return safePairs(members)
end

function globals.json.digits(t, key)
  local literals, value = literalsOf(t), t[key]
  if type(value) ~= "number" then
    return nil, "the member is not a number"
  end
  local literal = literals and literals[key]
  if literal and tonumber(literal) == value then
    return literal
  end
  return globals.json.encode(value)
end

function globals.time.rfc3339(seconds)
  return os.date("!%Y-%m-%dT%H:%M:%SZ", seconds)
end

globals.log = {}
for _, level in { "debug", "info", "warn", "error" } do
  globals.log[level] = function(...)
    local parts = table.pack(...)
    for index = 1, parts.n do
      parts[index] = tostring(parts[index])
    end
    host.log(level, table.concat(parts, "\t"))
  end
end
globals.print = globals.log.debug

function globals.octelium.req.getRequestBody()
  return yield(REQUEST_BODY)
end

function globals.octelium.req.getResponseBody()
  return yield(RESPONSE_BODY)
end

-- Scripts can't get at a metatable, so the methods of an object are the same for the next request.
local function class()
  local methods = {}
  local metatable = { __index = methods }
  return methods, function(fields)
    return setmetatable(fields, metatable)
  end
end

local function text(value)
  if type(value) ~= "string" and type(value) ~= "number" then
    error("expected a string, got " .. type(value), 0)
  end
  return tostring(value)
end

local Regexp, newRegexp = class()
for _, name in { "match", "findAllStringSubmatch", "replaceAll" } do
  local f = host.regexp[name]
  Regexp[name] = function(self, ...)
    return f(self.pattern, ...)
  end
end

globals.regexp = {}

function globals.regexp.compile(pattern)
  local problem = host.regexp.check(pattern)
  if problem then
    return nil, problem
  end
  return newRegexp({ pattern = pattern })
end

function globals.regexp.match(pattern, subject)
  local problem = host.regexp.check(pattern) or type(subject) ~= "string" and "the subject must be a string"
  if problem then
    return nil, problem
  end
  return host.regexp.match(pattern, subject)
end

local Client, newClient = class()
local Request, newRequest = class()
local Response, newResponse = class()

globals.http = {}

function globals.http.client()
  return newClient({ headers = { ["user-agent"] = "octelium" }, baseURL = "" })
end

function Client:setHeader(name, value)
  self.headers[string.lower(text(name))] = text(value)
end

function Client:setBaseURL(url)
  self.baseURL = text(url)
end

function Client:request()
  return newRequest({ client = self, headers = {}, content = "" })
end

Request.setHeader = Client.setHeader

function Request:setBody(body)
  self.content = text(body)
end

for _, method in { "get", "post", "put", "patch", "delete" } do
  Request[method] = function(self, url)
    local headers = {}
    for _, source in { self.client.headers, self.headers } do
      for name, value in source do
        headers[name] = value
      end
    end
    local problem = host.prepareFetch(string.upper(method), self.client.baseURL, url, headers, self.content)
    if problem then
      return nil, problem
    end
    local fields, failure = yield(FETCH)
    return fields and newResponse(fields), failure
  end
end

function Response:code()
  return self.status
end

function Response:body()
  return self.content
end

function Response:headerValues(name)
  return table.clone(self.headers[string.lower(text(name))] or {})
end

function Response:header(name)
  return Response.headerValues(self, name)[1]
end

local function freeze(t)
  for _, member in t do
    if type(member) == "table" then
      freeze(member)
    end
  end
  table.freeze(t)
end
freeze(globals)

-- Hooks --------------------------------------------------------------------------------------------------------------

local inheritsGlobals = { __index = globals }
local setfenv, setmetatable = setfenv, setmetatable

-- The top level runs again for each request, so its locals and closures are as fresh as its globals.
local function serve(main, ctx)
  local environment = setmetatable({ onRequest = nil, onResponse = nil }, inheritsGlobals)
  setfenv(main, environment)()
  setfenv(main, globals)
  if environment.onRequest then
    environment.onRequest(ctx)
  end
  if environment.onResponse then
    yield(AWAITS_RESPONSE)
    environment.onResponse(ctx)
  end
end

-- The body of a thread, which serves one request after the other. `main` is its own copy of the script.
return function(main)
  while true do
    serve(main, yield(FINISHED))
  end
end
