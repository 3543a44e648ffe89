// Refuses this process's signed requests to AWS while a handle is open, if they use the sockets of Node.js.
//
// HTTP/1 is inspected in _writeGeneric, the private method with which a socket hands data to the system. That covers
// node:http, fetch and proxies. The public write method is not low enough: nock 15 and MSW 3 use real sockets, and
// replace only their _writeGeneric.
"use strict";

const { connect } = require("node:http2");
const { Socket } = require("node:net");
const { Duplex } = require("node:stream");

const awsHost = /\.(amazonaws\.(com|com\.cn|eu)|amazonwebservices\.(com\.cn|eu)|aws)$/;
// EC2 instances and load balancers run the user's own servers, such as a Meridian or another emulator.
const usersHost = /\.(compute|compute-1|elb|elb\.[a-z]+(-[a-z]+)+-\d+)\.amazonaws\./;
const s3Host = /(^|\.)s3(express)?[.-]/;
const presigned = /[?&](X-Amz-)?Signature=/;
const maxHeadLength = 65_536;

// Jest loads this module anew for each test file, but all files share the sockets' prototype and so one guard.
const stateKey = Symbol.for("meridian-kms.guard");

/** @typedef {Record<"method" | "target" | "authority" | "authorization" | "contentType", string>} Request */

/**
 * Turns the guard on for a handle of the server at url, and returns a function that ends that.
 * @param {string} url
 */
function guard(url) {
  /** @type {Set<URL>} */
  const servers = Reflect.get(Socket, stateKey) ?? install();
  const server = new URL(url);
  servers.add(server);
  return () => void servers.delete(server);
}

/** Hooks the prototypes, so that existing clients are covered too. Returns the set of the open handles' servers. */
function install() {
  /** @type {Set<URL>} */
  const servers = new Set();
  Object.defineProperty(Socket, stateKey, { value: servers });

  const write = Reflect.get(Socket.prototype, "_writeGeneric");
  /** @type {(this: Socket, isBatch: boolean, data: any, encoding: string, done: (error: Error) => void) => unknown} */
  function guardedWrite(isBatch, data, encoding, done) {
    const writes = isBatch ? data : [{ chunk: data }];
    for (const { chunk } of servers.size > 0 ? writes : []) {
      const request = parseHead(chunk);
      const error = request && refusal(request, servers);
      if (error) {
        this.destroy(error);
        return done(error);
      }
    }
    return write.call(this, isBatch, data, encoding, done);
  }
  Reflect.set(Socket.prototype, "_writeGeneric", guardedWrite);

  // Node.js does not export the class of HTTP/2 sessions. This session has no socket.
  const createConnection = () => new Duplex({ read() {}, write() {} });
  const session = connect("http://localhost", { createConnection }).on("error", () => {});
  const sessions = Object.getPrototypeOf(session);
  session.destroy();
  const { request } = sessions;
  /** @type {(this: import("node:http2").ClientHttp2Session, ...args: any[]) => unknown} */
  sessions.request = function (...args) {
    const error = servers.size > 0 && refusal(parseHeaders(this, args[0] ?? {}), servers);
    if (error) throw error;
    return Reflect.apply(request, this, args);
  };
  return servers;
}

/**
 * Returns the HTTP/1 request with which a chunk begins, if any.
 * @param {unknown} chunk
 * @returns {Request | undefined}
 */
function parseHead(chunk) {
  const text = Buffer.isBuffer(chunk) ? chunk.toString("latin1", 0, maxHeadLength) : chunk;
  const line = typeof text === "string" && /^([A-Z]+) (\S+) HTTP\/1\.[01]\r\n/.exec(text);
  if (!line) return undefined;
  const [head] = text.split("\r\n\r\n", 1);
  return {
    method: line[1],
    target: line[2],
    authority: /^host: *(.*)/im.exec(head)?.[1] ?? "",
    authorization: /^authorization: *(.*)/im.exec(head)?.[1] ?? "",
    contentType: /^content-type: *(.*)/im.exec(head)?.[1] ?? "",
  };
}

/**
 * @param {import("node:http2").ClientHttp2Session} session
 * @param {Record<string, unknown>} headers
 * @returns {Request}
 */
function parseHeaders(session, headers) {
  const fields = new Map(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), String(value)]));
  // Until a session has connected, only this private property has its authority.
  const key = Object.getOwnPropertySymbols(session).find((symbol) => symbol.description === "authority");
  return {
    method: fields.get(":method") ?? "GET",
    target: fields.get(":path") ?? "/",
    authority: fields.get(":authority") ?? fields.get("host") ?? String(key && Reflect.get(session, key)),
    authorization: fields.get("authorization") ?? "",
    contentType: fields.get("content-type") ?? "",
  };
}

/**
 * Returns the error for a request that must not be sent.
 * @param {Request} request
 * @param {Set<URL>} servers
 */
function refusal({ method, target, authority, authorization, contentType }, servers) {
  const host = authority.toLowerCase().replace(/\.?(:\d+)?$/, "");
  const isAws = awsHost.test(host) && !usersHost.test(host) && ![...servers].some((url) => url.hostname === host);
  // The query APIs of other services can write by GET.
  const isDownload = s3Host.test(host) && ["GET", "HEAD"].includes(method);
  const isPresignedWrite = !isDownload && presigned.test(target);
  // A presigned POST has its signature in the body, so any form for S3 counts as one.
  const isPresignedPost = s3Host.test(host) && contentType.startsWith("multipart/form-data");
  const isSigned = authorization.startsWith("AWS") || isPresignedWrite || isPresignedPost;
  if (!isAws || !isSigned) return undefined;

  const error = new Error(
    `Meridian refused a signed request to ${host}, because a test must not reach your AWS account: ` +
      "create the client with config(), or after setEnv(). To allow AWS, set MERIDIAN_KEEP_CREDENTIALS=1",
  );
  return Object.assign(error, { code: "RequestAbortedError" }); // version 2 of the SDK retries any other code
}

module.exports = { guard };
