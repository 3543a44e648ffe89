// The methods of a Meridian handle that concern single nodes. index.d.ts documents them.
"use strict";

const { setTimeout: sleep } = require("node:timers/promises");
const { ControlError } = require("./api.js");

/**
 * @typedef {{name: string, state: string, endpoint: string, readReplica?: boolean}} NodeStatus
 * @typedef {{region: string, leader: string, nodes: NodeStatus[]}} RegionStatus
 * @typedef {{frontPid?: number, supervisorPid: number, regions: RegionStatus[]}} Status
 * @typedef {import("./index.js").Meridian} Meridian
 */

const leaderTimeoutMs = 30_000;
const pollMs = 50;

/**
 * @param {(method: string, route: string, body?: object) => Promise<any>} api
 * @param {InstanceType<typeof import("./faults.js").Faults>} faults
 * @param {Pick<Meridian, "url" | "config" | "partition">} handle
 * @returns {Pick<Meridian, "leader" | "followers" | "nodeConfig" | "pinnedConfig" |
 *   "kill" | "startNode" | "pause" | "resume" | "isolate">}
 */
function nodeMethods(api, faults, { url, config, partition }) {
  /** @type {() => Promise<Status>} */
  const fetchStatus = () => api("GET", "/status");

  /** @type {(region: string) => Promise<{leader: string, followers: string[]}>} */
  async function awaitLeader(region) {
    const deadline = AbortSignal.timeout(leaderTimeoutMs); // unlike Date.now, it ignores a test's fake timers
    while (!deadline.aborted) {
      const leadership = await api("GET", `/regions/${encodeURIComponent(region)}/leader`);
      if (leadership.leader) return leadership;
      await sleep(pollMs);
    }
    throw new ControlError(`${region} has no leader after ${leaderTimeoutMs / 1000}s: a majority must be running and connected`, 0);
  }

  /**
   * Finds the node that the server means by REGION/follower. Unlike those of `followers`, it may be isolated.
   * @param {string} region
   */
  async function findFollower(region) {
    const { leader } = await awaitLeader(region);
    const { nodes } = findRegion(await fetchStatus(), region);
    const node = nodes.find(({ name, state, readReplica }) => name !== leader && state === "running" && !readReplica);
    if (!node) throw new ControlError(`${region} has no running follower: see the option nodes`, 0);
    return node;
  }

  /** @param {string} target */
  async function findNode(target) {
    const region = regionOf(target);
    if (target === `${region}/follower`) return findFollower(region);
    const name = target === `${region}/leader` ? (await awaitLeader(region)).leader : target;
    const node = findRegion(await fetchStatus(), region).nodes.find((node) => node.name === name);
    if (!node) throw new ControlError(`there is no node ${name}: see the option nodes`, 0);
    return node;
  }

  /** @type {(action: string, target: string) => Promise<void>} */
  async function takeDown(action, target) {
    const before = await fetchStatus();
    requireProcesses(before, action);
    const { nodes } = findRegion(before, regionOf(target));
    const affected = await api("POST", `/nodes/${action}`, { nodes: [target] });
    for (const { name, state } of nodes) {
      // An earlier fault is not ours to end. Starting a node also resumes it.
      if (affected.nodes.includes(name) && state === "running") faults.add(`node ${name}`, () => bringBack("start", name));
    }
  }

  /** @type {(action: string, target: string) => Promise<void>} */
  async function bringBack(action, target) {
    const affected = await api("POST", `/nodes/${action}`, { nodes: [target] });
    for (const name of affected.nodes) faults.forget(`node ${name}`);
  }

  return {
    leader: async (region = "us-east-1") => (await awaitLeader(region)).leader,
    nodeConfig: async (node) => ({ ...config(regionOf(node)), endpoint: (await findNode(node)).endpoint }),
    kill: (node) => takeDown("kill", node),
    startNode: (node) => bringBack("start", node),
    pause: (node) => takeDown("pause", node),

    async pinnedConfig(node) {
      const { name } = await findNode(node);
      return { ...config(regionOf(name)), endpoint: `${url}/_meridian/nodes/${name}` };
    },

    async resume(node) {
      requireProcesses(await fetchStatus(), "resume");
      await bringBack("resume", node);
    },

    async followers(region = "us-east-1") {
      requirePeers(await fetchStatus(), region, "followers");
      return (await awaitLeader(region)).followers;
    },

    async isolate(node) {
      const { name } = await findNode(node);
      const status = await fetchStatus();
      requirePeers(status, regionOf(name), "isolate");
      for (const { region } of status.regions) await partition(name, region);
    },
  };
}

/** @param {string} node */
function regionOf(node) {
  if (typeof node !== "string") throw new TypeError(`node is ${node}: want a name such as "us-east-1/2"; is an await missing?`);
  return node.split("/")[0];
}

/** @type {(status: Status, name: string) => RegionStatus} */
function findRegion(status, name) {
  const found = status.regions.find(({ region }) => region === name);
  if (!found) throw new ControlError(`there is no Region ${name}: see the option regions`, 0);
  return found;
}

/** @type {(status: Status, method: string) => void} */
function requireProcesses(status, method) {
  if (status.frontPid === status.supervisorPid) {
    throw new ControlError(`${method} needs a process for each node, but this server has only one: use the option nodes: 3`, 0);
  }
}

/** @type {(status: Status, region: string, method: string) => void} */
function requirePeers(status, region, method) {
  if (findRegion(status, region).nodes.length === 1) {
    throw new ControlError(`${method} needs several nodes, but ${region} has only one: use the option nodes: 3`, 0);
  }
}

module.exports = { nodeMethods };
