// Runs the installed package under Jest and Vitest, and checks its declarations.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Worker } from "node:worker_threads";

const require = createRequire(import.meta.url);
const script = (name, path) => join(dirname(require.resolve(`${name}/package.json`)), path);

const jest = (name) => ({
  name,
  command: [script(name, "bin/jest.js"), "--runInBand", "--json"],
  header: `const { forTest, start } = require("meridian-kms");
    const mocks = jest;
    const withHandle = (body) => async () => body(await forTest({ regions: ["us-east-1"] }));`,
});
const jest30 = jest("jest");
const jest29 = jest("jest29");
const vitest = {
  name: "vitest",
  command: [script("vitest", "vitest.mjs"), "run", "--maxWorkers=1", "--reporter=json"],
  header: `import { forTest } from "meridian-kms";
    import { afterEach, test, vi as mocks } from "vitest";
    const withHandle = (body) => async (t) => body(await forTest(t, { regions: ["us-east-1"] }));`,
};

/** Creates a project below the current directory, where it finds the installed packages. */
function createProject(t) {
  const dir = mkdtempSync(resolve("project-"));
  t.after(() => rmSync(dir, { recursive: true }));
  writeFileSync(join(dir, "package.json"), "{}");
  return dir;
}

/** Runs test files, and returns the number of passed tests and the messages of the failed ones. */
function run(t, runner, ...sources) {
  const cwd = createProject(t);
  copyFileSync(new URL("fixtures/suite.cjs", import.meta.url), join(cwd, "suite.cjs"));
  sources.forEach((source, i) => writeFileSync(join(cwd, `${i}.test.js`), `${runner.header}\n${source}`));

  const args = [...runner.command, "--testTimeout=120000", "--outputFile=report.json"];
  const env = { ...process.env, MERIDIAN_ACCOUNT_SEED: "1" };
  const { stderr } = spawnSync(process.execPath, args, { cwd, env, encoding: "utf8" });
  assert.ok(existsSync(join(cwd, "report.json")), stderr);

  const report = JSON.parse(readFileSync(join(cwd, "report.json"), "utf8"));
  assert.ok(!report.numRuntimeErrorTestSuites, stderr);
  const results = report.testResults.flatMap((file) => file.assertionResults);
  const failures = results.flatMap(({ title, failureMessages }) => failureMessages.map((text) => `${title}: ${text}`));
  return { passed: report.numPassedTests, failures };
}

function assertOnlyUnmatchedFails({ passed, failures }, wantPassed) {
  assert.equal(failures.length, 1, `want one failure, got: ${failures.join("\n")}`);
  assert.match(failures[0], /^unmatched: .*no request matched/);
  assert.equal(passed, wantPassed);
}

for (const runner of [jest30, jest29, vitest]) {
  test(`${runner.name}: faults end with their test, and an unmatched rule fails it`, (t) => {
    const source = `require("./suite.cjs")({ test: (name, body) => test(name, withHandle(body)), afterEach, mocks });`;
    assertOnlyUnmatchedFails(run(t, runner, source), 2);
  });

  test(`${runner.name}: seeded accounts differ between files`, (t) => {
    const source = `test("same name", withHandle(({ account }) => require("node:fs").mkdirSync(account)));`;
    assert.deepEqual(run(t, runner, source, source), { passed: 2, failures: [] });
  });
}

for (const runner of [jest30, vitest]) {
  test(`${runner.name}: an unmatched rule fails only its own concurrent test`, (t) => {
    const source = `let added;
      const ruleAdded = new Promise((resolve) => (added = resolve));
      test.concurrent("unmatched", withHandle((meridian) => meridian.addRule("throttle").then(added)));
      test.concurrent("other", withHandle(() => ruleAdded));`;
    assertOnlyUnmatchedFails(run(t, runner, source), 1);
  });
}

for (const runner of [jest30, jest29]) {
  test(`${runner.name}: servers and redirects end with their file, after its hooks`, (t) => {
    const source = `const fs = require("node:fs");
      let handles;
      afterAll(() => Promise.all(handles.map((meridian) => meridian.now())));
      test("finds nothing of the other file", async () => {
        const earlier = fs.existsSync("folders") ? fs.readFileSync("folders", "utf8").split("\\n") : [];
        expect(earlier.filter(fs.existsSync)).toEqual([]);
        expect(process.env.AWS_ACCOUNT_ID).not.toBe("111111111111");

        handles = [await forTest(), await start({ account: "111111111111" })];
        handles[1].setEnv();
        for (const { url } of handles) {
          const { folder } = await (await fetch(url + "/_meridian/")).json();
          fs.appendFileSync("folders", folder + "\\n");
        }
        jest.useFakeTimers();
      });`;
    assert.deepEqual(run(t, runner, source, source), { passed: 2, failures: [] });
  });
}

test("jest: reporters learn of an unmatched rule when its test ends", (t) => {
  const dir = createProject(t);
  const reporter = join(dir, "reporter.cjs");
  const reporterSource = `module.exports = class {
    onTestCaseResult(_, { status }) { require("node:fs").writeFileSync(__dirname + "/status", status); }
  };`;
  writeFileSync(reporter, reporterSource);

  const runner = { ...jest30, command: [...jest30.command, `--reporters=${reporter}`] };
  run(t, runner, `test("unmatched", withHandle((meridian) => meridian.addRule("throttle")));`);
  assert.equal(readFileSync(join(dir, "status"), "utf8"), "failed");
});

test("vitest: a check whose callback skips the test leaves nothing", (t) => {
  const source = `import { mkdirSync, rmdirSync } from "node:fs";
    import { KMS } from "@aws-sdk/client-kms";
    test("skips", async (t) => {
      const meridian = await forTest(t, { regions: ["us-east-1"] });
      mkdirSync("checks");
      mocks.stubEnv("TMPDIR", "checks");
      await meridian.checkConsistency(() => new KMS(meridian.config()).createKey({}).then(() => t.skip()));
    });
    test("finds an empty directory", () => rmdirSync("checks"));`;
  assert.deepEqual(run(t, vitest, source), { passed: 1, failures: [] });
});

test("jest: forTest outside a test is an error", (t) => {
  const { failures } = run(t, jest30, `beforeAll(() => forTest()); test("any", () => {});`);
  assert.match(failures[0], /elsewhere, use start/);
});

test("the server ends when its thread is terminated", { timeout: 120_000 }, async (t) => {
  const source = `const { parentPort } = require("node:worker_threads");
    require("meridian-kms").start().then(({ url }) => parentPort.postMessage(url));`;
  const worker = new Worker(source, { eval: true });
  const [url] = await once(worker, "message");
  const { folder } = await (await fetch(`${url}/_meridian/`)).json();
  assert.ok(existsSync(folder));
  await worker.terminate();
  while (existsSync(folder)) await setTimeout(50, undefined, { signal: t.signal }); // the server removes it last
});

test("import and require have types", (t) => {
  const cwd = createProject(t);
  const common = `import { forTest, type Meridian } from "meridian-kms";
    export const handle: Promise<Meridian> = forTest({ private: true });
    // @ts-expect-error
    forTest({ region: "us-east-1" });`;
  writeFileSync(join(cwd, "require.cts"), common);
  writeFileSync(join(cwd, "import.mts"), `${common} import { test } from "vitest"; test("", (t) => forTest(t));`);
  const args = ["--noEmit", "--strict", "--skipLibCheck", "--module", "node16", "require.cts", "import.mts"];
  const tsc = spawnSync(process.execPath, [script("typescript", "bin/tsc"), ...args], { cwd, encoding: "utf8" });
  assert.equal(tsc.status, 0, tsc.stdout + tsc.stderr);
});
