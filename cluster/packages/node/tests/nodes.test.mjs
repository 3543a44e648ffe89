// Tests of the option nodes and of consistency checks.
import assert from "node:assert/strict";
import { existsSync, rmSync } from "node:fs";
import { dirname } from "node:path";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest, start } from "meridian-kms";

const us = "us-east-1";
const faults = async (meridian) => JSON.parse(await meridian.run("faults", "-o", "json")).map(({ kind }) => kind);

/** Checks the failure of an empty recording, and deletes the files that it names. */
function assertNothingJudged(message) {
  assert.match(message, /^the consistency check failed( too)?: nothing was judged/);
  const [, report] = message.match(/^report: (.+)/m);
  assert.ok(existsSync(report), `${report} was not kept`);
  rmSync(dirname(report), { recursive: true });
  return true;
}

test("heal ends node faults after the leader has moved", async (t) => {
  const meridian = await forTest(t, { nodes: 3, regions: [us] });
  const old = await meridian.leader(us);
  await new KMS(await meridian.nodeConfig(old)).listKeys({});
  assert.deepEqual(await meridian.calls(), []);
  const [first] = await meridian.followers(us);
  assert.equal((await meridian.nodeConfig(`${us}/follower`)).endpoint, (await meridian.nodeConfig(first)).endpoint);

  await meridian.isolate(old);
  assert.notEqual(await meridian.leader(us), old);
  const followers = await meridian.followers(us);
  assert.equal(followers.length, 1);
  await meridian.partition(`${us}/leader`, us);
  await meridian.pause(followers[0]);
  await meridian.kill(old);
  assert.deepEqual(await faults(meridian), ["partition", "partition", "stopped", "paused"]);

  await meridian.heal();
  assert.deepEqual(await faults(meridian), []);
});

test("node faults name the option", async (t) => {
  const meridian = await forTest(t, { regions: [us] });
  for (const method of ["kill", "pause", "resume", "isolate"]) await assert.rejects(meridian[method](`${us}/1`), /nodes: 3/);
});

test("a check of nothing fails, but does not hide the test's own failure", async (t) => {
  const meridian = await forTest(t, { private: true, regions: [us] });
  await assert.rejects(meridian.checkConsistency(() => {}), ({ message }) => assertNothingJudged(message));

  const stderr = t.mock.method(process.stderr, "write", () => true);
  await assert.rejects(meridian.checkConsistency(() => assert.fail("the test's own")), { message: "the test's own" });
  assertNothingJudged(stderr.mock.calls.map((call) => call.arguments[0]).join(""));
});

test("a check logs its verdict, and a failed callback keeps its evidence", async (t) => {
  const log = t.mock.method(t, "diagnostic", () => {});
  const meridian = await forTest(t, { nodes: 1, regions: [us] });
  const kms = new KMS(await meridian.pinnedConfig(`${us}/leader`));
  await meridian.checkConsistency(() => kms.createKey({}));
  const { judged } = meridian.verdicts()[0].coverage;
  assert.match(log.mock.calls[0].arguments[0], new RegExp(`^judged ${judged} of`));
  assert.match(log.mock.calls[0].arguments[0], /\nCreateKey +1 acknowledged(.*\n){3}other writes .*$/);

  const stderr = t.mock.method(process.stderr, "write", () => true);
  const failing = () => kms.createKey({}).then(() => assert.fail("the test's own"));
  await assert.rejects(meridian.checkConsistency(failing), { message: "the test's own" });
  const [, logs] = stderr.mock.calls.map((call) => call.arguments[0]).join("").match(/^logs: (.+)/m);
  assert.ok(existsSync(`${logs}/${us}_1.log`), "the node's log was not kept");
  rmSync(dirname(logs), { recursive: true });
});

test("invalid options of a cluster are rejected", async () => {
  await assert.rejects(start({ nodes: 0 }), /option nodes is 0/);
  await assert.rejects(start({ nodes: 3, flags: ["--fixed-ids=a"] }), /meridian up exited.*it is a flag of .*serve/s);
});

test("a partition takes no list", async (t) => {
  const meridian = await forTest(t, { private: true, regions: [us, "eu-west-1"] });
  for (const list of [`${us},us-west-2`, `${us}/majority`]) {
    await assert.rejects(meridian.partition("eu-west-1", list), /takes no list/);
  }
});

test("a timed partition does not become permanent", async (t) => {
  const meridian = await forTest(t, { private: true, regions: [us, "eu-west-1"] });
  const before = await meridian.run("faults");
  await meridian.run("partition", us, "eu-west-1", "--for", "1h");

  await meridian.partition("eu-west-1", us);
  await meridian.heal();
  assert.equal(await meridian.run("faults"), before);
});
