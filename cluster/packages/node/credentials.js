// Keeps the user's AWS account out of reach: every new handle finds the user's logins disabled.
//
// Those are the ones that the first open handle finds. Credentials that appear later are a test's own.
//
// Other code can put the user's back while a handle is open, as a hook that restores process.env does. Each handle
// therefore adds a layer of changes. Layers are undone newest first, so a handle that closes never exposes a later one.
"use strict";

const { randomUUID } = require("node:crypto");
const { readFileSync, rmSync, writeFileSync } = require("node:fs");
const { homedir, tmpdir } = require("node:os");
const { join } = require("node:path");
const { apply, environments, isRedirected } = require("./environment.js");
const { disableLogin, disableProfileLogins } = require("./logins.js");

/** @typedef {import("./environment.js").Variables} Variables */

/** @typedef {{name: string, user: string | undefined, test: string | undefined}} Change */

/**
 * @typedef {object} Layer
 * @property {Map<Variables, Change[]>} changes by object, because tests may replace process.env
 * @property {boolean} released
 */

const defaultFiles = new Map([
  ["AWS_CONFIG_FILE", "~/.aws/config"],
  ["AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"],
  ["AWS_CREDENTIAL_PROFILES_FILE", "~/.aws/credentials"], // the SDK for Java 1
]);

/** Has the user's credentials even if a test has replaced them when the first handle opens. */
const initialEnvironment = { ...process.env };

/**
 * Oldest first.
 * @type {Layer[]}
 */
const layers = [];

/**
 * What the first open handle found.
 * @type {Change[]}
 */
let logins = [];

/**
 * Temporary files of profiles.
 * @type {string[]}
 */
const copies = [];

/** Disables the user's logins, and returns a function that releases them. */
function hideCredentials() {
  if (["1", "true"].includes(process.env.MERIDIAN_KEEP_CREDENTIALS ?? "")) return () => {};
  if (layers.length === 0) logins = findLogins();

  /** @type {Layer} */
  const layer = { changes: new Map(), released: false };
  for (const env of new Set(environments())) {
    const changes = logins.filter(({ name, user }) => env[name] === user);
    layer.changes.set(env, changes);
    for (const { name, test } of changes) apply(env, { [name]: test });
  }
  layers.push(layer);
  return () => release(layer);
}

/** Returns the changes that disable the logins of the initial and the current environment. */
function findLogins() {
  /** @type {Variables[]} */
  const sources = [{}, initialEnvironment, ...environments()]; // some variables select a login when not set
  const others = ["AWS_ACCESS_KEY_ID", "AWS_EC2_METADATA_DISABLED", "AWS_ROLE_SESSION_NAME", "BOTO_CONFIG"];
  const always = [...defaultFiles.keys(), ...others];
  const names = [...always, ...sources.flatMap(Object.keys)];

  /** @type {Change[]} */
  const found = [];
  for (const name of new Set(names)) {
    const file = defaultFiles.get(name);
    for (const user of new Set(sources.map((env) => env[name]))) {
      const test = file ? (copyWithoutLogins(user || file) ?? user) : disableLogin(name, user);
      if (test !== user) found.push({ name, user, test });
    }
  }
  return found;
}

/**
 * Returns the name of a temporary copy of a file of profiles, or undefined if the file has no login.
 * @param {string} path
 */
function copyWithoutLogins(path) {
  let text;
  try {
    text = readFileSync(path.startsWith("~/") ? join(process.env.HOME || homedir(), path.slice(2)) : path, "utf8");
  } catch {
    return undefined; // the SDK cannot read it either
  }
  const disabled = disableProfileLogins(text);
  if (disabled === text) return undefined;

  const copy = join(tmpdir(), `meridian-profiles-${randomUUID()}`);
  writeFileSync(copy, disabled, { flag: "wx", mode: 0o600 });
  if (copies.length === 0) process.once("exit", removeCopies);
  copies.push(copy);
  return copy;
}

/** @param {Layer} layer */
function release(layer) {
  layer.released = true;
  while (layers.at(-1)?.released) {
    const newest = layers[layers.length - 1];
    for (const env of new Set([...newest.changes.keys(), process.env])) undo(newest, env, env);
    layers.pop();
  }
  if (layers.length === 0) removeCopies();
}

function removeCopies() {
  process.off("exit", removeCopies);
  for (const copy of copies.splice(0)) rmSync(copy, { force: true });
}

/** Restores the user's credentials, even if handles are open. */
function restoreCredentials() {
  for (const layer of [...layers]) release(layer);
}

/**
 * Returns the environment of a meridian process, whose backups and root keys need the user's credentials.
 * @returns {Variables}
 */
function userEnvironment() {
  const env = { ...process.env };
  if (isRedirected()) return env;
  for (const layer of [...layers].reverse()) undo(layer, process.env, env);
  return env;
}

/**
 * Gives target the values that a layer saved for env, except those that other code has set or restored since.
 * @type {(layer: Layer, env: Variables, target: Variables) => void}
 */
function undo(layer, env, target) {
  // A copy of process.env that was made meanwhile gets the values from before the first handle.
  const [original = []] = layer === layers[0] ? layer.changes.values() : [];
  for (const { name, user, test } of layer.changes.get(env) ?? original) {
    if (target[name] === test) apply(target, { [name]: user });
  }
}

module.exports = { hideCredentials, restoreCredentials, userEnvironment };
