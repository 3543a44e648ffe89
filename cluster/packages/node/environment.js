// Points AWS clients at a server through the SDKs' standard environment variables.
"use strict";

const { devNull } = require("node:os");
const { runInThisContext } = require("node:vm");

// Prefixes of the variables that select other endpoints or credentials. The remaining AWS_ variables
// are kept, because applications have their own, such as AWS_KMS_KEY_ID. A test compares this file
// with the table in cluster/internal/awsenv.
const hidden = [
  "AWS_ENDPOINT_URL_",
  "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
  "AWS_USE_FIPS_ENDPOINT",
  "AWS_USE_DUALSTACK_ENDPOINT",
  "AWS_PROFILE",
  "AWS_DEFAULT_PROFILE",
  "AWS_ACCESS_KEY",
  "AWS_SECRET_KEY",
  "AWS_SESSION_TOKEN",
  "AWS_SECURITY_TOKEN",
  "AWS_BEARER_TOKEN_",
  "AWS_CREDENTIAL_",
  "AWS_CONTAINER_",
  "AWS_WEB_IDENTITY_TOKEN_FILE",
];

/** @typedef {Record<string, string | undefined>} Variables undefined stands for a variable that is not set */

/**
 * @typedef {object} Redirect
 * @property {Variables} changes
 * @property {Map<Variables, Variables>} saved the earlier values by object, because tests may replace process.env
 */

/**
 * The redirects that are in effect, oldest first.
 * @type {Redirect[]}
 */
const active = [];

/**
 * Returns this module's process.env and the real one. They differ under Jest, which gives each test file a copy,
 * while child processes inherit the real one.
 * @returns {Variables[]}
 */
function environments() {
  return [process.env, runInThisContext("process.env")];
}

/**
 * Changes the environment, and returns a function that restores it.
 * @param {string} url
 * @param {string} account
 * @param {string} region
 */
function redirect(url, account, region) {
  const changes = { ...unsetAll(hidden), ...variables(url, account, region) };

  /** @type {Redirect} */
  const entry = { changes, saved: new Map() };
  for (const env of new Set(environments())) {
    entry.saved.set(env, Object.fromEntries(Object.keys(changes).map((name) => [name, env[name]])));
    apply(env, changes);
  }
  active.push(entry);
  return () => restore(entry);
}

function isRedirected() {
  return active.length > 0;
}

/** @type {(prefixes: string[]) => Variables} */
function unsetAll(prefixes) {
  const names = environments().flatMap(Object.keys).filter((name) => prefixes.some((prefix) => name.startsWith(prefix)));
  return Object.fromEntries(names.map((name) => [name, undefined]));
}

/** @type {(url: string, account: string, region: string) => Variables} */
function variables(url, account, region) {
  let noProxy = process.env.no_proxy || process.env.NO_PROXY;
  if (noProxy !== "*") noProxy = [noProxy, new URL(url).hostname].filter(Boolean).join(",");
  return {
    AWS_ENDPOINT_URL: url, // other services fail at Meridian instead of reaching AWS
    AWS_ENDPOINT_URL_KMS: url,
    AWS_ENDPOINT_URL_STS: url,
    AWS_REGION: region,
    AWS_DEFAULT_REGION: region,
    AWS_ACCOUNT_ID: account,
    AWS_ACCESS_KEY_ID: account,
    AWS_SECRET_ACCESS_KEY: "test",
    AWS_CONFIG_FILE: devNull,
    AWS_SHARED_CREDENTIALS_FILE: devNull,
    AWS_CREDENTIAL_PROFILES_FILE: devNull,
    BOTO_CONFIG: devNull,
    AWS_EC2_METADATA_DISABLED: "true",
    NO_PROXY: noProxy,
    no_proxy: noProxy,
  };
}

/** Ends every redirect. */
function restoreEnvironment() {
  for (const entry of [...active]) restore(entry);
}

/** @param {Redirect} entry */
function restore(entry) {
  const index = active.indexOf(entry);
  if (index < 0) return;
  active.splice(index, 1);

  // A copy of process.env that was made during the redirect needs restoring too.
  const { changes, saved } = entry;
  const redirected = ["AWS_ENDPOINT_URL", "AWS_ACCOUNT_ID"].every((name) => process.env[name] === changes[name]);
  const [original] = saved.values();
  if (redirected && !saved.has(process.env)) saved.set(process.env, original);

  for (const [env, values] of saved) {
    const later = active.slice(index).find((other) => other.saved.has(env));
    if (later) {
      // The later redirect stays in effect, and inherits what to restore.
      later.saved.set(env, { ...later.saved.get(env), ...values });
    } else {
      apply(env, values);
    }
  }
}

/** @type {(env: Variables, values: Variables) => void} */
function apply(env, values) {
  for (const [name, value] of Object.entries(values)) {
    if (value === undefined) {
      delete env[name];
    } else {
      env[name] = value;
    }
  }
}

module.exports = { apply, environments, isRedirected, redirect, restoreEnvironment };
