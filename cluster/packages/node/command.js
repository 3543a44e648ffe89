// Runs meridian commands, and finds the faults that they set.
"use strict";

const { execFile } = require("node:child_process");
const { promisify } = require("node:util");
const { program, userEnvironment } = require("./credentials.js");

/** Commands whose effect `meridian status` shows and another command reverses. */
const faultCommands = ["kill", "stop", "pause", "partition", "delay", "drop", "duplicate", "sync"];

/** The meridian binary, bound to a cluster and an account. */
class CommandLine {
  #folder;
  #account;

  /**
   * @param {string} folder
   * @param {string} account
   */
  constructor(folder, account) {
    this.#folder = folder;
    this.#account = account;
  }

  /**
   * Resolves to the command's standard output. An error's message includes its standard error.
   * @param {string[]} command
   */
  async run(command) {
    return (await this.execute(command)).stdout;
  }

  /**
   * Like `run`, but resolves to both outputs.
   * @param {string[]} command
   */
  execute(command) {
    const options = { env: { ...userEnvironment(), MERIDIAN_ACCOUNT: this.#account }, maxBuffer: Infinity };
    return promisify(execFile)(program, ["--data", this.#folder, ...command], options);
  }

  /** Resolves to the command lines that would end the cluster's node and network faults. */
  async repairs() {
    // An unhealthy cluster has a nonzero exit code, but still a status.
    const output = await this.run(["status", "-o", "json"]).catch((error) => error.stdout || Promise.reject(error));
    const status = JSON.parse(output);
    const repairs = [];
    for (const region of status.regions) {
      for (const node of region.nodes) {
        if (node.state === "stopped") repairs.push(`start ${node.name}`);
        if (node.state === "paused") repairs.push(`resume ${node.name}`);
      }
    }
    for (const fault of JSON.parse(await this.run(["faults", "-o", "json"]))) {
      if (fault.b) repairs.push(`faults remove ${fault.id}`);
    }
    for (const region of status.syncPaused ?? []) repairs.push(`sync resume ${region}`);
    return repairs;
  }

  /**
   * Runs one of `repairs`, unless the test has already ended that fault.
   * @param {string} line
   */
  async repair(line) {
    if ((await this.repairs()).includes(line)) await this.run(line.split(" "));
  }
}

/**
 * Returns the command without the global flags that may precede its name.
 * @param {string[]} command
 */
function words(command) {
  const rest = command.map(String);
  while (rest[0]?.startsWith("-")) rest.splice(0, ["-o", "--output", "--data"].includes(rest[0]) ? 2 : 1);
  return rest;
}

module.exports = { CommandLine, faultCommands, words };
