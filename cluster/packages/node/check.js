// Records the requests of part of a test, and checks them for consistency.
"use strict";

const { existsSync } = require("node:fs");
const { mkdtemp, readFile, rm } = require("node:fs/promises");
const { tmpdir } = require("node:os");
const { dirname, join } = require("node:path");
const { CommandLine } = require("./command.js");

/**
 * @param {string} folder the server's data directory
 * @param {InstanceType<typeof import("./faults.js").Faults>} faults
 * @param {(text: string) => void} log writes to the test's log
 * @returns {Pick<import("./index.js").Meridian, "checkConsistency" | "verdicts">}
 */
function checkMethods(folder, faults, log = (text) => process.stderr.write(`${text}\n`)) {
  const cli = new CommandLine(folder, "");
  let verdicts = "[]";

  /** Starts a recording in a new directory, and resolves to its path. */
  async function start() {
    if (!existsSync(folder)) throw new Error("checkConsistency needs the server's data directory: use the option nodes: 3");
    const recording = join(await mkdtemp(join(tmpdir(), "meridian-check-")), "run.jsonl");
    try {
      await cli.run(["record", "start", recording]);
    } catch (error) {
      await discard(recording);
      throw error;
    }
    return recording;
  }

  /**
   * Heals, checks the recording, and describes what failed.
   * @type {(recording: string, blockFailed: boolean) => Promise<string>}
   */
  async function finish(recording, blockFailed) {
    /** @type {string[]} */
    const failures = [];
    await faults.undo().catch((error) => failures.push(withoutAdvice(error)));
    const keep = blockFailed || failures.length > 0;
    const file = `${recording}.verdicts`;
    try {
      const { stdout, stderr } = await cli.execute(["record", "finish", recording, `--verdicts=${file}`, `--keep=${keep}`]);
      log(summarize(stdout));
      if (failures.length > 0) failures.push(stderr);
      else if (blockFailed) process.stderr.write(stderr);
    } catch (/** @type {any} */ error) {
      failures.push(error.stderr + error.stdout || error.message); // standard error begins with the reason
    }
    verdicts = await readFile(file, "utf8").catch(() => "[]"); // the failure says why there are none
    await rm(file, { force: true });
    return failures.join("\n");
  }

  return {
    verdicts: () => JSON.parse(verdicts),

    async checkConsistency(callback) {
      if (typeof callback !== "function") throw new TypeError("checkConsistency takes the function whose requests it records");
      const recording = await start();
      let result;
      try {
        result = await callback();
      } catch (/** @type {any} */ error) {
        const skipped = error?.code === "VITEST_PENDING"; // Vitest's skip() throws
        const failure = await finish(recording, !skipped);
        if (failure) process.stderr.write(`the consistency check failed too: ${failure}\n`);
        else if (skipped) await discard(recording);
        throw error;
      }
      const failure = await finish(recording, false);
      if (failure) throw new Error(`the consistency check failed: ${failure}`);
      await discard(recording);
      return result;
    },
  };
}

/**
 * Returns the message without the commands that the server recommends, for a reader who no longer has the cluster.
 * @param {AggregateError} failure
 */
function withoutAdvice(failure) {
  let message = failure.message;
  for (const part of failure.errors.flatMap((error) => error.advice ?? [])) message = message.replace(part, "");
  return message;
}

/**
 * Returns the end of the output of `record finish`: the coverage and the counts of writes.
 * @param {string} output
 */
function summarize(output) {
  return output.slice(output.indexOf("\njudged ") + 1).trimEnd();
}

/** @param {string} recording */
function discard(recording) {
  return rm(dirname(recording), { recursive: true });
}

module.exports = { checkMethods };
