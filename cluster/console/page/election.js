// Tells an ordinary election from a lost majority.

/**
 * @typedef {{ name: string, state: string, role?: string, readReplica?: boolean }} Node
 * @typedef {{ kind: string, a: string, b: string, oneWay?: boolean }} Fault
 */

/** @type {(end: string, node: string) => boolean} Whether one end of a fault names the node or its Region. */
const covers = (end, node) => node === end || node.startsWith(`${end}/`);

/** @type {(faults: Fault[], from: string, to: string) => boolean} */
const partitioned = (faults, from, to) => faults.some(({ kind, a, b, oneWay }) => {
  const forward = covers(a, from) && covers(b, to);
  const backward = !oneWay && covers(a, to) && covers(b, from);
  return kind === 'partition' && (forward || backward);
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
    const votes = running.filter((n) => n === candidate || !partitioned(faults, candidate.name, n.name));
    return votes.length > voters.length / 2;
  });
}
