import { createRequire } from "node:module";

const require = createRequire(new URL("../../target/tools/browser/lint/", import.meta.url));
const globals = require("globals");

export default [
  require("@eslint/js").configs.recommended,
  { files: ["**/*.mjs"], languageOptions: { globals: globals.nodeBuiltin } },
  { files: ["node/portal/assets/*.js"], languageOptions: { sourceType: "script" } },
  // The cases send functions to the browser.
  { files: ["node/portal/assets/*.js", "node/tests/browser/{cases,console}.mjs"], languageOptions: { globals: globals.browser } },
];
