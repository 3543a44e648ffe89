// Keeps the user's AWS account out of reach while any handle is open.
"use strict";

const { readFileSync } = require("node:fs");
const { homedir } = require("node:os");
const { join } = require("node:path");
const { apply, credentialChanges, environments, isRedirected } = require("./environment.js");

/** @typedef {import("./environment.js").Variables} Variables */

/** @type {Set<object>} */
const holders = new Set();
/** @type {Variables} */
let changes = {};
/**
 * The earlier values by object, because tests may replace process.env.
 * @type {Map<Variables, Variables>}
 */
const saved = new Map();

/** Makes the test key the SDKs' default credentials, until every caller has called the returned function. */
function hideCredentials() {
  if (holders.size === 0 && !["1", "true"].includes(process.env.MERIDIAN_KEEP_CREDENTIALS ?? "")) {
    changes = credentialChanges();
    const region = process.env.AWS_REGION || profileRegion();
    if (region) changes.AWS_REGION = region;
    for (const env of new Set(environments())) {
      saved.set(env, Object.fromEntries(Object.keys(changes).map((name) => [name, env[name]])));
      apply(env, changes);
    }
  }

  const holder = {};
  holders.add(holder);
  return () => {
    if (holders.delete(holder) && holders.size === 0) restoreCredentials();
  };
}

/** Restores the user's credentials, even if handles are open. */
function restoreCredentials() {
  for (const env of new Set([...saved.keys(), process.env])) apply(env, hiddenValues(env));
  holders.clear();
  saved.clear();
}

/**
 * Returns the environment of a meridian process, whose backups and root keys need the user's credentials.
 * @returns {Variables}
 */
function userEnvironment() {
  const env = { ...process.env };
  if (!isRedirected()) apply(env, hiddenValues(process.env));
  return env;
}

/**
 * Returns the user's variables, except those that other code has set or restored since.
 * @type {(env: Variables) => Variables}
 */
function hiddenValues(env) {
  const [original = {}] = saved.values(); // for a copy of process.env that was made meanwhile
  return Object.fromEntries(Object.entries(saved.get(env) ?? original).filter(([name]) => env[name] === changes[name]));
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
