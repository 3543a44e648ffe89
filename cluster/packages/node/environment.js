// Points AWS clients at a server through the SDKs' standard environment variables.
"use strict";

const { devNull } = require("node:os");
const { runInThisContext } = require("node:vm");

// Prefixes of the variables that select other endpoints or credentials. The remaining AWS_ variables
// are kept, because applications have their own, such as AWS_KMS_KEY_ID. A test compares this file
// with the table in cluster/internal/base/awsenv.
const conflicting = [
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
 * The values from before each redirect that is in effect, oldest first, with one element for each of `environments`.
 * @type {Variables[][]}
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
  /** @type {Variables} */
  const changes = {};
  for (const name of environments().flatMap(Object.keys)) {
    if (conflicting.some((prefix) => name.startsWith(prefix))) changes[name] = undefined;
  }
  Object.assign(changes, variables(url, account, region));

  const saved = environments().map((env) => Object.fromEntries(Object.keys(changes).map((name) => [name, env[name]])));
  for (const env of environments()) apply(env, changes);
  active.push(saved);
  return () => restore(saved);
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
  for (const saved of [...active]) restore(saved);
}

/** @param {Variables[]} saved */
function restore(saved) {
  const index = active.indexOf(saved);
  if (index < 0) return;
  active.splice(index, 1);
  if (index < active.length) {
    // A later redirect stays in effect, and inherits what to restore.
    active[index].forEach((later, i) => Object.assign(later, saved[i]));
  } else {
    environments().forEach((env, i) => apply(env, saved[i]));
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

module.exports = { redirect, restoreEnvironment };
