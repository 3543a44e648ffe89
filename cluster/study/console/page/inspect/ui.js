// Components shared by the inspector's views. All cluster data is rendered as text nodes.
import { element } from '../element.js';
import { withCode } from '../output.js';

/** @typedef {Record<string, string>} Params the query of the URL fragment */
/**
 * @typedef {object} Context
 * @property {Params} params
 * @property {string[]} regions
 * @property {(label: string, action: () => Promise<string | void>) => Promise<void>} run performs an action, reports its outcome and reloads the view
 */
/**
 * @template T
 * @typedef {object} View
 * @property {string} tab route of the navigation tab that the view belongs to
 * @property {(params: Params, data?: T) => string} title
 * @property {(params: Params, previous?: T) => Promise<T>} load called repeatedly while the view is open
 * @property {(data: T) => boolean} [urgent] whether to load again as soon as possible
 * @property {boolean} [newestFirst] whether new rows would push down the one under the pointer
 * @property {(context: Context) => unknown} [controls] shown even if load fails, so that a bad filter can be corrected
 * @property {(data: T, context: Context) => unknown} render
 */

export const el = element;

/**
 * Returns the URL of a view, without empty parameters.
 * @param {string} route
 * @param {Record<string, string | number | undefined>} [params]
 */
export function href(route, params = {}) {
  const query = new URLSearchParams(Object.entries(params).filter(([, v]) => v).map(([k, v]) => [k, String(v)])).toString();
  return `#/${route}${query ? `?${query}` : ''}`;
}

/** @type {(text: unknown, route: string, params?: Record<string, string | number | undefined>) => unknown} */
export const link = (text, route, params) => el('a', { href: href(route, params) }, text);

/**
 * Names a commit by its Raft index, as the Raft page does. Only if that is unknown, it gives the log record's number.
 * @type {(ref: { seq?: number, index?: number }) => string}
 */
export const commitName = ({ seq, index }) => (index ? `entry ${index}` : `record ${seq}`);

/** @type {(ref: { seq?: number, index?: number }) => string} The same number, as a form or a URL takes it. */
export const entryParam = ({ seq, index }) => (index ? String(index) : `#${seq}`);

/** @type {(text: unknown, key: string, at: { region: string, seq?: number, index?: number }, account?: string) => unknown} */
export const stateLink = (text, key, at, account) => link(text, 'key', { key, account, region: at.region, entry: entryParam(at) });

/** @type {(ref: { region: string, seq?: number, index?: number }) => unknown} */
export const recordLink = (ref) => link(`${ref.region} ${commitName(ref)}`, 'record', { region: ref.region, seq: ref.seq });

/** @type {(id: string) => string} */
export const shortKey = (id) => id.slice(0, id.startsWith('mrk-') ? 12 : 8);

/**
 * Links to a key's state. An alias or a malformed identifier links to a search instead.
 * @param {string} [key] as a client sent it
 */
export function keyLink(key) {
  if (!key) return null;
  const id = key.match(/(?:^|:key\/)(mrk-[0-9a-f]{32}|[0-9a-f-]{36})$/)?.[1];
  return link(el('code', null, id ? shortKey(id) : key), id ? 'key' : 'keys', { key });
}

/**
 * Returns the error code that the client got. CloudTrail spells AccessDeniedException of KMS differently.
 * @param {{ errorCode?: string, eventSource?: string }} [record] an audit record
 * @returns {string | undefined}
 */
export function errorOf(record) {
  const renamed = record?.errorCode === 'AccessDenied' && record.eventSource === 'kms.amazonaws.com';
  return renamed ? 'AccessDeniedException' : record?.errorCode;
}

/** @type {(time: string) => unknown} */
export const clock = (time) => el('time', { dateTime: time, title: time },
  el('span', { class: 'whole soft' }, time.slice(0, 10)), ' ', time.slice(11, 23).replace('Z', ''));

/** @type {(...text: unknown[]) => unknown} */
export const note = (...text) => el('p', { class: 'soft' }, ...text);

/** @type {(value: unknown) => unknown} */
export const json = (value) => el('pre', null, JSON.stringify(value, null, 2));

/** @type {(label: string, onClick: () => void, props?: object) => unknown} */
export const button = (label, onClick, props) => el('button', { type: 'button', onClick, ...props }, label);

/** @type {(silent: string[]) => unknown} */
export const silentRegions = (silent) => (silent.length ? el('p', { class: 'fail' }, `No node is responding in ${silent.join(', ')}.`) : null);

/**
 * Renders name-value pairs, without those that have no value.
 * @param {[string, unknown][]} pairs
 */
export const fields = (pairs) => el('dl', null, pairs.filter(([, v]) => v).map(([name, v]) => [el('dt', null, name), el('dd', null, v)]));

/**
 * @template T
 * @param {string} label
 * @param {T[]} rows
 * @param {(row: T) => string} id stable identity, so that the keyboard focus survives live updates
 * @param {Record<string, (row: T) => unknown>} columns
 */
export function table(label, rows, id, columns) {
  if (!rows.length) return note(`No ${label}.`);
  return el('table', { 'aria-label': label },
    el('thead', null, el('tr', null, Object.keys(columns).map((name) => el('th', { scope: 'col' }, name)))),
    el('tbody', null, rows.map((row) => el('tr', { key: id(row) },
      Object.entries(columns).map(([name, cell]) => el('td', { 'data-label': name }, el('div', null, cell(row))))))));
}

/**
 * Renders the position in a list, with links to the adjacent pages.
 * @param {import('./api.js').Page<unknown>} list
 * @param {string} route
 * @param {Params} params
 */
export function pager({ rows, offset, total, gaps }, route, params) {
  const page = Number(params.page ?? 1);
  return [
    el('div', { class: 'toolbar pager' },
      rows.length ? el('small', null, `${offset + 1}–${offset + rows.length} of ${total.toLocaleString('en')}`) : null,
      page > 1 ? link('Previous page', route, { ...params, page: page - 1 }) : null,
      offset + rows.length < total ? link('Next page', route, { ...params, page: page + 1 }) : null),
    gaps?.map((gap) => note(withCode(gap))),
  ];
}

/** @type {(label: string, name: string, value?: string, props?: object) => unknown} */
export const input = (label, name, value, props) => el('label', { key: name }, label,
  el('input', { name, defaultValue: value ?? '', autocomplete: 'off', spellcheck: false, ...props }));

/** @type {(label: string, name: string, options: string[], value?: string, props?: object) => unknown} */
export const select = (label, name, options, value, props) => el('label', null, label,
  el('select', { name, ...props }, options.map((o) => el('option', { value: o, selected: o === value }, o || 'any'))));

/**
 * @param {string} id
 * @param {string} submitLabel
 * @param {(values: Params) => void} submit
 * @param {unknown[]} controls
 */
export function form(id, submitLabel, submit, ...controls) {
  const onSubmit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    /** @type {Params} */
    const values = {};
    new FormData(/** @type {HTMLFormElement} */ (event.target)).forEach((value, name) => { values[name] = String(value).trim(); });
    submit(values);
  };
  return el('form', { id, onSubmit }, ...controls, el('button', { class: 'strong' }, submitLabel));
}

/** @type {(content: unknown) => unknown} Resets a form that shows the URL's parameters whenever the URL changes. */
export const ofURL = (content) => el('div', { key: location.hash }, content);

/** @type {(route: string, ...controls: unknown[]) => unknown} */
export const filters = (route, ...controls) => ofURL(
  form('filter', 'Filter', (values) => { location.hash = href(route, values); }, ...controls));
