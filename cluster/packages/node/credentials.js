// Keeps the user's AWS account out of reach while a handle is open.
//
// This process's requests are refused by guard.js. Child processes have no such guard, so the environment hides the
// user's logins from them. `meridian hide-logins` computes that change whenever a handle opens or closes, because other
// code may have added a login meanwhile.
"use strict";

const { spawn } = require("node:child_process");
const { join } = require("node:path");
const { createInterface } = require("node:readline");
const { apply, environments, isRedirected } = require("./environment.js");
const { guard } = require("./guard.js");

/** @typedef {import("./environment.js").Variables} Variables */

const program = join(__dirname, "../../../bin/npm/meridian");

/** @type {Set<{url: string, endGuard: () => void}>} */
const handles = new Set();

/**
 * The user's value of each variable that was replaced with the value test.
 * @type {{name: string, test: string | undefined, user: string | undefined}[]}
 */
const replaced = [];

/**
 * The objects that have been changed. Tests may replace process.env, and put it back later.
 * @type {Set<Variables>}
 */
const changed = new Set();

/** @type {ReturnType<typeof startHelper> | undefined} */
let helper;

/** Settles when the latest task of serially has. */
let queue = Promise.resolve();

/** @param {() => Promise<void>} task */
function serially(task) {
  const result = queue.then(task);
  queue = result.catch(() => {}); // the caller gets this error
  return result;
}

/**
 * Protects the user's account for a handle of the server at url, and resolves to a function that ends that.
 * @param {string} url
 * @returns {Promise<() => Promise<void>>}
 */
async function protect(url) {
  if (["1", "true"].includes(process.env.MERIDIAN_KEEP_CREDENTIALS ?? "")) return async () => {};
  const handle = { url, endGuard: guard(url) };
  function release() {
    handle.endGuard();
    handles.delete(handle);
    return serially(update);
  }

  handles.add(handle);
  await serially(update).catch(async (error) => {
    await release();
    throw error;
  });
  return release;
}

async function update() {
  const isOpen = handles.size > 0; // if that changes during a wait, another update follows
  for (const env of new Set([...environments(), ...(isOpen ? [] : changed)])) {
    const before = { ...env };
    const want = withUsersValues(before);
    const changes = isOpen ? await askHelper(want) : {};
    for (const [name, value] of Object.entries(changes)) {
      const test = value || undefined;
      if (!replaced.some((r) => r.name === name && r.test === test)) replaced.push({ name, test, user: want[name] });
      want[name] = test;
    }

    changed.add(env);
    for (const name of Object.keys({ ...before, ...want })) {
      const isUntouched = env[name] === before[name]; // a concurrent test may have called setEnv during the wait
      if (isUntouched && want[name] !== before[name]) apply(env, { [name]: want[name] });
    }
  }
  if (!isOpen) {
    replaced.length = 0;
    changed.clear();
  }
}

/** @param {Variables} env */
function askHelper(env) {
  helper ??= startHelper();
  return helper.ask(env);
}

/**
 * Returns a copy with the replaced variables restored, except those that other code has set since.
 * @param {Variables} env
 */
function withUsersValues(env) {
  const restored = { ...env };
  for (const { name, test, user } of replaced) if (env[name] === test) apply(restored, { [name]: user });
  return restored;
}

function startHelper() {
  // In its own session, it outlives a signal to the test's process group, and then removes its files.
  const child = spawn(program, ["hide-logins"], { detached: true, stdio: ["pipe", "pipe", "inherit"] });
  let failure = "meridian hide-logins has exited; see its standard error";
  child.once("error", (error) => (failure = error.message));
  child.stdin.on("error", () => {}); // its output ends too
  const closed = new Promise((done) => child.once("close", done));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const resources = [child, /** @type {import("node:net").Socket} */ (child.stdout)];

  return {
    /**
     * Resolves to the variables to change. An empty value stands for one to unset.
     * @param {Variables} env
     * @returns {Promise<Record<string, string>>}
     */
    async ask(env) {
      const servers = [...handles].map(({ url }) => url);
      for (const resource of resources) resource.ref(); // an idle helper must not keep this process running
      child.stdin.write(`${JSON.stringify({ env, dir: process.cwd(), servers })}\n`);
      const { value } = await lines.next();
      for (const resource of resources) resource.unref();
      if (value) return JSON.parse(value);
      helper = undefined;
      throw new Error(`cannot hide your AWS logins: ${failure}`);
    },

    async stop() {
      for (const resource of resources) resource.ref();
      child.stdin.end();
      await closed;
    },
  };
}

/** Removes the temporary files of profiles, unless a handle needs them. Call it when a server has stopped. */
function removeFiles() {
  return serially(async () => {
    if (handles.size > 0) return;
    await helper?.stop();
    helper = undefined;
  });
}

/** Ends the protection, even if handles are open. */
async function restoreCredentials() {
  for (const { endGuard } of handles) endGuard();
  handles.clear();
  await serially(update);
  await removeFiles();
}

/**
 * Returns the environment of a meridian process, whose backups and root keys need the user's credentials.
 * @returns {Variables}
 */
function userEnvironment() {
  return isRedirected() ? { ...process.env } : withUsersValues(process.env);
}

module.exports = { program, protect, removeFiles, restoreCredentials, userEnvironment };
