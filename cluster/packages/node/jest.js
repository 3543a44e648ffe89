// Tells the library when Jest finishes a test or a test file.
//
// Jest passes no context to a test, and a running test cannot add hooks. Hooks added at load time would run
// before the file's own afterEach and afterAll hooks, which may still need the server and the redirected
// environment. This file therefore uses the events and state that jest-circus keeps on the global object.
"use strict";

/**
 * @typedef {() => Promise<void>} Cleanup
 * @typedef {{concurrent: boolean, errors: unknown[]}} JestTest
 * @typedef {{hasStarted: boolean, currentlyRunningTest: JestTest, rootDescribeBlock: {hooks: object[]}}} JestState
 */

/** @type {any} */
const globals = globalThis;

/** @type {WeakMap<JestTest, Cleanup[]>} */
const cleanups = new WeakMap();
let subscribed = false;

/** @returns {JestState | undefined} undefined outside Jest */
function runnerState() {
  const key = Object.getOwnPropertySymbols(globals).find((symbol) => symbol.description === "JEST_STATE_SYMBOL");
  return key && globals[key];
}

/**
 * Runs each test's cleanups after its hooks, and finishFile after the file's. It has no effect outside Jest,
 * or once it has succeeded.
 * @param {Cleanup} finishFile
 */
function subscribe(finishFile) {
  const state = runnerState();
  if (!state || subscribed) return;

  /** @type {((event: {name: string, test: JestTest}) => Promise<void>)[] | undefined} */
  const handlers = globals[Symbol.for("EVENT_HANDLERS")];
  if (handlers) {
    // Handlers run in order, and a later one sends the test's result to the reporters.
    handlers.unshift(async (event) => {
      if (event.name === "test_done") await finishTest(event.test);
      if (event.name === "run_finish") await finishFile();
    });
    subscribed = true;
  } else if (!state.hasStarted) {
    // Jest 29 does not expose its events. Append hooks instead, once the file has declared its own.
    const parent = state.rootDescribeBlock;
    const asyncError = new Error();
    Promise.resolve().then(() => {
      parent.hooks.push({ type: "afterEach", fn: () => finishTest(state.currentlyRunningTest), parent, asyncError });
      parent.hooks.push({ type: "afterAll", fn: finishFile, parent, asyncError });
    });
    subscribed = true;
  }
}

/** @param {JestTest} test */
async function finishTest(test) {
  const pending = cleanups.get(test) ?? [];
  cleanups.delete(test); // a retry reuses the test object
  for (const cleanup of pending.reverse()) await cleanup().catch((error) => test.errors.push(error));
}

/** Is expect.getState(), but also works if Jest injects no globals. */
function expectState() {
  return globals[Symbol.for("$$jest-matchers-object")].state;
}

/** @returns {string | undefined} the path of the test file, or undefined outside Jest */
function currentFile() {
  return runnerState() && expectState().testPath;
}

/** @returns {import("./runners.js").Test | undefined} the calling test, or undefined outside Jest */
function currentTest() {
  const state = runnerState();
  if (!state) return undefined;
  if (!subscribed) throw new Error("before Jest 30, meridian-kms must be loaded at the top of the test file");

  const { testPath, currentTestName, currentConcurrentTestName, currentTestIdentity } = expectState();
  const concurrentName = currentConcurrentTestName?.();
  const test = currentTestIdentity ? currentTestIdentity() : state.currentlyRunningTest;
  const concurrent = test ? test.concurrent : concurrentName !== undefined;
  if (concurrent && !currentTestIdentity) {
    throw new Error("this version of Jest does not identify concurrent tests: upgrade it, or use start and stop");
  }
  if (!test) throw new Error("forTest must be called in a test or in beforeEach: elsewhere, use start");

  return {
    file: testPath,
    name: concurrentName ?? currentTestName,
    after: (cleanup) => cleanups.set(test, [...(cleanups.get(test) ?? []), cleanup]),
  };
}

module.exports = { currentFile, currentTest, subscribe };
