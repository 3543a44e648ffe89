// The Raft view's slow motion: a delay between the nodes of each Region, which spreads a commit over a second.
import { send } from './api.js';
import { isSlowMotion } from './logmodel.js';
import { el } from './ui.js';

/**
 * @typedef {import('./logmodel.js').Logs} Logs
 * @typedef {import('./nodes.js').RaftGroup} RaftGroup
 */

/** For how long an entry is drawn as committed before it is drawn as applied. */
const committedMillis = 400;

/** @type {WeakMap<Logs, Array<{ time: number, logs: Logs }>>} The recent samples behind each picture, oldest first. */
const histories = new WeakMap();
/** @type {boolean | undefined} The position of the switch while the faults are being changed. */
let requested;

/** @type {(logs: Logs) => boolean} */
export const inSlowMotion = (logs) => logs.faults.some(isSlowMotion);

/**
 * In slow motion, returns the logs with each applied index as far back as the node's commit index of a moment ago.
 * A node applies an entry within milliseconds of the commit, whatever the network does, so no sample would show it.
 * @param {Logs} logs
 * @param {Logs} [drawn] the result that is on the screen; a sample that was never drawn must not count
 * @returns {Logs}
 */
export function showCommits(logs, drawn) {
  const time = performance.now();
  const all = [...(drawn && histories.get(drawn)) ?? [], { time, logs }];
  const samples = all.slice(Math.max(0, all.findLastIndex((s) => s.time <= time - committedMillis)));
  const result = inSlowMotion(logs) ? withDelayedApply(logs, samples[0].logs) : logs;
  histories.set(result, samples);
  return result;
}

/** @type {(logs: Logs, earlier: Logs) => Logs} */
function withDelayedApply(logs, { logs: before }) {
  const delayed = Object.entries(logs.logs).map(([node, log]) => {
    const watched = log.current && before[node]?.current;
    return [node, watched ? { ...log, applied: Math.min(log.applied, before[node].commit) } : log];
  });
  return { ...logs, logs: Object.fromEntries(delayed) };
}

/** @type {(regions: string[]) => string} */
const switchPath = (regions) => `inspect/api/slow-motion?${new URLSearchParams(regions.map((region) => ['region', region]))}`;

/** @type {(regions: string[]) => Promise<string>} */
async function slowDown(regions) {
  const { delayMillis } = await send('POST', switchPath(regions));
  return `on, with a delay of ${delayMillis} ms between each Region’s nodes`;
}

/** @type {(regions: string[]) => Promise<string>} */
async function speedUp(regions) {
  await send('DELETE', switchPath(regions));
  return 'off';
}

/**
 * Renders the switch for the Regions that are drawn, unless none of them has several nodes to delay.
 * @param {Logs} logs
 * @param {RaftGroup[]} groups
 * @param {import('./ui.js').Context['run']} run
 */
export function slowMotionSwitch(logs, groups, run) {
  const regions = groups.filter((g) => g.nodes.length > 1).map((g) => g.region);
  if (!regions.length) return null;
  const slow = logs.faults.filter(isSlowMotion).map((fault) => fault.a);
  const on = requested ?? regions.every((region) => slow.includes(region));
  const partly = requested === undefined && !on && regions.some((region) => slow.includes(region));
  const differs = requested === undefined && slow.length > 0 && (!on || slow.length > regions.length);
  const onChange = async () => {
    if (requested !== undefined) return;
    requested = !on;
    await run('Slow motion', () => (on ? speedUp(regions) : slowDown(regions)));
    requested = undefined;
  };
  return el('label', { class: 'slow' }, el('input', { type: 'checkbox', checked: on, indeterminate: partly, onChange }),
    differs ? ` Slow motion (on in ${slow.join(', ')})` : ' Slow motion');
}
