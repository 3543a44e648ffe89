// HTTP client for the control API.

/**
 * Access codes of the servers that this process started, by URL.
 * @type {Map<string, string>}
 */
export const accessCodes = new Map();

export class ControlError extends Error {
  /**
   * @param {string} message
   * @param {number} status the HTTP status, or 0 if there was no response
   */
  constructor(message, status) {
    super(message);
    this.name = "ControlError";
    this.status = status;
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
export async function request(url, method, route, body) {
  const code = accessCodes.get(url) ?? process.env.MERIDIAN_ACCESS_CODE;
  const headers = { "Content-Type": "application/json", ...(code && { Authorization: `Bearer ${code}` }) };
  return send(method, `${url}/_meridian${route}`, { headers, body: JSON.stringify(body) });
}

/**
 * Runs a callback, and tells `meridian explore`, if it runs this process, that the account's requests
 * meanwhile come from set-up code.
 * @template T
 * @param {string} account
 * @param {() => T | Promise<T>} callback
 * @returns {Promise<T>}
 */
export async function markSetup(account, callback) {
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
 * @param {RequestInit} [init]
 * @returns {Promise<any>}
 */
async function send(method, target, init) {
  const response = await fetch(target, { method, ...init }).catch((error) => {
    throw new ControlError(`${method} ${target}: no response from a Meridian server: ${error.cause ?? error}`, 0);
  });
  const note = response.headers.get("Meridian-Note");
  if (note && target.endsWith("/converge")) console.error(`meridian: ${note}`); // what the wait did not cover
  const text = await response.text();
  let result;
  try {
    result = text ? JSON.parse(text) : undefined;
    if (response.ok) return result;
  } catch {
    // Not JSON: report the text itself.
  }
  throw new ControlError(`${method} ${target}: ${result?.error ?? `HTTP ${response.status}: ${text.trim()}`}`, response.status);
}

/**
 * Converts a number of milliseconds to the API's duration syntax.
 * @param {unknown} value
 */
export function duration(value) {
  return typeof value === "number" ? `${value}ms` : value;
}

/**
 * Throws unless options is an object with only known keys.
 * @param {object} options
 * @param {string[]} known
 */
export function checkOptions(options, known) {
  if (typeof options !== "object" || options === null) {
    throw new TypeError(`options is ${JSON.stringify(options)}: want an object with any of ${known.join(", ")}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option "${unknown}": want one of ${known.join(", ")}`);
}
