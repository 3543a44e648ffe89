// Adapts the tests of node:test, Vitest and Jest to one interface.
"use strict";

const { currentFile, currentTest } = require("./jest.js");

/**
 * @typedef {import("./index.js").Options} Options
 * @typedef {{file: string, name: string, after: (cleanup: () => Promise<void>) => unknown, log?: (text: string) => void}} Test
 */

/**
 * Interprets the arguments of forTest.
 * @param {any} first a test context or, because Jest has none, the options
 * @param {Options} options
 * @returns {{test: Test, options: Options}}
 */
function resolveTest(first, options = {}) {
  if (typeof first?.after === "function") {
    const file = currentFile() ?? process.argv[1] ?? ".";
    const name = first.fullName ?? first.name ?? "";
    return { test: { file, name, after: (cleanup) => first.after(cleanup), log: first.diagnostic?.bind(first) }, options };
  }

  if (typeof first?.onTestFinished === "function" && first.task) {
    const file = first.task.file.filepath;
    const name = first.task.fullTestName ?? first.task.name;
    return { test: { file, name, after: (cleanup) => first.onTestFinished(cleanup) }, options };
  }

  const test = currentTest();
  if (test) return { test, options: first ?? options };
  throw new TypeError(
    "the first argument of forTest must be a test context with an after method, " +
      "or Vitest's, with task and onTestFinished",
  );
}

module.exports = { resolveTest };
