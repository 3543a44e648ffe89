// The methods of a Meridian handle. index.d.ts documents them.
"use strict";

const { isDeepStrictEqual } = require("node:util");
const { ControlError, checkOptions, duration, markSetup, request } = require("./api.js");
const { checkMethods } = require("./check.js");
const { CommandLine, faultCommands, words } = require("./command.js");
const { protect } = require("./credentials.js");
const { redirect } = require("./environment.js");
const { Faults, Rule } = require("./faults.js");
const { nodeMethods } = require("./nodes.js");

const ruleOptions = [
  "operation", "region", "account", "caller", "key", "skip", "count", "duration", "probability", "seed",
  "error", "message", "attempts", "latency", "after", "mode", "optional",
];

/**
 * Creates a handle. Its methods are closures, so callers may destructure it.
 * @param {import("./server.js").Server} server
 * @param {string} account
 * @param {boolean} owner whether stop() stops the server
 * @param {(text: string) => void} [log] writes to the test's log; by default, to standard error
 * @returns {Promise<import("./index.js").Meridian>}
 */
async function createHandle(server, account, owner, log) {
  const { url } = server;
  const cli = new CommandLine(server.folder, account);
  const faults = new Faults();
  /** @type {(() => void)[]} */
  const restoreEnv = [];
  /** @type {(method: string, route: string, body?: object) => Promise<any>} */
  const api = (method, route, body) => request(url, method, `/v1${route}`, body);
  /** @type {(region: string, action: string) => string} */
  const regionRoute = (region, action) => `/regions/${encodeURIComponent(region)}/${action}`;

  /**
   * @param {Record<string, string | number | undefined>} filter
   * @returns {Promise<import("./index.js").Call[]>}
   */
  async function listCalls(filter) {
    const query = new URLSearchParams({ account });
    for (const [name, value] of Object.entries(filter)) if (value) query.set(name, String(value));
    const { calls, dropped } = await api("GET", `/calls?${query}`);
    if (dropped > 0) throw new ControlError(`the list of calls is incomplete: the server's log has dropped up to ${dropped}`, 200);
    return calls ?? [];
  }

  /** @returns {Promise<{id: string, effect: string, region?: string, account?: string}[]>} */
  async function listRules() {
    return (await api("GET", "/rules")).rules ?? [];
  }

  /**
   * Arranges for a setting to get its current value back when the test ends.
   * @param {string} route
   */
  async function save(route) {
    const before = await api("GET", route);
    faults.add(route, async () => {
      await api("DELETE", route);
      if (!isDeepStrictEqual(await api("GET", route), before)) await api("PUT", route, before); // it was changed after start-up
    });
  }

  /** @type {(route: string, value: object) => Promise<void>} */
  async function set(route, value) {
    await save(route);
    await api("PUT", route, value);
  }

  /**
   * Runs a command, and records the faults that it sets by comparing the state around it.
   * @param {string[]} command
   */
  async function run(...command) {
    const [name, verb] = words(command);
    if (name === "throttle" || (name === "lag" && verb === "set")) await save(`/${name}`);
    if (name === "eventual-consistency") await save("/consistency");
    if (name === "rule") {
      const known = (await listRules()).map((rule) => rule.id);
      const output = await cli.run(command);
      for (const rule of await listRules()) if (!known.includes(rule.id)) faults.addRule(new Rule(url, rule, true));
      return output;
    }
    if (!faultCommands.includes(name)) return cli.run(command);
    const before = await cli.repairs();
    try {
      return await cli.run(command);
    } finally {
      // A command that fails may have done part of its work.
      for (const line of await cli.repairs()) {
        if (before.includes(line)) continue;
        if (line.startsWith("faults ")) faults.addNetwork(() => cli.repair(line));
        else faults.add(line, () => cli.repair(line));
      }
    }
  }

  function config(region = "us-east-1", accessKeyId = account) {
    return { endpoint: url, region, credentials: { accessKeyId, secretAccessKey: "test" } };
  }

  /** @type {import("./index.js").Meridian["partition"]} */
  async function partition(a, b, options = {}) {
    checkOptions(options, ["oneWay"]);
    if (a === b) throw new ControlError(`a partition needs two different Regions, got ${a} twice`, 400);
    // A list would inject several faults, and only one would be undone.
    if ([a, b].some((end) => /,|\/majority$/.test(end))) {
      throw new ControlError(`a partition takes no list, got ${a} and ${b}: partition each link by itself`, 400);
    }
    /** @type {{id: string, until?: string}[]} */
    const before = (await api("GET", "/faults")).faults;
    const { id } = await api("POST", "/faults", { kind: "partition", a, b, ...options });
    // An earlier partition remains, unless it had an expiry, which adding it again has removed.
    if (before.some((fault) => fault.id === id && !fault.until)) return;

    faults.addNetwork(() => api("DELETE", `/faults/${encodeURIComponent(id)}`).catch((error) => {
      if (error.status !== 404) throw error; // already healed
    }));
  }

  async function stop() {
    for (const restore of restoreEnv) restore();
    try {
      await release();
      await faults.check();
    } finally {
      await (owner ? server.stop() : faults.undo());
    }
  }

  const after = owner ? 0 : (await api("GET", `/calls?after=${Number.MAX_SAFE_INTEGER}`)).last;
  const release = await protect(url).catch(async (error) => {
    if (owner) await server.stop();
    throw error;
  });
  /** @type {Promise<void> | undefined} */
  let stopped;
  return {
    url,
    account,
    config,
    partition,
    ...nodeMethods(api, faults, { url, config, partition }),
    ...checkMethods(server.folder, faults, log),
    run,
    stop: () => (stopped ??= stop()),
    setup: (callback) => markSetup(account, callback),
    heal: () => faults.undo(),

    setEnv(region = server.region) {
      if (typeof region !== "string") throw new TypeError(`region is ${JSON.stringify(region)}: want a string`);
      if (stopped) throw new Error("setEnv was called after stop, so nothing would restore the environment");
      restoreEnv.push(redirect(url, account, region));
    },

    async addRule(effect, options = {}) {
      checkOptions(options, ruleOptions);
      const { optional = false, account: target = options.caller ? "*" : account, latency, duration: lifetime, ...fields } = options;
      const body = { ...fields, effect, account: target === "*" ? undefined : target, latency: duration(latency), for: duration(lifetime) };
      const rule = new Rule(url, await api("POST", "/rules", body), optional);
      faults.addRule(rule);
      return rule;
    },

    async stopRegion(region, options = {}) {
      checkOptions(options, ["mode"]);
      const before = (await listRules()).filter((rule) => rule.effect === "outage" && rule.region === region && !rule.account);
      await api("POST", regionRoute(region, "stop"), options);
      // Stopping a stopped Region replaces its outage rule. Such an outage is not ours to end.
      const remaining = (await listRules()).map((rule) => rule.id);
      if (before.every((rule) => remaining.includes(rule.id))) faults.add(`stop ${region}`, () => api("POST", regionRoute(region, "start")));
    },

    async startRegion(region) {
      await api("POST", regionRoute(region, "start"));
      faults.forget(`stop ${region}`);
    },

    async setLag(lag) {
      checkOptions(lag, ["profile", "latency", "class", "from", "to"]);
      await set("/lag", { ...lag, latency: duration(lag.latency) });
    },

    async setThrottle(throttle) {
      checkOptions(throttle, ["profile", "rates"]);
      await set("/throttle", throttle);
    },

    async setEventualConsistency(window, options = {}) {
      checkOptions(options, ["seed"]);
      await set("/consistency", { window: duration(window), ...options });
    },

    now: async () => new Date((await api("GET", "/clock")).now),
    advanceClock: async (by) => new Date((await api("POST", "/clock/advance", { by: duration(by) })).now),

    async waitConverged(timeout = "30s") {
      await api("POST", "/converge", { timeout: duration(timeout) });
    },

    async calls(filter = {}) {
      checkOptions(filter, ["operation", "region"]);
      return listCalls({ ...filter, after });
    },
  };
}

module.exports = { createHandle };
