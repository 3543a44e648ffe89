// The entry points, which pair a server with an account.
import { createHash, randomUUID } from "node:crypto";
import { relative } from "node:path";
import { checkOptions } from "./api.js";
import { createHandle } from "./handle.js";
import { attach, serve, serveFlags } from "./server.js";

/**
 * Shared servers, by their flags.
 * @type {Map<string, Promise<import("./server.js").Server>>}
 */
const shared = new Map();

/**
 * The number of accounts issued for each test name.
 * @type {Map<string, number>}
 */
const issued = new Map();

/** @type {typeof import("./index.js").start} */
export async function start(options = {}) {
  validate(options);
  const attached = await attach(options);
  return createHandle(attached ?? (await serve(options, false)), options.account ?? "000000000000", !attached);
}

/** @type {typeof import("./index.js").forTest} */
export async function forTest(t, options = {}) {
  if (typeof t?.after !== "function") throw new TypeError("the first argument of forTest must be a test context with an after method");
  validate(options);
  const account = options.account ?? newAccount(t.fullName ?? t.name ?? "");
  const server = await (options.private ? serve(options, false) : sharedServer(options));
  const meridian = await createHandle(server, account, Boolean(options.private));
  t.after(() => meridian.stop());
  return meridian;
}

/** @param {import("./index.js").Options} options */
function sharedServer(options) {
  const key = JSON.stringify([process.env.MERIDIAN_ENDPOINT, serveFlags(options)]);
  const server = shared.get(key) ?? attach(options).then((attached) => attached ?? serve(options, true));
  shared.set(key, server);
  return server;
}

/** @param {string} test */
function newAccount(test) {
  // Test names need not be unique, within a file or across files.
  const count = issued.get(test) ?? 0;
  issued.set(test, count + 1);
  const parts = [process.env.MERIDIAN_ACCOUNT_SEED || randomUUID(), relative(".", process.argv[1] ?? "."), test, count];
  const digest = createHash("sha256").update(parts.join("\n")).digest();
  return String(digest.readBigUInt64BE() % 10n ** 12n).padStart(12, "0");
}

/** @param {import("./index.js").Options} options */
function validate(options) {
  checkOptions(options, ["regions", "seedFile", "identityFile", "flags", "private", "account"]);
  const { regions = [], flags = [], account = "000000000000" } = options;
  for (const [name, value] of Object.entries({ regions, flags })) {
    if (!Array.isArray(value)) throw new TypeError(`option ${name} is ${JSON.stringify(value)}: want an array of strings`);
  }
  if (typeof account !== "string" || !/^[0-9]{12}$/.test(account)) {
    throw new TypeError(`option account is ${JSON.stringify(account)}: want a string of 12 digits`);
  }
}
