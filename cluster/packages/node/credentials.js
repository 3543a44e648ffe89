// Keeps the user's AWS account out of reach: every new handle finds the credentials hidden.
//
// Other code can put them back while a handle is open, as a hook that restores process.env does. Each handle therefore
// adds a layer of changes. Layers are undone newest first, so a handle that closes never exposes a later one.
"use strict";

const { readFileSync } = require("node:fs");
const { homedir } = require("node:os");
const { join } = require("node:path");
const { apply, credentialChanges, environments, isRedirected } = require("./environment.js");

/** @typedef {import("./environment.js").Variables} Variables */

/**
 * @typedef {object} Layer
 * @property {Variables} changes
 * @property {Map<Variables, Variables>} saved the earlier values by object, because tests may replace process.env
 * @property {boolean} released
 */

/**
 * Oldest first.
 * @type {Layer[]}
 */
const layers = [];

/** Makes the test key the SDKs' default credentials, and returns a function that releases them. */
function hideCredentials() {
  if (["1", "true"].includes(process.env.MERIDIAN_KEEP_CREDENTIALS ?? "")) return () => {};

  const changes = credentialChanges();
  const region = process.env.AWS_REGION || profileRegion();
  if (region) changes.AWS_REGION = region;

  /** @type {Layer} */
  const layer = { changes, saved: new Map(), released: false };
  for (const env of new Set(environments())) {
    layer.saved.set(env, Object.fromEntries(Object.keys(changes).map((name) => [name, env[name]])));
    apply(env, changes);
  }
  layers.push(layer);
  return () => release(layer);
}

/** @param {Layer} layer */
function release(layer) {
  layer.released = true;
  while (layers.at(-1)?.released) {
    const newest = layers[layers.length - 1];
    for (const env of new Set([...newest.saved.keys(), process.env])) undo(newest, env, env);
    layers.pop();
  }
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
  const [original = {}] = layer === layers[0] ? layer.saved.values() : [];
  const saved = Object.entries(layer.saved.get(env) ?? original);
  apply(target, Object.fromEntries(saved.filter(([name]) => target[name] === layer.changes[name])));
}

/** Returns the Region of the selected profile, which clients still need once the profile is hidden. */
function profileRegion() {
  const profile = process.env.AWS_PROFILE || "default";
  let text;
  try {
    text = readFileSync(process.env.AWS_CONFIG_FILE || join(homedir(), ".aws", "config"), "utf8");
  } catch {
    return undefined;
  }
  const section = text.split(/^\[/m).find((part) => /^(?:profile\s+)?(.*?)\s*\]/.exec(part)?.[1] === profile);
  return section && /^region\s*=\s*([\w-]+)/m.exec(section)?.[1];
}

module.exports = { hideCredentials, restoreCredentials, userEnvironment };
