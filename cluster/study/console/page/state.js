// What the page knows, and what it shows: a key or all of them, now or at a time of the past. What it shows stands in the address,
// #KEY@TIME, so that each moment has a link.
import { element } from './element.js';
import { isValidElement, render } from './preact.js';

export const state = {
  status: null, keys: { regions: [], silent: [], rows: [] }, beats: [], stories: [],
  lines: [], // the history
  source: '', // identifies the data that the history describes
  linesDropped: false, // the history lacks its oldest entries
  startedOver: false, // the source has changed while the page was open
  lesson: { name: '', parts: [], steps: [], names: {} },
  then: null, // status and keys at the time then.at of the past
  clicks: /** @type {Array<{ pending: boolean }>} */ ([]), // what was done here
  lost: null, // why the page is old: [sentence, because]
};

// The elements of the page, as functions: p({ class: 'soft' }, 'text'). What comes from the cluster becomes text, never markup.
export const tags = new Proxy({}, {
  get: (_, tag) => (props, ...children) => (props?.constructor === Object && !isValidElement(props) ? element(tag, props, ...children) : element(tag, null, props, ...children)),
});

let page;
let asked = 0;
export const show = (what) => { page = what; };

// draw notes changes, and draws the page with the next frame.
export function draw(changes) {
  Object.assign(state, changes);
  asked ||= requestAnimationFrame(() => { asked = 0; render(page?.(), document.getElementById('page')); });
}

const parts = () => decodeURIComponent(location.hash.slice(1).replace(/^\/.*/, '')).match(/^([\w-]{8,})?(?:@(.+))?$/) ?? [];
export const chosen = () => parts()[1] ?? ''; // id of the key whose page is open
export const at = () => Date.parse(parts()[2] ?? '') || 0; // the time that the page shows, in ms; 0: now
export const address = (key = '', time = at()) => `#${key}${time ? `@${new Date(time).toISOString()}` : ''}`;

// go shows another time. The way there is no history of its own: the browser's Back leads to the page before.
export function go(time, key = chosen()) {
  if (address(key, time) === (location.hash.replace(/^#\/(overview|lessons)$/, '') || '#')) return;
  history.replaceState(null, '', address(key, time));
  dispatchEvent(new HashChangeEvent('hashchange'));
}

// now is the Regions' time. Between two beats it goes on as on a clock, for at most maxAhead ms.
let heard = 0;
export function beat() { heard = performance.now(); }
export const now = (maxAhead = 1500) => Math.max(state.beats.at(-1)?.at ?? 0, state.lines.at(-1)?.t ?? 0) + Math.min(performance.now() - heard, maxAhead);

// view is what the page shows: the present, or a moment of the past. What is not known of that has no status, and hidden keys.
export function view() {
  if (!at()) return state;
  const unknown = { status: null, keys: state.then?.keys ?? state.keys, hidden: true };
  if (at() === state.unseenAt) return { ...unknown, why: 'The map at that step is unknown: the lesson did not stop there.' };
  return state.then?.at === at() ? { ...(state.then.keys ? {} : unknown), ...state.then } : unknown;
}

export const place = (region) => region;
export const places = (regions) => regions.map(place).join(' and ');

const rowOf = (id) => state.keys.rows.find((r) => r.key === id);
const aliases = (row) => [...new Set(row?.members.flatMap((m) => m?.aliases ?? []) ?? [])].map((a) => a.replace(/^alias\//, ''));

// nameOf is what people call a key: as its lesson does, by its aliases, or by the beginning of its id.
export const nameOf = (id) => state.lesson.names[id] ?? (aliases(rowOf(id)).join(', ') || `key ${id.replace('mrk-', '').slice(0, 4)}`);

// said puts the name of the key into a sentence of the history.
export const said = (line) => line.says.replace('{key}', nameOf(line.key ?? ''));

export const clock = (t) => new Date(t).toISOString().slice(11, 19);
export const date = (t) => new Date(t).toISOString().slice(0, 10);
export const count = (n, what) => `${n.toLocaleString('en')} ${what}${n === 1 ? '' : 's'}`;

// span says how long something takes, in the unit that people would use.
export function span(ms) {
  const s = Math.round(ms / 1000);
  const [min, h] = [Math.round(s / 60), Math.round(s / 3600)];
  if (Math.round(ms) < 1000) return `${Math.round(ms)} ms`;
  return s < 120 ? `${s} s` : min < 120 ? `${min} min` : h < 48 ? `${h} h` : `${Math.round(s / 86400)} days`;
}
