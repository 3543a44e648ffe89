// The links between Regions, as both the map and the headline describe them.
import { place, span } from './state.js';

/**
 * @typedef {{kind: string, a: string, b: string, oneWay?: boolean, latencyNanos: number, p: number}} Fault
 * @typedef {{from: string, to: string}} Backlog
 * @typedef {{regions: {region: string}[], faults: Fault[], waiting: Backlog[]}} Status
 */

/** @type {(end: string) => string} The Region of a fault's end, which is REGION or REGION/NODE. */
const regionOf = (end) => end.split('/')[0];

/**
 * Lists every pair of Regions, with the faults and the pending replication between them.
 * @param {Status} status
 * @returns {{ends: string[], i: number, j: number, faults: Fault[], waits: Backlog[]}[]} i and j index status.regions.
 */
export function linksOf(status) {
  return status.regions.flatMap((x, i) => status.regions.slice(i + 1).map((y, offset) => {
    const ends = [x.region, y.region];
    /** @type {(a: string, b: string) => boolean} */
    const between = (a, b) => ends.includes(a) && ends.includes(b);
    const faults = status.faults.filter((f) => regionOf(f.a) !== regionOf(f.b) && between(regionOf(f.a), regionOf(f.b)));
    const waits = status.waiting.filter((backlog) => between(backlog.from, backlog.to));
    return { ends, i, j: i + 1 + offset, faults, waits };
  }));
}

/**
 * Describes a fault's effect in a few words.
 * @param {Fault} fault
 * @returns {string}
 */
export function faultText(fault) {
  const percent = Math.round(fault.p * 100);
  /** @type {Record<string, string>} */
  const effects = {
    partition: 'partition',
    delay: `${span(fault.latencyNanos / 1e6)} delay`,
    drop: `${percent}% loss`,
    duplicate: `${percent}% duplicates`,
  };
  return effects[fault.kind] + (fault.oneWay ? ` towards ${place(fault.b)}` : '');
}
