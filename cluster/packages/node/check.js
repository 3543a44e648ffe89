// Records the requests of part of a test, and checks them for consistency.
"use strict";

const { existsSync } = require("node:fs");
const { mkdtemp, rm } = require("node:fs/promises");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { CommandLine } = require("./command.js");

/**
 * @template T
 * @param {string} folder the server's data directory
 * @param {InstanceType<typeof import("./faults.js").Faults>} faults
 * @param {() => T | Promise<T>} callback
 * @returns {Promise<T>}
 */
async function checkConsistency(folder, faults, callback) {
  if (typeof callback !== "function") throw new TypeError("checkConsistency takes the function whose requests it records");
  if (!existsSync(folder)) throw new Error("checkConsistency needs the server's data directory: use the option nodes: 3");
  const directory = await mkdtemp(join(tmpdir(), "meridian-check-"));
  const discard = () => rm(directory, { recursive: true });
  /** @param {string} verb */
  const record = (verb) => new CommandLine(folder, "").run(["record", verb, join(directory, "run.jsonl")]);

  /** Heals, checks the recording, and describes what failed. It deletes a recording that passes. */
  async function finish() {
    /** @type {string[]} */
    const failures = [];
    await faults.undo().catch((error) => failures.push(error.message));
    await record("finish").then(discard, (error) => failures.push(error.stdout + error.stderr || error.message));
    return failures.join("\n");
  }

  try {
    await record("start");
  } catch (error) {
    await discard();
    throw error;
  }

  let result;
  try {
    result = await callback();
  } catch (error) {
    const failure = await finish();
    if (failure) process.stderr.write(`the consistency check failed too:\n${failure}\n`);
    throw error;
  }
  const failure = await finish();
  if (failure) throw new Error(`the consistency check failed:\n${failure}`);
  return result;
}

module.exports = { checkConsistency };
