-- Assertions about the library. The request's path chooses a part.
local parts = {}

local function is(found, expected)
  if type(found) == "table" then
    found = json.encode(found)
  end
  if found ~= expected then
    error("found " .. tostring(found), 2)
  end
end

local function fails(value, message)
  if value ~= nil or type(message) ~= "string" then
    error("no error", 2)
  end
end

function parts.json()
  local text = '{"a":{"b":[1,null,{"c":[]}],"e":{}},"id":12345678901234567891,"n":null}'
  local value = json.decode(text)
  is(value, text)
  assert(value.n == nil and value.id > 1e19 and #value.a.b == 3 and value.a.b[2] == json.null)
  assert(#value.a.b[3].c == 0 and next(value.a.e) == nil)
  is(value, text)
  value.n, value.id, value.a.b = nil, 1.5, nil
  is(value, '{"a":{"e":{}},"id":1.5}')

  local function lazy()
    return json.decode('[ [ "b",\n"\\u0061" ] ]')[1]
  end
  is(lazy(), '["b","a"]')
  is(table.concat(lazy()) .. strings.join(lazy(), "-") .. table.remove(lazy()) .. select(2, unpack(lazy())), "bab-aaa")
  local list, seen = lazy(), ""
  table.insert(list, "c")
  table.sort(list)
  is(list, '["a","b","c"]')
  for key, item in lazy() do seen ..= key .. item end
  for key, item in pairs(lazy()) do seen ..= key .. item end
  for key, item in ipairs(lazy()) do seen ..= key .. item end
  for key, item in next, lazy() do seen ..= key .. item end
  is(seen, string.rep("1b2a", 4))

  is({ {}, json.array(), { [1] = 1, [3] = 3 }, { 1, a = 2 }, 2 ^ 40 }, '[{},[],{"1":1,"3":3},{"1":1,"a":2},1099511627776]')
  for _, bad in { "", "{", "1 2", '[{"a":1,"\\u0061":2}]', '"\255"', '"\\ud80"', '{"\\ud800":1,"\\udfff":2}', string.rep("[", 1e5), 1, {} } do
    fails(json.decode(bad))
  end
  is(json.decode('{"a":["x\\ud83d"]}').a[1], "x\u{fffd}")
  assert(json.isSchemaValid('{"const":"\\ufffd"}', '"\\ud83d"'))
  local cycle = {}
  cycle[1] = cycle
  for _, bad in { cycle, 0 / 0, print, { [true] = 1 }, { 1, ["1"] = 1 } } do
    fails(json.encode(bad))
  end
  assert(json.isSchemaValid('{"required":["a"]}', '{"a":1}') and not json.isSchemaValid('{"required":["a"]}', "{}"))
  assert(not json.isSchemaValid("{", "1") and not json.isSchemaValid("{}", "{") and not pcall(json.isSchemaValid))
end

function parts.exact()
  local text = '{"a":{"n":null},"id":1234567890123456789,"next":1234567890123456790,"price":1.50,"x":null}'
  local function copy(value, iterate)
    local new = {}
    for key, member in iterate(value) do
      local digits = json.digits(value, key)
      new[key] = if digits then json.number(digits) elseif type(member) == "table" then copy(member, iterate) else member
    end
    return new
  end
  local value = json.decode(text)
  is(copy(value, json.pairs), text)
  is(copy(value, pairs), '{"a":{},"id":1234567890123456789,"next":1234567890123456790,"price":1.50}')
  is(value, text)
  assert(value.x == nil and tostring(value.id) == "1234567890123456800")
  is(json.digits(value, "id"), "1234567890123456789")
  is(json.digits(json.decode("[[7,12345678901234567891]]")[1], 2), "12345678901234567891")
  value.x, value.a, value.id, value.next, value.price = false, nil, 7, nil, nil
  is(copy(value, json.pairs), '{"id":7,"x":false}')
  is(copy({ 1, json.null }, json.pairs), "[1,null]")
  fails(json.digits(value, "x"))
  for _, bad in { "", "01", "1 ", "1,2", '1,"admin":true', "null", "1e", 1 } do
    fails(json.number(bad))
  end
  assert(next(json.number("1")) == nil and not pcall(setmetatable, json.number("1"), {}))
end

function parts.format()
  local mine = setmetatable({}, { __tostring = function() return "mine" end })
  is(string.format("%s", nil), "nil")
  is(("%d%% %-6s|%.2s %* %s %s"):format(5, true, mine, 1, 1.5, nil), "5% true  |mi 1 1.5 nil")
  is(select(2, pcall(string.format, "%s")), "missing argument #2")
  local _, message = pcall(function() return string.format("%s %d", nil, "x") end)
  assert(message:match("^script:%d+: invalid argument #3 to 'format' %(number expected, got string%)$"), message)
end

function parts.ctx(ctx)
  local http = ctx.request.http
  assert(type(ctx) == "table" and http == ctx.request.http and not ctx.request.grpc and not ctx[1])
  is(http.method .. http.uri .. http.size .. http.headers["x-a"] .. http.queryParams.q, "POST/ctx?q=1&q=2911")
  assert(#http.headersAll["x-a"] == 2 and http.queryParamsAll.q[2] == "2" and not http.headers.authorization)
  for _, name in { "", "ä", "\255", "a b", string.rep("x", 999) } do
    assert(not http.headers[name] and not octelium.req.getRequestHeader(name))
  end
  is(http.bodyMap, base64.decode(http.body))
  http.headers["x-a"], http.path, ctx.session, ctx.user.spec.mine = nil, "/mine", nil, true
  local copy = json.decode(json.encode(ctx))
  assert(copy.request.http.path == "/mine" and not copy.request.http.headers["x-a"] and not copy.session)
  assert(copy.user.spec.mine and copy.user.spec.type == "WORKLOAD" and copy.request.ip == "127.0.0.1")
end

function parts.strings()
  local s = strings
  is(s.upper("ä") .. s.toUpper("b") .. s.lower("Ä") .. s.toLower("B") .. s.trimSpace("\t c\u{a0}"), "ÄBäbc")
  assert(s.hasPrefix("ab", "a") and s.hasSuffix("ab", "b") and s.contains("ab", "") and s.containsAny("ab", "xb"))
  assert(not (s.hasPrefix("ab", "b") or s.hasSuffix("ab", "a") or s.contains("ab", "ba") or s.containsAny("ä", "ö")))
  is({ s.count("aaa", "aa"), s.count("äb", ""), s.index("äb", "b"), s.index("a", "b"), s.compare("a", "b") }, "[1,3,2,-1,-1]")
  is(s.replace("aaa", "a", "b", 2) .. s.replace("aa", "a", "c", -1) .. s.replaceAll("äb", "", "-"), "bbacc-ä-b-")
  is({ s.split("a,,b,", ","), s.split("äb", ""), s.split("", ",") }, '[["a","","b",""],["ä","b"],[""]]')
  is(s.join({ "a", 1, "b" }, "-") .. s.trim("xyaxy", "yx") .. s.trimPrefix("aab", "a") .. s.trimSuffix("ab", "a"), "a-baabab")
  is(s.len("ä\255") .. s.lenUnicode("ä\255") .. s.truncate("abc", 2) .. s.truncateUnicode("äö", 1) .. s.truncate("a", 9), "32abäa")
  assert(not pcall(s.truncate, "a", -1) and type(select(2, pcall(s.len))) == "string")
end

function parts.regexp()
  assert(regexp.match("b+", "abbc") and regexp.match("^\\d$", "٣") == false)
  fails(regexp.match("(", ""))
  fails(regexp.compile(string.rep("a", 4097)))
  local pair = regexp.compile("(\\w+)=(\\d)?")
  assert(pair:match("a=") and not pair:match("a") and not pcall(pair.match, pair))
  is(pair:findAllStringSubmatch("a=1 b="), '[["a=1","a","1"],["b=","b",""]]')
  is(pair:replaceAll("a=1 b=2.", "$2:${1}"), "1:a 2:b.")
end

function parts.crypto()
  is(hex.encode(crypto.sha256("abc")), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
  is(crypto.hmac("sha256", "key", "text"), hex.decode("6afa9046a9579cad143a384c1b564b9a250d27d6f6a63f9f20bf3a7594c9e2c6"))
  is({ #crypto.sha1(""), #crypto.sha384(""), #crypto.sha512(""), #crypto.randomBytes(5), #uuid.v7() }, "[20,48,64,5,36]")
  assert(crypto.equal("a", "a") and not crypto.equal("a", "ab") and uuid.v4() ~= uuid.v4())
  fails(hex.decode("abc"))
  is(base64.encode("\255\254") .. base64.encodeURL("\255\254") .. base64.decode("!"), "//4=__4=")
  is(base64.decode("//4=") .. base64.decodeURL("__4"), "\255\254\255\254")
end

function parts.standard()
  is(("a-b"):upper():gsub("%-", "+") .. string.format("%02d", math.floor(7.5)) .. tonumber("0x10"), "A+B0716")
  is(tostring(setmetatable({}, { __tostring = function() return "mine" end })), "mine")
  is(select(2, pcall(error, { 1 })), "[1]")
  is(select(2, pcall(octelium.req.getRequestBody)), '{"a":[1]}')
  is(time.rfc3339(86400), "1970-01-02T00:00:00Z")
  assert(time.unix() > 1.7e9 and time.unix() <= time.now() and time.unix() * 1000 <= time.unixMilli())
  print("printed", nil, {})
end

function parts.sandbox()
  assert(not (os or io or debug or package or require or load or loadstring or coroutine or _G or buffer))
  assert(not (getfenv or setfenv or getmetatable or rawset or rawget or xpcall or collectgarbage or ("").split))
  for _, shared in { string, math, table, json, octelium, octelium.req, http, regexp, log } do
    assert(not pcall(function() shared.mine = 1 end) and not pcall(setmetatable, shared, {}))
    assert(not pcall(table.insert, shared, 1))
  end
end

function onRequest(ctx)
  parts[ctx.request.http.path:sub(2)](ctx)
  octelium.req.exit(299)
end
