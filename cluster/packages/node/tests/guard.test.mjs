// Tests that a handle refuses signed requests to AWS. Every connection goes to a stand-in on loopback.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent, createServer, request } from "node:http";
import { connect as connectHttp2, createServer as createHttp2Server } from "node:http2";
import { Agent as TlsAgent } from "node:https";
import { connect, Socket } from "node:net";
import { after, beforeEach, test } from "node:test";
import { KMS } from "@aws-sdk/client-kms";
import { forTest } from "meridian-kms";

const host = "kms.us-east-1.amazonaws.com";
const authorization = "AWS4-HMAC-SHA256 Credential=a";
const refusal = { message: new RegExp(`^Meridian refused .* ${host}, .*config`) };

let received = 0;
beforeEach(() => (received = 0));

/** Resolves to a function that connects to the server. */
async function standIn(server) {
  server.on("request", (_, response) => {
    received++;
    response.end("{}");
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return () => connect(server.address().port, "127.0.0.1");
}

const createConnection = await standIn(createServer());
const httpAgent = Object.assign(new Agent({ keepAlive: true }), { createConnection });
const httpsAgent = Object.assign(new TlsAgent(), { createConnection });
after(() => httpAgent.destroy());

function client(endpoint = `http://${host}`, requestHandler = { httpAgent, httpsAgent }) {
  const credentials = { accessKeyId: "AKIAUSERSOWNKEY00001", secretAccessKey: "x" };
  return new KMS({ endpoint, region: "us-east-1", credentials, requestHandler });
}

async function send(path, options) {
  const [response] = await once(request(`http://${host}${path}`, { agent: httpAgent, ...options }).end(), "response");
  response.resume();
}

test("an earlier client is refused, without retries, while a handle is open", async (t) => {
  const kms = client();
  await kms.listKeys({});
  const meridian = await forTest(t);
  const error = await kms.deleteAlias({ AliasName: "alias/orders" }).catch((error) => error);
  assert.match(error.message, refusal.message);
  assert.equal(error.$metadata.attempts, 1);
  await assert.rejects(client(`https://${host}`).listKeys({}), refusal);
  assert.equal(received, 1);

  await meridian.stop();
  await kms.listKeys({});
  assert.equal(received, 2);
});

test("other signers and HTTP/2 are refused", async (t) => {
  const session = connectHttp2(`http://${host}`, { createConnection: await standIn(createHttp2Server()) });
  t.after(() => session.destroy());
  await forTest(t);
  assert.throws(() => session.request({ ":method": "POST", authorization }), refusal);
  await assert.rejects(send("/", { headers: { authorization } }), refusal);
  await assert.rejects(send("/a?X-Amz-Signature=0", { method: "PUT" }), refusal);
  await assert.rejects(send("/?Action=DeleteTopic&X-Amz-Signature=0"), refusal);
  await once(session.request({ ":path": "/unsigned" }), "response");
  assert.equal(received, 1);
});

test("a presigned POST to S3 is refused, but not a form for another service", async (t) => {
  await forTest(t);
  const form = { method: "POST", headers: { "Content-Type": "multipart/form-data; boundary=a" } };
  const others = ["a.s3-accelerate.amazonaws.com", "a.s3express-use1-az4.us-east-1.amazonaws.com"];
  for (const hostname of ["orders.s3.amazonaws.com", "s3.eu-west-1.amazonaws.com", ...others]) {
    await assert.rejects(send("/", { ...form, hostname }), /Meridian refused/);
  }
  await send("/", { ...form, hostname: "a1.execute-api.us-east-1.amazonaws.com" });
  assert.equal(received, 1);
});

test("unsigned requests and presigned downloads work", async (t) => {
  await forTest(t);
  await send("/", { method: "POST" });
  await send("/a?X-Amz-Signature=0", { hostname: "orders.s3.amazonaws.com" });
  assert.equal(received, 2);
});

test("other emulators, and a Meridian on a host name of AWS, work", async (t) => {
  await forTest(t);
  const hosts = ["localstack:4566", "ec2-192-0-2-1.compute-1.amazonaws.com", "kms-1.elb.eu-west-1.amazonaws.com"];
  for (const name of hosts) await client(`http://${name}`).listKeys({});
  assert.equal(received, hosts.length);
});

test("a mock that replaces the socket, as nock 14 does, works", async (t) => {
  class MockSocket extends Socket {
    _read() {}
    write() {
      this.push("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}");
      this.write = () => true;
      return true;
    }
  }
  await forTest(t);
  const mock = Object.assign(new Agent(), { createConnection: () => new MockSocket() });
  await client(undefined, { httpAgent: mock }).listKeys({});
  assert.equal(received, 0);
});

test("a mock that diverts a real socket, as nock 15 and MSW 3 do, works until it passes a request on", async (t) => {
  let isMocked = true;
  function createDivertedConnection() {
    const socket = createConnection();
    const realWrite = socket._writeGeneric;
    socket._writeGeneric = (writev, data, encoding, callback) => {
      if (!isMocked) return realWrite.call(socket, writev, data, encoding, callback);
      socket._writeGeneric = (...args) => args.at(-1)(); // responds only once
      socket.push("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}");
      callback();
    };
    return socket;
  }
  await forTest(t);
  const mock = Object.assign(new Agent(), { createConnection: createDivertedConnection });
  const kms = client(undefined, { httpAgent: mock });
  await kms.listKeys({});

  isMocked = false;
  await assert.rejects(kms.listKeys({}), refusal);
  assert.equal(received, 0);
});

test("MERIDIAN_KEEP_CREDENTIALS allows AWS", async (t) => {
  process.env.MERIDIAN_KEEP_CREDENTIALS = "1";
  t.after(() => delete process.env.MERIDIAN_KEEP_CREDENTIALS);
  await forTest(t);
  await client().listKeys({});
  assert.equal(received, 1);
});
