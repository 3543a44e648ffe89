// Everything that is injected into the cluster: as a list with buttons, as marks on the map, and as a headline.
import { ask, perform } from './acts.js';
import { elements, withCode } from './output.js';
import { inspecting, onSite, routeName } from './route.js';
import { draw, state } from './state.js';

const { a, button, code, details, div, h2, i: swatch, li, p, section, span, summary, ul } = elements;

/**
 * @typedef {import('./output.js').VNode} VNode
 * @typedef {object} Fault An entry of the control API's GET /faults.
 * @property {string} id
 * @property {string} kind
 * @property {string} text
 * @property {string} [a]
 * @property {string} [b]
 * @property {boolean} [oneWay]
 * @property {string} [owner] What injected the fault, unless the user did.
 * @property {string[]} [regions] Absent if all Regions are affected.
 * @property {{effect: string} & Record<string, unknown>} [rule]
 * @property {string} [profile] The name of a lag profile.
 * @property {string[]} [delays] Its longest delays.
 * @property {boolean} [atStart] Whether the server started with it.
 * @property {string} command The command that removes the fault.
 * @property {{do: string, at: string[]}} [undo] On the static site, the action that removes the fault.
 * @typedef {{says: string, why: string, kind?: string}} Headline
 */

const pollMillis = 700;

/** @type {Headline} Shown until the list has loaded. */
const checking = { says: 'Checking for injected faults.', why: '' };

/** @type {Fault[] | undefined} The server's list; undefined until it has loaded. */
let listed;
let listError = '';
let removalError = '';
let generation = 0; // identifies the latest query, so that an older response is discarded
/** @type {Set<string>} The IDs of the faults that are being removed. */
const removing = new Set();

/** @type {(name: string) => string} */
const regionOf = (name) => name.split('/')[0];

/** @returns {Fault[]} The static site's faults. It has only network faults and stopped nodes. */
function simulatedFaults() {
  /** @type {{faults: Array<{kind: string, a: string, b: string}>, regions: Array<{nodes: Array<{name: string, state: string}>}>}} */
  const status = state.status ?? { faults: [], regions: [] };
  /** @type {(kind: string, text: string, verb: string, at: string[]) => Fault} */
  const fault = (kind, text, verb, at) => ({
    id: text, kind, text, a: at[0], b: at[1], regions: [...new Set(at.map(regionOf))],
    command: `meridian ${verb} ${at.join(' ')}`, undo: { do: verb, at },
  });
  const down = status.regions.flatMap((r) => r.nodes).filter((n) => n.state !== 'running');
  return [
    ...status.faults.map((f) => fault(f.kind, `${f.kind} ${f.a} ${f.b}`, 'heal', [f.a, f.b])),
    ...down.map((n) => fault(n.state, `${n.name} is ${n.state}`, n.state === 'paused' ? 'resume' : 'start', [n.name])),
  ];
}

/** @returns {Fault | undefined} The active lag profile, if it has delays. */
export const activeLag = () => listed?.find((f) => f.kind === 'lag');

/** @type {(fault: Fault) => boolean} The lag profile that the cluster started with is not a fault. */
export const isSetting = ({ kind, atStart }) => kind === 'lag' && Boolean(atStart);

const faults = () => (onSite() ? simulatedFaults() : listed?.filter((f) => !isSetting(f)) ?? []);

/** @type {(fault: Fault) => boolean} Whether it is a rule that has reached its count, and so injects nothing more. */
const usedUp = ({ kind, rule }) => kind === 'request' && Boolean(rule?.count) && Number(rule?.hits) >= Number(rule?.count);

const activeFaults = () => faults().filter((f) => !usedUp(f));

/** @type {(fault: Fault) => boolean} Whether a running lesson has injected it. */
function inLesson({ owner }) {
  if (!('playing' in state.lesson && state.lesson.playing)) return false;
  return onSite() || owner === 'scenario';
}

/** @returns {string[]} Describes the active faults that no lesson has injected. */
export const usersFaults = () => (onSite() ? [] : activeFaults().filter((f) => !f.owner).map((f) => f.text));

/** The lag profile that the list of lessons was last loaded for. */
let lessonsLag = '';

/** Reloads the list of lessons if the lag profile has changed, because a profile keeps some of them from running. */
async function refreshLessons() {
  const lag = activeLag()?.text ?? 'none';
  if (lag === lessonsLag || !state.stories.length) return;
  const stories = await ask('lessons').catch(() => null);
  if (!stories) return; // the next poll tries again
  lessonsLag = lag;
  draw({ stories });
}

async function refresh() {
  const id = ++generation;
  const result = await ask('inspect/api/faults').catch((error) => ({ error: error.message }));
  if (id !== generation) return;
  const before = JSON.stringify([listed, listError]);
  listed = result.faults ?? listed;
  refreshLessons();
  listError = result.error ?? '';
  if (JSON.stringify([listed, listError]) !== before) draw();
}

/**
 * Reports whether the view shows the cluster's status. The Raft view does not, because that costs the cluster more than
 * its picture does. After a failure, the status gives the cause.
 * @returns {boolean}
 */
export const showsStatus = () => routeName() !== 'nodes' || Boolean(listError || state.lost);

/**
 * Returns the parts of the live stream that the view needs, or none for all. Only the map needs the keys and the history,
 * whose cost grows with the Regions.
 * @returns {string[]}
 */
export function neededParts() {
  if (onSite() || (!inspecting() && location.hash !== '#editor')) return [];
  return showsStatus() ? ['status', 'lesson'] : ['lesson'];
}

/** Keeps the list current while the page is visible and connected. */
export async function followFaults() {
  while (!onSite()) {
    if (!document.hidden && !state.lost) await refresh();
    await new Promise((resolve) => { setTimeout(resolve, pollMillis); });
  }
}

/** @param {Fault} fault */
async function remove(fault) {
  if (fault.undo) {
    await perform(fault.undo);
    return;
  }
  removing.add(fault.id);
  removalError = '';
  draw();
  try {
    await ask(`inspect/api/faults/${encodeURIComponent(fault.id)}`, undefined, 'DELETE');
  } catch (error) {
    removalError = `Could not remove “${fault.text}”: ${error instanceof Error ? error.message : error}`;
  }
  await refresh();
  removing.delete(fault.id);
  draw();
}

/**
 * Renders the button that removes a fault or the lag profile.
 * @param {Fault} fault
 * @param {string} verb
 * @returns {VNode}
 */
export const removeButton = (fault, verb) => button({
  type: 'button', class: 'strong', disabled: removing.has(fault.id), 'aria-label': `${verb}: ${fault.text}`, onClick: () => remove(fault),
}, verb);

/**
 * Returns the name of a lag profile, and the list of its delays.
 * @param {Fault} lag
 * @returns {{name: string, delays: VNode}}
 */
export function describeLag({ profile = '', delays = [] }) {
  return { name: profile, delays: ul({ class: 'delays' }, delays.map((delay) => li(`up to ${delay}`))) };
}

/** @type {(fault: Fault) => VNode} Folds the delays of a lag profile, which would take six lines. */
function faultText(fault) {
  if (fault.kind !== 'lag') return span(fault.text, usedUp(fault) ? ', used up' : null);
  const { name, delays } = describeLag(fault);
  return details(summary(`lag profile ${name}`), delays);
}

/** @type {Record<string, string>} The button's label, for the kinds that have their own verb. */
const verbs = { stopped: 'Start', paused: 'Resume', 'sync-paused': 'Resume' };

/** @type {(fault: Fault) => boolean} Whether it is a stopped node or Region that cannot start, because its files are lost. */
function lostFiles({ kind, a: place = '' }) {
  /** @type {{diagnosis?: Array<{next?: string}>}} */
  const { diagnosis = [] } = state.status ?? {};
  return kind === 'stopped' && diagnosis.some(({ next = '' }) => {
    const [verb, target] = next.split(' ');
    return (verb === 'replace' && target === place) || (verb === 'recover-region' && target === regionOf(place));
  });
}

/**
 * Renders a fault with the button that removes it.
 * @param {Fault} fault
 * @returns {VNode}
 */
function faultItem(fault) {
  const verb = verbs[fault.kind] ?? 'Remove';
  if (lostFiles(fault)) return li({ key: fault.id }, swatch({ class: 'hatch' }), span(`${fault.text} and needs recovery`));
  return li({ key: fault.id, 'data-kind': fault.kind },
    swatch({ class: 'hatch' }),
    div(faultText(fault), inLesson(fault) ? null : code(fault.command)),
    inLesson(fault) ? span({ class: 'soft' }, 'kept for the lesson') : removeButton(fault, verb));
}

/** @returns {VNode | null} The list of faults, unless it is empty. */
export function faultList() {
  if (!faults().length && !removalError) return null;
  return section({ id: 'injected-faults', 'aria-label': 'Injected faults' },
    h2(`Injected faults (${activeFaults().length})`),
    ul([...activeFaults(), ...faults().filter(usedUp)].map(faultItem)),
    removalError ? p({ class: 'fail', role: 'alert' }, withCode(removalError)) : null);
}

/**
 * Renders the state of the cluster above a view that has no map.
 * @param {Headline | null} headline
 * @returns {VNode | null}
 */
export function banner(headline) {
  const list = faultList();
  if (headline === checking || (!headline && !list)) return null;
  return div({ id: 'banner' },
    headline ? p({ role: 'status' }, a({ href: '#/overview', class: headline.kind }, headline.says)) : null,
    list);
}

/** @type {Record<string, string>} */
const markLabels = { 'sync-paused': 'replication paused', lag: 'lag profile', throttle: 'quotas', consistency: 'stale reads' };

/** @type {(fault: Fault) => string} */
function markLabel({ kind, rule, a: first = '', b: second = '', oneWay }) {
  if (kind === 'request') return `${rule?.effect} rule`;
  const [from, to] = [first, second].map((end) => end.split('/')[1]);
  if (from && to) return oneWay ? `${kind} from node ${from} to node ${to}` : `${kind} between node ${from} and node ${to}`;
  return markLabels[kind] ?? (from || to ? `node ${from ?? to} ${kind}` : kind);
}

/**
 * Renders the faults of one Region on the map. Faults between Regions are drawn on their link instead.
 * @param {string} region
 * @param {Fault[]} [shown] The faults of the moment that the map shows; by default the current ones.
 * @returns {VNode[]}
 */
export function faultMarks(region, shown = activeFaults()) {
  const onLink = (/** @type {Fault} */ f) => f.b && regionOf(f.a ?? '') !== regionOf(f.b);
  const here = shown.filter((f) => !onLink(f) && (f.regions?.includes(region) ?? true));
  return [...new Set(here.map(markLabel))].map((label) => p({ key: label, class: 'mark' }, swatch({ class: 'hatch' }), label));
}

/** @returns {Headline | null} The headline for an outage rule that fails every request to its Regions. */
export function outageHeadline() {
  const limits = ['operation', 'account', 'caller', 'key', 'skip', 'count', 'probability'];
  const total = faults().filter(({ kind, rule }) => kind === 'request' && rule?.effect === 'outage' && !limits.some((name) => rule[name]));
  if (!total.length) return null;
  const regions = total.every((f) => f.regions) ? [...new Set(total.flatMap((f) => f.regions))].join(' and ') : 'every Region';
  return { says: `Requests to ${regions} are failing.`, why: 'An outage rule is active. It does not affect replication.', kind: 'fail' };
}

/** @type {(fault: Fault) => string} */
function ruleSentence({ rule, regions }) {
  return `A fault rule (${rule?.effect}) applies to requests in ${regions?.join(' and ') ?? 'every Region'}.`;
}

/** @type {Record<string, (fault: Fault) => string>} */
const sentences = {
  request: ruleSentence,
  'sync-paused': (f) => `Replication is paused in ${f.a}.`,
  lag: () => 'A lag profile is active.',
  throttle: () => 'Request quotas are enforced.',
  consistency: () => 'Reads may return stale state.',
};

/** @returns {Headline | null} The headline for a cluster whose status looks healthy, or null if nothing is injected. */
export function faultHeadline() {
  if (listError) return { says: 'The list of injected faults is unavailable.', why: listError, kind: 'fail' };
  if (!onSite() && !listed) return checking;
  const all = activeFaults();
  if (!faults().length) return null;
  if (!all.length) {
    const which = faults().length > 1 ? `${faults().length} fault rules have reached their` : `A fault rule (${faults()[0].rule?.effect}) has reached its`;
    return { says: `${which} count.`, why: 'No further request is affected.' };
  }
  const says = all.length > 1 ? `${all.length} faults are injected.` : sentences[all[0].kind]?.(all[0]) ?? 'A fault is injected.';
  return { says, why: 'Each fault stays in effect until it expires or you remove it.' };
}
