// Tells an ordinary election from a lost majority.

/**
 * @typedef {{ name: string, state: string, role?: string, readReplica?: boolean }} Node
 * @typedef {{ kind: string, a: string, b: string, oneWay?: boolean, latencyNanos?: number, p?: number }} Fault
 */

/** @type {(end: string, node: string) => boolean} Whether one end of a fault names the node or its Region. */
const covers = (end, node) => node === end || node.startsWith(`${end}/`);

// A link cannot sustain a leader if a round trip takes the default election timeout, or if half of its RPCs fail.
const severeDelayNanos = 250e6;
const severeLoss = 0.5;

/** @type {(fault: Fault) => boolean} */
function isSevere({ kind, latencyNanos = 0, p = 0 }) {
  return kind === 'partition' || latencyNanos >= severeDelayNanos || p >= severeLoss;
}

/** @type {(faults: Fault[], from: string, to: string) => boolean} */
const unreachable = (faults, from, to) => faults.filter(isSevere).some(({ kind, a, b, oneWay }) => {
  const bothWays = !oneWay || kind === 'delay'; // a one-way delay also holds up responses
  const forward = covers(a, from) && covers(b, to);
  const backward = bothWays && covers(a, to) && covers(b, from);
  return forward || backward;
});

/**
 * Reports whether a Region without a leader can elect one, because a running voter reaches a majority of the voters.
 * @param {{ faults: Fault[] }} cluster
 * @param {{ nodes: Node[] }} region
 * @returns {boolean}
 */
export function electing({ faults }, { nodes }) {
  const voters = nodes.filter((n) => !n.readReplica && n.role !== 'nonvoter');
  const running = voters.filter((n) => n.state === 'running' && n.role && n.role !== 'sealed');
  return running.some((candidate) => {
    const votes = running.filter((n) => n === candidate || !unreachable(faults, candidate.name, n.name));
    return votes.length > voters.length / 2;
  });
}
