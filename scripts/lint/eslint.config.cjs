// CommonJS, because require, unlike import, finds the packages in bin/tools through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { rules: { eqeqeq: ["error", "smart"], "no-var": "error", "prefer-const": "error" } },
  { ignores: ["**/page/**"], languageOptions: { globals: globals.node } },
  { files: ["**/page/**/*.js"], languageOptions: { globals: globals.browser } },
];
