// The links between Regions, as both the map and the headline describe them.
import { count, place, span } from './state.js';

/**
 * @typedef {{kind: string, a: string, b: string, oneWay?: boolean, latencyNanos: number, p: number}} Fault
 * @typedef {{from: string, to: string, pendingKeys: number, oldestMillis: number, nextDueMillis?: number}} Backlog
 * @typedef {{region: string, nodes: {name: string}[]}} Region
 * @typedef {{regions: Region[], faults: Fault[], waiting: Backlog[]}} Status
 * @typedef {{ends: string[], i: number, j: number, faults: Fault[], waits: Backlog[], partitioned: boolean,
 *   cutTowards?: string}} Link
 */

/** @type {(end: string) => string} The Region of a fault's end, which is REGION or REGION/NODE. */
const regionOf = (end) => end.split('/')[0];

/** @type {(end: string, node: string) => boolean} */
const covers = (end, node) => end === node || end === regionOf(node);

/** @type {(fault: Fault, from: string, to: string) => boolean} Whether the fault blocks one node's traffic to another. */
function blocks({ kind, a, b, oneWay }, from, to) {
  const forward = covers(a, from) && covers(b, to);
  const backward = !oneWay && covers(b, from) && covers(a, to);
  return kind === 'partition' && (forward || backward);
}

/** @type {(faults: Fault[], from: Region, to: Region) => boolean} Whether no node of one Region reaches the other. */
const cutsOff = (faults, from, to) => from.nodes.every((sender) => (
  to.nodes.every((receiver) => faults.some((f) => blocks(f, sender.name, receiver.name)))
));

/** @type {(faults: Fault[], from: Region, to: Region) => boolean} Whether partitions block one whole direction, and only it. */
const cutsOneWay = (faults, from, to) => cutsOff(faults, from, to)
  && faults.every((f) => f.kind !== 'partition' || (f.oneWay && regionOf(f.b) === to.region));

/**
 * Lists every pair of Regions, with the faults and the pending replication between them.
 * @param {Status} status
 * @returns {Link[]} i and j index status.regions.
 */
export function linksOf(status) {
  return status.regions.flatMap((x, i) => status.regions.slice(i + 1).map((y, offset) => {
    const ends = [x.region, y.region];
    /** @type {(a: string, b: string) => boolean} */
    const between = (a, b) => ends.includes(a) && ends.includes(b);
    const faults = status.faults.filter((f) => regionOf(f.a) !== regionOf(f.b) && between(regionOf(f.a), regionOf(f.b)));
    const waits = status.waiting.filter((backlog) => between(backlog.from, backlog.to));
    const partitioned = faults.length > 0 && cutsOff(faults, x, y) && cutsOff(faults, y, x);
    const [cutTowards] = [[x, y], [y, x]].filter(([from, to]) => cutsOneWay(faults, from, to)).map(([, to]) => to.region);
    return { ends, i, j: i + 1 + offset, faults, waits, partitioned, cutTowards };
  }));
}

/**
 * Describes a fault's effect in a few words.
 * @param {Fault} fault
 * @returns {string}
 */
function faultText(fault) {
  const percent = Math.round(fault.p * 100);
  const namesNode = fault.a.includes('/') || fault.b.includes('/');
  /** @type {Record<string, string>} */
  const effects = {
    partition: namesNode ? 'partial partition' : 'partition',
    delay: `${span(fault.latencyNanos / 1e6)} delay`,
    drop: `${percent}% loss`,
    duplicate: `${percent}% duplicates`,
  };
  return effects[fault.kind] + (fault.oneWay ? ` towards ${place(regionOf(fault.b))}` : '');
}

/** @type {Record<string, string>} The name of each kind, for faults that differ in their details. */
const kindNames = { partition: 'partial partition', delay: 'delays', drop: 'loss', duplicate: 'duplicates' };

/**
 * Describes a link's faults, and names each kind once.
 * @param {Link} link
 * @returns {string}
 */
export function linkText({ faults, partitioned, cutTowards }) {
  const kinds = [...new Set(faults.map((f) => f.kind))];
  return kinds.map((kind) => {
    if (kind === 'partition' && partitioned) return 'partition';
    if (kind === 'partition' && cutTowards) return `partition towards ${place(cutTowards)}`;
    const texts = new Set(faults.filter((f) => f.kind === kind).map(faultText));
    return texts.size === 1 ? [...texts][0] : kindNames[kind];
  }).join(', ');
}

/**
 * Describes a link's pending replication. A key can be pending in both directions, so they are not added up. Its age
 * ignores an advance of the clock, so a delay of the lag profile is described by its end instead.
 * @param {Link} link
 * @param {number} time the Region time that the map shows, in Unix milliseconds
 * @returns {string}
 */
export function pendingText({ waits, faults }, time) {
  const [more, fewer] = waits.map((w) => w.pendingKeys).sort((a, b) => b - a);
  let text = `${count(more, 'key')} pending`;
  if (fewer) text += fewer === more ? ' each way' : `, ${fewer} the other way`;
  const due = Math.min(...waits.map((w) => w.nextDueMillis ?? Infinity));
  if (!faults.length && due < Infinity) return `${text}, due in ${span(Math.max(1000, due - time))}`;
  return `${text}, ${span(Math.max(1000, ...waits.map((w) => w.oldestMillis)))}`;
}

/**
 * Lists the faults on a node's links: those that name it, and those among all nodes of its Region.
 * @param {Status} status
 * @param {string} node
 * @returns {Fault[]}
 */
export function faultsAt(status, node) {
  return status.faults.filter((f) => f.a === node || f.b === node || (f.a === f.b && covers(f.a, node)));
}

/**
 * Lists the actions that remove faults. `heal` matches a fault only by its own ends, so there is one for each pair.
 * @param {Fault[]} faults
 * @returns {{do: string, at: string[]}[]}
 */
export function healActions(faults) {
  const pairs = new Map(faults.map(({ a, b }) => [[a, b].sort().join(' '), [a, b]]));
  return [...pairs.values()].map((at) => ({ do: 'heal', at }));
}
