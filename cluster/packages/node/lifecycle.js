// The entry points, which pair a server with an account.
"use strict";

const { createHash, randomUUID } = require("node:crypto");
const { relative } = require("node:path");
const { checkOptions } = require("./api.js");
const { restoreCredentials } = require("./credentials.js");
const { restoreEnvironment } = require("./environment.js");
const { createHandle } = require("./handle.js");
const { currentFile, subscribe } = require("./jest.js");
const { resolveTest } = require("./runners.js");
const { attach, isPrivate, serve, serveFlags, stopServers } = require("./server.js");

/**
 * Shared servers, by their flags.
 * @type {Map<string, Promise<import("./server.js").Server>>}
 */
const shared = new Map();

/**
 * The number of accounts issued for each file and test name.
 * @type {Map<string, number>}
 */
const issued = new Map();

/** Releases what a Jest file has left. The worker lives on, but loads this module anew for its next file. */
async function finishFile() {
  restoreEnvironment();
  await restoreCredentials();
  await stopServers();
}

// The entry points subscribe again, because Jest loads its setupFiles before its runner.
subscribe(finishFile);

/** @type {typeof import("./index.js").start} */
async function start(options = {}) {
  subscribe(finishFile);
  validate(options);
  const attached = await attach(options, relative(".", currentFile() ?? process.argv[1] ?? ".") || "a script");
  return createHandle(attached ?? (await serve(options, false)), options.account ?? "000000000000", !attached);
}

/**
 * @param {unknown} [first]
 * @param {import("./index.js").Options} [second]
 */
async function forTest(first, second) {
  subscribe(finishFile);
  const { test, options } = resolveTest(first, second);
  validate(options);

  const account = options.account ?? newAccount(test);
  const ownServer = () => (isPrivate(options) ? serve(options, false) : sharedServer(options));
  const starting = attach(options, `${relative(".", test.file)}: ${test.name}`).then((server) => server ?? ownServer());
  const handle = starting.then((server) => createHandle(server, account, isPrivate(options), test.log));
  // Register the cleanup before waiting, because the test may time out while the server starts.
  test.after(async () => {
    const meridian = await handle.catch(() => undefined); // the caller gets this error
    await meridian?.stop();
  });
  return handle;
}

/** @param {import("./index.js").Options} options */
function sharedServer(options) {
  const key = JSON.stringify(serveFlags(options));
  const server = shared.get(key) ?? serve(options, true);
  shared.set(key, server);
  return server;
}

/** @param {import("./runners.js").Test} test */
function newAccount(test) {
  // Test names need not be unique, within a file or across files.
  const id = `${relative(".", test.file)}\n${test.name}`;
  const count = issued.get(id) ?? 0;
  issued.set(id, count + 1);
  const parts = [process.env.MERIDIAN_ACCOUNT_SEED || randomUUID(), id, count];
  const digest = createHash("sha256").update(parts.join("\n")).digest();
  return String(digest.readBigUInt64BE() % 10n ** 12n).padStart(12, "0");
}

/** @param {import("./index.js").Options} options */
function validate(options) {
  checkOptions(options, ["regions", "seedFile", "identityFile", "flags", "private", "account", "nodes"]);
  const { regions = [], flags = [], account = "000000000000", nodes = 1 } = options;
  for (const [name, value] of Object.entries({ regions, flags })) {
    if (!Array.isArray(value)) throw new TypeError(`option ${name} is ${JSON.stringify(value)}: want an array of strings`);
  }
  if (!Number.isInteger(nodes) || nodes < 1) {
    throw new TypeError(`option nodes is ${JSON.stringify(nodes)}: want a positive number of nodes per Region, such as 3`);
  }
  if (typeof account !== "string" || !/^[0-9]{12}$/.test(account)) {
    throw new TypeError(`option account is ${JSON.stringify(account)}: want a string of 12 digits`);
  }
}

module.exports = { forTest, start };
