// Tells an ordinary election from a lost majority.

/**
 * @typedef {{ name: string, state: string, role?: string, readReplica?: boolean, unresponsive?: boolean }} Node
 * @typedef {{ kind: string, a: string, b: string, oneWay?: boolean, latencyNanos?: number, p?: number }} Fault
 * @typedef {{ faults: Fault[], electionTimeoutMillis?: number }} Cluster
 */

/** @type {(end: string, node: string) => boolean} Whether one end of a fault names the node or its Region. */
const covers = (end, node) => node === end || node.startsWith(`${end}/`);

const defaultTimeoutMillis = 500;
const severeLoss = 0.5;

/** @type {(faults: Fault[], from: string, to: string) => Fault[]} The faults of one direction of a link. */
const faultsFrom = (faults, from, to) => faults.filter(({ a, b, oneWay }) => {
  const forward = covers(a, from) && covers(b, to);
  const backward = !oneWay && covers(a, to) && covers(b, from);
  return forward || backward;
});

/**
 * A link cannot sustain a leader if a round trip takes the election timeout, or if half of its RPCs fail.
 * @type {(cluster: Cluster, from: string, to: string) => boolean}
 */
function unreachable({ faults, electionTimeoutMillis = defaultTimeoutMillis }, from, to) {
  const outgoing = faultsFrom(faults, from, to);
  if (outgoing.some(({ kind, p = 0 }) => kind === 'partition' || p >= severeLoss)) return true;
  const both = [...outgoing, ...faultsFrom(faults, to, from)];
  const roundTripNanos = both.reduce((sum, { latencyNanos = 0 }) => sum + latencyNanos, 0);
  return roundTripNanos >= electionTimeoutMillis * 1e6;
}

/**
 * Reports whether a Region's unresponsive nodes may have a leader that no other node knows of.
 * @param {{ leader: string, nodes: Node[] }} region
 * @returns {boolean}
 */
export function leaderUnknown({ leader, nodes }) {
  const voters = nodes.filter((n) => !n.readReplica);
  const running = voters.filter((n) => n.state === 'running');
  const responding = running.filter((n) => !n.unresponsive);
  return !leader && running.length > voters.length / 2 && responding.length <= voters.length / 2;
}

/**
 * Reports whether a Region without a leader can elect one, because a running voter reaches a majority of the voters.
 * @param {Cluster} cluster
 * @param {{ nodes: Node[] }} region
 * @returns {boolean}
 */
export function electing(cluster, { nodes }) {
  const voters = nodes.filter((n) => !n.readReplica && n.role !== 'nonvoter');
  const running = voters.filter((n) => n.state === 'running' && n.role && n.role !== 'sealed');
  return running.some((candidate) => {
    const votes = running.filter((n) => n === candidate || !unreachable(cluster, candidate.name, n.name));
    return votes.length > voters.length / 2;
  });
}
