// Starts `meridian serve` or `meridian up`, or attaches to the server in MERIDIAN_ENDPOINT.
"use strict";

const { spawn } = require("node:child_process");
const { existsSync } = require("node:fs");
const { resolve } = require("node:path");
const { isMainThread } = require("node:worker_threads");
const { accessCodes, askSearch, request } = require("./api.js");
const { CommandLine } = require("./command.js");
const { program, removeFiles, userEnvironment } = require("./credentials.js");

/**
 * @typedef {import("./index.js").Options} Options
 * @typedef {{url: string, folder: string, region: string, stop: () => Promise<void>}} Server region is the default one
 */

/**
 * The stop function of each server that is starting or running.
 * @type {Set<() => Promise<void>>}
 */
const running = new Set();
process.on("exit", stopServers); // sooner than --exit-with, which polls

/** Stops every server that this module has started. */
async function stopServers() {
  await Promise.all([...running].map((stop) => stop()));
}

/**
 * Returns the flags of `meridian serve`. Tests with equal flags can share a server.
 * @param {Options} options
 */
function serveFlags({ regions = [], seedFile, identityFile, flags = [] }) {
  return [
    ...(regions.length > 0 ? [`--regions=${regions.join(",")}`] : []),
    ...(seedFile ? [`--seed-file=${resolve(seedFile)}`] : []),
    ...(identityFile ? [`--identity=${resolve(identityFile)}`] : []),
    ...flags,
  ];
}

/** @param {Options} options */
function isPrivate(options) {
  return Boolean(options.private || options.nodes);
}

/**
 * Resolves to the server in MERIDIAN_ENDPOINT, unless there is none or the options need another.
 * Call it for every test, because a search must hear of each one that gets another server.
 * @param {Options} options
 * @param {string} test
 * @returns {Promise<Server | undefined>}
 */
async function attach(options, test) {
  const url = process.env.MERIDIAN_ENDPOINT?.replace(/\/+$/, "");
  const own = !url || isPrivate(options) || Boolean(options.flags?.length);
  const seedFile = options.seedFile && resolve(options.seedFile);
  const identityFile = options.identityFile && resolve(options.identityFile);
  const brokered = await askSearch({ test, regions: options.regions, seedFile, identityFile, own });
  const suits = brokered ?? !(own || seedFile || identityFile); // only a search knows the files of its server
  if (!url || !suits) return undefined;
  if (!/^https?:\/\//.test(url)) throw new Error(`MERIDIAN_ENDPOINT is "${url}": want a URL such as http://127.0.0.1:4566`);
  /** @type {{folder?: string, regions: {region: string}[]}} */
  const { folder = "", regions } = await request(url, "GET", "/");
  const served = regions.map(({ region }) => region);
  if (options.regions?.some((name) => !served.includes(name))) return undefined;
  const first = options.regions?.[0] ?? "us-east-1"; // of the test's own server
  return { url, folder, region: served.includes(first) ? first : served[0], stop: async () => {} };
}

/**
 * Starts a server on a free port. It ends with stop(), or when this process ends.
 * @param {Options} options
 * @param {boolean} background whether this process may exit while the server runs
 * @returns {Promise<Server>}
 */
async function serve(options, background) {
  if (!existsSync(program)) {
    throw new Error(`${program} is missing: an installation from Git builds it, unless npm is told to ignore scripts`);
  }
  const command = options.nodes ? ["up", `--nodes=${options.nodes}`] : ["serve"];
  const args = [...command, "--listen", "127.0.0.1:0", `--exit-with=${process.pid}`, ...serveFlags(options), "-o", "json"];
  // In its own session, `up` can stop its nodes even after a SIGKILL to the test's whole process group.
  const detached = Boolean(options.nodes);
  const child = spawn(program, args, { env: userEnvironment(), detached, stdio: ["ignore", "pipe", "pipe"] });
  const closed = new Promise((done) => child.once("close", (code, signal) => done(code ?? signal)));
  const handles = [child, .../** @type {import("node:net").Socket[]} */ ([child.stdout, child.stderr])];
  async function stop() {
    for (const handle of handles) handle.ref(); // or this process could exit during the wait
    child.kill();
    await Promise.all([closed, removeFiles()]);
  }
  running.add(stop);
  closed.then(() => running.delete(stop));
  if (!isMainThread) stopWithThread(child);

  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text) => {
    log = (log + text).slice(-4096);
    process.stderr.write(text);
  });

  // The server prints an indented JSON object when it is ready.
  const { endpoint, folder, regions } = JSON.parse(await new Promise((ready, fail) => {
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (text) => {
      output += text;
      if (output.endsWith("\n}\n")) ready(output);
    });
    child.once("error", fail);
    closed.then((code) => fail(new Error(`meridian ${command[0]} exited with code ${code} before it was ready:\n${log.trim()}`)));
  }));

  // An identity file can close the control API.
  if (options.identityFile || options.flags?.length) {
    const output = await new CommandLine(folder, "").run(["console", "-o", "json"]).catch((error) => {
      child.kill();
      throw error;
    });
    accessCodes.set(endpoint, JSON.parse(output).address.split("#code=")[1]);
  }
  if (background && !child.killed) handles.forEach((handle) => handle.unref());
  return { url: endpoint, folder, region: regions[0].region, stop };
}

/**
 * Stops a server when this worker thread ends, which --exit-with cannot detect. A terminated thread, as in
 * Vitest's thread pool, runs no exit handler, but its pipes are closed.
 * @param {import("node:child_process").ChildProcess} server
 */
function stopWithThread(server) {
  const watchdog = spawn("/bin/sh", ["-c", `read line; kill ${server.pid}`], { stdio: ["pipe", "ignore", "ignore"] });
  watchdog.on("error", () => {}); // without a shell, the server still ends with the process
  watchdog.unref();
  server.once("close", () => watchdog.kill());
}

module.exports = { attach, isPrivate, serve, serveFlags, stopServers };
