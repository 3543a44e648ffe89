// Tests of the installed package. `make examples` runs them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { ControlError, forTest, start } from "meridian-kms";

const client = (meridian, ...args) => new KMS({ ...meridian.config(...args), maxAttempts: 1 });

async function state({ url, run }) {
  const routes = ["lag", "throttle", "consistency", "partitions", "rules"];
  const settings = await Promise.all(routes.map(async (route) => (await fetch(`${url}/_meridian/v1/${route}`)).json()));
  return [settings, await run("faults", "-o", "json"), JSON.parse(await run("status", "-o", "json")).syncPaused];
}

test("an attached handle ends its own faults and no others", async (t) => {
  const host = await forTest(t);
  await host.addRule("throttle", { operation: "Sign", optional: true });
  await host.partition("us-east-1", "eu-west-1", { oneWay: true });
  await host.setLag({ latency: 5000, class: "material" });
  const before = await state(host);

  process.env.MERIDIAN_ENDPOINT = host.url;
  const attached = await start().finally(() => delete process.env.MERIDIAN_ENDPOINT);
  assert.equal(attached.url, host.url);
  await attached.addRule("error", { error: "KMSInternalException", account: "*", optional: true });
  await attached.partition("eu-west-1", "us-east-1");
  await attached.run("partition", "eu-west-1", "ap-southeast-2");
  await attached.run("lag", "set", "aws-like");
  await attached.run("delay", "us-east-1", "eu-west-1", "--latency", "1ms");
  await attached.run("throttle", "aws");
  await attached.run("eventual-consistency", "1s");
  await attached.setThrottle({ profile: "aws" });
  await attached.setEventualConsistency("2s");
  await attached.run("sync", "pause", "eu-west-1");
  await attached.stopRegion("eu-west-1");
  await attached.run("-o", "json", "kill", "us-east-1");
  await attached.stop();

  assert.deepEqual(await state(host), before);
  for (const region of ["us-east-1", "eu-west-1"]) assert.deepEqual((await client(host, region).listKeys({})).Keys, []);
});

test("a Region that another test stopped stays stopped", async (t) => {
  const [first, second] = [await forTest(t), await forTest(t)];
  await first.stopRegion("eu-west-1");
  await second.stopRegion("eu-west-1");
  await second.heal();
  await assert.rejects(client(first, "eu-west-1").listKeys({}), { name: "KMSInternalException" });
});

test("an unmatched rule fails the test's cleanup and is removed", async () => {
  let cleanup;
  const meridian = await forTest({ after: (fn) => (cleanup = fn) });
  await meridian.addRule("throttle", { operation: "ListKeys" });
  await assert.rejects(cleanup(), /no request matched.*ListKeys/);
  await client(meridian).listKeys({});
});

test("mistakes are reported", async (t) => {
  await assert.rejects(start({ region: "us-west-2" }), /unknown option "region"/);
  await assert.rejects(start({ regions: ["nowhere"] }), /code 2.*"nowhere"/s);
  const meridian = await forTest(t);
  await assert.rejects(meridian.addRule("throttle", { times: 1 }), /unknown option "times"/);
  await assert.rejects(meridian.stopRegion("mars-east-1"), (error) => error instanceof ControlError && error.status >= 400);
  await assert.rejects(meridian.run("describe", "alias/y"), /no alias alias\/y/);
});

test("a rule takes lists, a caller and a duration", async (t) => {
  const [meridian, other] = [await forTest(t), await forTest(t)];
  const rule = await meridian.addRule("error", {
    error: "ServiceUnavailable",
    operation: ["Sign", "ListKeys"],
    region: ["us-east-1", "eu-west-1"],
    caller: `arn:aws:iam::${other.account}:root`,
    duration: 3_600_000,
  });
  await client(meridian).listKeys({});
  await assert.rejects(client(other, "eu-west-1").listKeys({}), { name: "ServiceUnavailable" });
  assert.match(String(rule), /"for":"3600000ms"/);
});

test("calls rejects an incomplete list", async (t) => {
  const overflowed = createServer((request, response) => {
    const body = request.url.includes("/calls") ? { dropped: 1, last: 20000 } : { regions: [{ region: "us-east-1" }] };
    response.end(JSON.stringify(body));
  });
  await once(overflowed.listen(0, "127.0.0.1"), "listening");
  t.after(() => overflowed.close());
  process.env.MERIDIAN_ENDPOINT = `http://127.0.0.1:${overflowed.address().port}`;
  const meridian = await start().finally(() => delete process.env.MERIDIAN_ENDPOINT);
  await assert.rejects(meridian.calls(), /incomplete/);
});

test("rules, calls and aliases are per account", async (t) => {
  const [meridian, other] = [await forTest(t), await forTest(t)];
  assert.equal(meridian.url, other.url);
  const rule = await meridian.addRule("throttle", { operation: "ListKeys" });
  await client(other).listKeys({});
  await assert.rejects(client(meridian).listKeys({}), { name: "ThrottlingException" });
  await rule.remove();
  await client(meridian, "eu-west-1").listKeys({});
  assert.equal(await rule.hits(), 1);
  assert.deepEqual((await meridian.calls()).map((call) => call.region), ["us-east-1", "eu-west-1"]);

  const { KeyId } = (await client(meridian).createKey({})).KeyMetadata;
  await client(meridian).createAlias({ AliasName: "alias/x", TargetKeyId: KeyId });
  assert.match(await meridian.run("describe", "alias/x"), new RegExp(KeyId));
});

test("start applies files and flags", async (t) => {
  const dir = mkdtempSync(join(tmpdir(), "meridian-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const [seedFile, identityFile] = [join(dir, "keys.yaml"), join(dir, "identity.yaml")];
  writeFileSync(seedFile, "keys: [{keyId: 11111111-2222-4333-8444-555555555555, aliases: [alias/seeded]}]");
  writeFileSync(identityFile, "developmentKeys: false");
  const { config, run, advanceClock, stop } = await start({ seedFile, identityFile, flags: ["--fixed-clock", "2030-01-31"] });
  t.after(stop);
  assert.equal(config().credentials.accessKeyId, "000000000000");
  await assert.rejects(client({ config }).listKeys({}), { name: "UnrecognizedClientException" });
  assert.match(await run("describe", "alias/seeded"), /11111111-2222/);
  assert.deepEqual(await advanceClock("1d"), new Date("2030-02-01"));
});

test("MERIDIAN_ACCOUNT_SEED repeats accounts", async (t) => {
  const env = { ...process.env, MERIDIAN_ENDPOINT: (await forTest(t)).url, MERIDIAN_ACCOUNT_SEED: "1" };
  const script = `import { forTest } from "meridian-kms";
    for (const name of ["a", "a"]) console.log((await forTest({ name, after() {} })).account);`;
  const accounts = () => execFileSync(process.execPath, ["--input-type=module", "-e", script], { env, encoding: "utf8" }).split("\n");
  const first = accounts();
  assert.notEqual(first[0], first[1]);
  assert.deepEqual(accounts(), first);
});

test("setup marks its callback", async (t) => {
  const meridian = await forTest(t);
  assert.equal(await meridian.setup(() => "not explored"), "not explored");

  const events = [];
  const explore = createServer((request, response) => {
    events.push(`${request.method} ${request.url}`);
    response.writeHead(204, { Connection: "close" }).end();
  });
  await once(explore.listen(0, "127.0.0.1"), "listening");
  process.env.MERIDIAN_EXPLORE_URL = `http://127.0.0.1:${explore.address().port}`;
  t.after(() => {
    delete process.env.MERIDIAN_EXPLORE_URL;
    explore.close();
  });
  const failing = meridian.setup(async () => {
    await meridian.now();
    events.push("explored");
    throw new Error("set-up failed");
  });
  await assert.rejects(failing, /set-up failed/);
  const query = `?account=${meridian.account}`;
  assert.deepEqual(events, [`POST /setup/begin${query}`, "explored", `POST /setup/end${query}`]);
});

test("a wait reports a rotation in progress", async (t) => {
  const meridian = await forTest(t);
  const stderr = t.mock.method(console, "error", () => {}).mock;
  const notes = () => stderr.calls.map((call) => `${call.arguments[0]}`).filter((s) => s.startsWith("meridian:"));
  const kms = client(meridian);
  const { KeyId } = (await kms.createKey({})).KeyMetadata;
  await meridian.waitConverged();
  assert.deepEqual(notes(), []);
  await meridian.setLag({ profile: "aws-like" });
  await kms.rotateKeyOnDemand({ KeyId });
  await meridian.waitConverged();
  assert.match(notes()[0], new RegExp(`rotation is still in progress \\(${KeyId}\\)`));
});

test("a rule that a command has removed must have matched", async () => {
  const meridian = await start();
  const matched = await meridian.addRule("latency", { operation: "ListKeys", latency: 1 });
  await meridian.addRule("error", { operation: "Decrypt" });
  await client(meridian).listKeys({});
  await meridian.run("heal");
  assert.equal(await matched.hits(), 1);
  await assert.rejects(meridian.stop(), /no request matched.*Decrypt/);
});

test("the default Region is the same on a shared server", async (t) => {
  const host = await forTest(t);
  process.env.MERIDIAN_ENDPOINT = host.url;
  const attached = await start({ regions: ["eu-west-1", "us-east-1"] }).finally(() => delete process.env.MERIDIAN_ENDPOINT);
  t.after(() => attached.stop());
  attached.setEnv();
  assert.equal(attached.url, host.url);
  assert.equal(process.env.AWS_REGION, "eu-west-1");
});
