// KMS for tests: every Region in one process and in memory.
//
//   const meridian = await start();
//   const kms = new KMSClient(meridian.config("us-east-1"));
//   await meridian.stop();
"use strict";

const { ControlError } = require("./api.js");
const { forTest, start } = require("./lifecycle.js");

// The package is CommonJS, because Jest loads nothing else by default. For `import`, Node.js finds the named
// exports by parsing this statement, so it must remain a plain list of names.
module.exports = { ControlError, forTest, start };
