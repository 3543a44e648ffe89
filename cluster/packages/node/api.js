// HTTP client for the control API. It avoids fetch and timers, which tests replace.
"use strict";

const { request: httpRequest } = require("node:http");
const { request: httpsRequest } = require("node:https");
const { text: readText } = require("node:stream/consumers");

/** @typedef {{headers?: Record<string, string>, body?: string}} Content */

const responseTimeoutMs = 300_000;

/**
 * Access codes of the servers that this process started, by URL.
 * @type {Map<string, string>}
 */
const accessCodes = new Map();

class ControlError extends Error {
  #advice;

  /**
   * @param {string} message
   * @param {number} status the HTTP status, or 0 if there was no response
   * @param {string[]} advice the parts of the message that recommend a command
   */
  constructor(message, status, advice = []) {
    super(message);
    this.name = "ControlError";
    this.status = status;
    this.#advice = advice;
  }

  get advice() {
    return this.#advice;
  }
}

/**
 * Sends a request to a route below /_meridian, and resolves to the decoded response.
 * @param {string} url
 * @param {string} method
 * @param {string} route
 * @param {object} [body]
 * @returns {Promise<any>}
 */
async function request(url, method, route, body) {
  const code = accessCodes.get(url) ?? process.env.MERIDIAN_ACCESS_CODE;
  const headers = { "Content-Type": "application/json", ...(code && { Authorization: `Bearer ${code}` }) };
  return send(method, `${url}/_meridian${route}`, { headers, body: JSON.stringify(body) });
}

/**
 * Asks `meridian explore` or `chaos` whether its server has what a test needs.
 * @param {object} needs
 * @returns {Promise<boolean | undefined>} undefined if neither runs this process
 */
async function askSearch(needs) {
  const url = process.env.MERIDIAN_ATTACH_URL;
  if (!url) return undefined;
  const { attach } = await send("POST", url, { body: JSON.stringify(needs) });
  return attach;
}

/**
 * Runs a callback, and tells `meridian explore`, if it runs this process, that the account's requests
 * meanwhile come from set-up code.
 * @template T
 * @param {string} account
 * @param {() => T | Promise<T>} callback
 * @returns {Promise<T>}
 */
async function markSetup(account, callback) {
  const explore = process.env.MERIDIAN_EXPLORE_URL;
  if (!explore) return callback();
  await send("POST", `${explore}/setup/begin?account=${account}`);
  try {
    return await callback();
  } finally {
    await send("POST", `${explore}/setup/end?account=${account}`);
  }
}

/**
 * @param {string} method
 * @param {string} target
 * @param {Content} [content]
 * @returns {Promise<any>}
 */
async function send(method, target, content = {}) {
  const { status, headers, text } = await roundTrip(method, target, content).catch((error) => {
    const cause = error.message || error.code;
    throw new ControlError(`${method} ${target}: no response from a Meridian server: ${cause}`, 0);
  });
  const note = headers["meridian-note"];
  if (note && target.endsWith("/converge")) console.error(`meridian: ${note}`); // what the wait did not cover

  let result;
  try {
    result = text ? JSON.parse(text) : undefined;
    if (status >= 200 && status < 300) return result;
  } catch {
    // Not JSON: report the text itself.
  }
  const message = result?.error ?? `HTTP ${status}: ${text.trim()}`;
  throw new ControlError(`${method} ${target}: ${message}`, status, result?.advice);
}

/**
 * @param {string} method
 * @param {string} target
 * @param {Content} content
 */
async function roundTrip(method, target, { headers, body }) {
  const open = target.startsWith("https:") ? httpsRequest : httpRequest;
  /** @type {import("node:http").IncomingMessage} */
  const response = await new Promise((resolve, reject) => {
    // The global agent may use a proxy, and keeps connections open beyond the test.
    const outgoing = open(target, { method, headers, agent: false, timeout: responseTimeoutMs }, resolve);
    outgoing.on("timeout", () => outgoing.destroy(new Error("timed out")));
    outgoing.on("error", reject);
    outgoing.end(body);
  });
  return { status: response.statusCode ?? 0, headers: response.headers, text: await readText(response) };
}

/**
 * Converts a number of milliseconds to the API's duration syntax.
 * @param {unknown} value
 */
function duration(value) {
  return typeof value === "number" ? `${value}ms` : value;
}

/**
 * Throws unless options is an object with only known keys.
 * @param {object} options
 * @param {string[]} known
 */
function checkOptions(options, known) {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`options is ${JSON.stringify(options)}: want an object with any of ${known.join(", ")}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option "${unknown}": want one of ${known.join(", ")}`);
}

module.exports = { ControlError, accessCodes, askSearch, checkOptions, duration, markSetup, request };
