// Draws the partitions between Regions in the Raft picture.
import { el } from './ui.js';

/** @typedef {import('./logmodel.js').Fault} Fault */

/** @type {(fault: Fault) => string} */
const nameOf = ({ a, b, oneWay }) => (oneWay ? `partition from ${a} to ${b}` : `partition between ${a} and ${b}`);

/**
 * Names a Region's partitions from the Regions above it, on the line above it. That line is hatched only if a partition
 * separates the two Regions that it divides, because their messages cross it otherwise.
 * @param {Fault[]} faults
 * @param {string} region
 * @param {string[]} above from top to bottom
 */
export function partitionMark(faults, region, above) {
  const partitions = faults.filter(({ kind, a, b }) => {
    const ends = [a, b].map((end) => end.split('/')[0]);
    return kind === 'partition' && ends.includes(region) && ends.some((end) => above.includes(end));
  });
  if (!partitions.length) return null;

  const neighbors = [above.at(-1), region];
  const severs = partitions.some(({ a, b }) => neighbors.includes(a) && neighbors.includes(b));
  const text = [...new Set(partitions.map(nameOf))].join('; ');
  return el('div', { class: `partition ${severs ? 'severs' : ''}` }, el('span', { title: text }, text));
}
