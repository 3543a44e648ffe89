// The multi-Region keys that the Raft view offers.
import { get } from './api.js';
import { keyName, keysOf } from './logmodel.js';
import { el } from './ui.js';

/** @typedef {import('./logmodel.js').Logs} Logs */

// Listing keys costs a busy cluster more than the picture does, so it takes at most a small share of the time.
const minPauseMillis = 3000;
const pausePerMilli = 20;

/** @type {string[]} The IDs of all multi-Region keys, as last listed. */
let listed = [];
let listedAt = '';
let nextListing = 0;
/** @type {{ listed: string[], others: string, options: unknown[] } | undefined} Reused, as there can be thousands. */
let rendered;

/**
 * Lists the keys again if they may have changed. After a failure, a later call tries again.
 * @param {string} progress changes with every commit in the cluster
 */
export async function refreshKeyList(progress) {
  const start = performance.now();
  if (progress === listedAt || start < nextListing) return;
  nextListing = Infinity;
  const ids = await get('key-ids').catch(() => null);
  const end = performance.now();
  nextListing = end + Math.max(minPauseMillis, pausePerMilli * (end - start));
  if (!ids) return;
  listed = ids;
  listedAt = progress;
}

/** @type {(id: string) => boolean} */
const isMultiRegion = (id) => id.startsWith('mrk-');

/** @type {(logs: Logs) => string} The key to choose at first, preferably one in the picture; empty if there is none. */
export const defaultKey = (logs) => keysOf(logs).findLast(isMultiRegion) ?? listed[0] ?? '';

/** @type {(logs: Logs, chosen: string) => unknown[]} An option for each key, also if it is newer than the list. */
export function keyOptions(logs, chosen) {
  const drawn = keysOf(logs);
  const others = [...drawn, chosen].join();
  if (rendered?.listed === listed && rendered.others === others) return rendered.options;

  const ids = [...new Set([...listed, ...drawn, chosen])].filter(isMultiRegion).sort();
  const options = ids.map((id, i) => {
    const neighbors = ids.slice(Math.max(0, i - 1), i + 2); // IDs that start alike are adjacent
    return el('option', { key: id, value: id }, keyName(id, [...neighbors, ...drawn]));
  });
  rendered = { listed, others, options };
  return options;
}
