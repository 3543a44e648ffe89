// The inspector's router and polling loop. A view's URL is #/ROUTE?PARAMS.
import { withCode } from '../output.js';
import { inspecting } from '../route.js';
import { draw } from '../state.js';
import { get } from './api.js';
import { events, record } from './events.js';
import { key } from './key.js';
import { keys } from './keys.js';
import { messages } from './messages.js';
import { nodes } from './nodes.js';
import { request, requests } from './requests.js';
import { button, el, link, note } from './ui.js';

/** @type {Map<string, import('./ui.js').View<any>>} */
const views = new Map(Object.entries({ nodes, events, record, messages, keys, key, requests, request }));
const minPollMillis = 700;
const urgentPollMillis = 80;

/** @type {import('./ui.js').View<object>} */
const unknownView = {
  tab: '',
  title: () => 'No such page',
  load: () => Promise.resolve({}),
  render: () => note('The console has no page at this address. Go to the ', link('overview', 'overview'), '.'),
};

/** Parses the URL into the state of a view that has not loaded yet. */
function route() {
  const [, name = '', query = ''] = location.hash.match(/^#\/(\w+)\??(.*)$/) ?? [];
  /** @type {import('./ui.js').Params} */
  const params = {};
  new URLSearchParams(query).forEach((value, param) => { params[param] = value; });
  return { url: location.hash, name, view: views.get(name) ?? unknownView, params, data: /** @type {any} */ (undefined), error: '' };
}

let current = route();
/** @type {string[]} */
let regions = [];
let live = true;
let notice = { text: '', failed: false };
let generation = 0; // identifies the latest load, so that a slower, older response is discarded
let timer = 0;
let held = false; // the list is not updated, because the pointer is on it
/** @type {unknown} It is held with the list, which it would otherwise push away. */
let shownBanner;
/** @type {Set<string>} The labels of the actions in progress. Pressing a button again meanwhile does nothing. */
const underWay = new Set();

/** A touch screen keeps the last tapped element hovered. */
const pointsAtList = () => matchMedia('(hover: hover)').matches && Boolean(document.querySelector('#view tbody:hover'));

/** @type {(error: unknown) => string} */
const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/** @type {(text: string, failed?: boolean) => void} */
function report(text, failed = false) {
  notice = { text, failed };
  draw();
}

/** @type {import('./ui.js').Context['run']} */
async function run(label, action) {
  if (underWay.has(label)) return;
  underWay.add(label);
  report(`${label}…`);
  try {
    report(`${label}: ${await action() ?? 'done'}`);
  } catch (error) {
    report(`${label}: ${messageOf(error)}`, true);
  }
  underWay.delete(label);
  await load();
}

/** @returns {string} The navigation tab of the current view. */
export const tab = () => current.view.tab;

/**
 * Renders the current view.
 * @param {unknown} banner The state of the cluster, if there is something to report.
 * @returns {object}
 */
export function page(banner) {
  const { url, name, view, params, data, error } = current;
  const context = { params, regions, run };
  const title = view.title(params, data);
  if (!view.newestFirst || !pointsAtList()) shownBanner = banner;
  document.title = `${title} · Meridian`;
  return el('div', { id: 'inspect', key: 'inspect' },
    el('main', { id: 'stage', tabIndex: -1 },
      shownBanner,
      el('div', { class: 'title' },
        el('h1', { tabIndex: -1 }, title),
        el('label', null, el('input', { type: 'checkbox', checked: live, onChange: () => { live = !live; load(); } }),
          held ? ' Live updates (held under the pointer)' : ' Live updates')),
      el('div', { key: name },
        regions.length ? view.controls?.(context) : null,
        error ? el('p', { class: 'fail', role: 'alert' }, withCode(error), data ? ' (The data below is out of date.)' : '') : null,
        data ? el('div', { id: 'view', key: url }, view.render(data, context)) : !error && note('Loading…')),
      el('div', { id: 'notice', role: 'status', class: notice.failed ? 'fail' : '' },
        notice.text ? [withCode(notice.text), button('Dismiss', () => report(''), { class: 'plain' })] : null)));
}

/** Loads the current view and schedules the next load, later if the cluster is slow to respond. */
async function load() {
  const id = ++generation;
  const start = performance.now();
  const { view, params } = current;
  let { data } = current;
  let error = '';
  clearTimeout(timer);
  if (!inspecting()) return;
  try {
    regions = await get('regions'); // `meridian serve` can start Regions on demand
    data = await view.load(params, data);
  } catch (e) {
    error = messageOf(e);
  }
  if (id !== generation) return;
  held = Boolean(view.newestFirst && current.data) && pointsAtList();
  current = { ...current, data: held ? current.data : data, error };
  draw();
  const elapsed = performance.now() - start;
  const urgent = !error && view.urgent?.(data);
  const wait = urgent ? Math.max(urgentPollMillis, elapsed / 2) : Math.max(minPollMillis, 2 * elapsed);
  if (live && !document.hidden) timer = window.setTimeout(load, wait);
}

/** Shows the view that the URL selects, or stops polling if it is not one of the inspector's. */
export function open() {
  current = route();
  report('');
  load();
  if (!inspecting()) return;
  scrollTo(0, 0);
  /** @type {HTMLElement | null} */ (document.querySelector('#inspect h1'))?.focus({ preventScroll: true });
}

document.addEventListener('visibilitychange', () => { if (live && !document.hidden) load(); });
