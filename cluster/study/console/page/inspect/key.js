// The view of one key: its stored state in each Region, its history, and a form for requests.
import { withCode } from '../output.js';
import { state as cluster } from '../state.js';
import { get } from './api.js';
import { ownChoice } from './events.js';
import { operationForm } from './operations.js';
import { clock, commitName, el, form, href, input, json, link, note, ofURL, select, shortKey, stateLink } from './ui.js';

/** @typedef {import('./ui.js').Params} Params */
/** @typedef {import('./keys.js').KeyCell} KeyCell */
/** @typedef {import('./api.js').LogEvent} LogEvent */
/** @typedef {import('./api.js').Page<LogEvent>} Events */
/**
 * @typedef {object} KeyState see adminapi.KeyState; shared and own are absent unless known
 * @property {string} region
 * @property {number} seq
 * @property {string} keyId
 * @property {boolean} known
 * @property {{ primary: string, account: string, members: Array<{ region: string, gone?: boolean }> }} shared
 * @property {{ role: string, state: string, description?: string, policy?: string, aliases?: string[], grants: number,
 *   grantList?: object[] }} own
 */
/** @typedef {{ name: string, kind: string, values: string[], differ: boolean }} Row see view.Row */
/**
 * @typedef {object} StoredKey see storedKey in inspect.go
 * @property {KeyState[]} states of the Regions that responded
 * @property {Row[] | null} rows with a value for each state
 * @property {string[]} silent
 * @property {string[]} awaited
 * @property {string[]} behind
 * @property {string[]} violations
 * @property {string} text
 * @property {Record<string, number>} entries by Region, the Raft index at which its state was read; 0 if unknown
 */

/** The labels of the rows of `meridian describe` that the table shows, in its order. */
const labels = new Map(Object.entries({
  role: 'Role',
  'reported role': 'Role in DescribeKey',
  state: 'Key state',
  deletion: 'Deletion',
  halted: 'Halted',
  aliases: 'Aliases',
  description: 'Description',
  tags: 'Tags',
  policy: 'Key policy',
  grants: 'Grants',
  imported: 'Imported material',
  created: 'Created',
  primary: 'Primary Region',
  'handing over to': 'Handoff target',
  version: 'Version',
  materials: 'Key material',
  rotation: 'Rotation',
  spec: 'Key spec',
  usage: 'Key usage',
  origin: 'Origin',
}));

/** The number of sentences that the history shows at first. */
const fewEvents = 8;

/** @type {(params: Params) => string} */
const keyID = (params) => (params.key ?? '').replace(/^.*:key\//, '');

/** @type {(text: string) => string} */
const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * Returns what the overview last knew of the key in each Region that is not responding.
 * @param {StoredKey} stored
 * @param {Params} params
 * @returns {Map<string, KeyCell>}
 */
function lastKnown({ silent }, params) {
  const { regions, rows } = /** @type {{ regions: string[], rows: import('./keys.js').KeyRow[] }} */ (cluster.keys);
  const row = rows.find((r) => r.key === keyID(params) && (!params.account || r.account === params.account));
  const cells = new Map();
  for (const region of params.entry ? [] : silent) {
    const cell = row?.members[regions.indexOf(region)];
    if (cell && !cell.promised) cells.set(region, cell);
  }
  return cells;
}

/** @type {(params: Params, stored?: StoredKey) => string} */
function nameOf(params, stored) {
  const holders = stored ? [...stored.states.map((s) => s.own), ...lastKnown(stored, params).values()] : [];
  return holders.flatMap((own) => own?.aliases ?? [])[0] ?? `Key ${shortKey(keyID(params))}`;
}

/**
 * Says what a reader should know before the table: what is wrong, and what is still to come.
 * @param {StoredKey} stored
 */
function status({ states, silent, awaited, behind, violations }) {
  const creating = states.filter((s) => s.own?.state === 'Creating').map((s) => s.region);
  const failures = [
    ...violations.map((text) => `Invariant violated: ${text}.`),
    ...silent.map((region) => `No node is responding in ${region}.`),
  ];
  const waits = [
    ...awaited.map((region) => `A replica is on its way to ${region}, where the key does not exist yet.`),
    ...creating.map((region) => `The replica has reached ${region}, and is not usable yet.`),
    ...behind.map((text) => text),
  ];
  return el('div', { id: 'key-status' },
    failures.map((text) => el('p', { class: 'fail' }, text)),
    waits.map((text) => el('p', { class: 'wait' }, text)));
}

/**
 * @typedef {object} Column a Region in the table
 * @property {string} region
 * @property {unknown} caption
 * @property {(row: Row) => string} value
 * @property {boolean} [current] the Region reported these values
 */

/**
 * Returns a column for each Region that has the key, awaits it, or may have it.
 * @param {StoredKey} stored
 * @param {import('./ui.js').Context} context
 * @returns {Column[]}
 */
function columnsOf(stored, { regions, params }) {
  const remembered = lastKnown(stored, params);
  const single = stored.states.some((s) => s.known) && !keyID(params).startsWith('mrk-');
  return regions.flatMap(/** @returns {Column[]} */ (region) => {
    const i = stored.states.findIndex((s) => s.region === region && s.known);
    if (i >= 0) {
      const { seq } = stored.states[i];
      const caption = link(`as of ${commitName({ seq, index: stored.entries[region] })}`, 'record', { region, seq });
      return [{ region, caption, value: (row) => row.values[i], current: true }];
    }
    if (stored.awaited.includes(region)) {
      return [{ region, caption: el('span', { class: 'wait' }, 'replica on its way'), value: () => '' }];
    }
    if (!stored.silent.includes(region) || single) return [];
    const cell = remembered.get(region);
    /** @type {Record<string, string | undefined>} */
    const values = { role: cell?.role, state: cell?.state, aliases: cell?.aliases?.join('\n') };
    const caption = el('span', { class: 'fail' }, cell ? 'last known' : 'not responding');
    return [{ region, caption, value: (row) => values[row.name] ?? 'unknown' }];
  });
}

/** @type {(row: Row, columns: Column[]) => unknown} */
function propertyRow(row, columns) {
  const values = columns.map((column) => column.value(row));
  // A narrow screen shows a shared value once.
  const same = row.kind.startsWith('shared') && !row.differ;
  const shown = columns.findIndex((column) => column.current);
  const sign = el('span', { class: 'sign', role: 'img', 'aria-label': 'differs' }, '≠');
  return el('tr', { key: row.name, class: row.differ ? 'differs' : same && 'same' },
    el('th', { scope: 'row' }, row.differ ? sign : null, labels.get(row.name)),
    columns.map(({ region, current }, i) => el('td',
      { 'data-region': region, class: `${current ? '' : 'soft'} ${same && i !== shown ? 'repeated' : ''}` },
      // A long value scrolls, so it needs the keyboard focus.
      el('div', values[i].length > 40 ? { tabIndex: 0 } : null, values[i] || '–'))));
}

/** @type {(stored: StoredKey, columns: Column[]) => unknown} */
function propertyTable(stored, columns) {
  const all = [...stored.rows ?? []];
  for (const name of ['role', 'state', 'aliases']) { // a Region that is down may be the only one that has them
    const row = { name, kind: 'independent, may differ', values: [], differ: false };
    const remembered = columns.some((c) => !c.current && !['', 'unknown'].includes(c.value(row)));
    if (remembered && !all.some((r) => r.name === name)) all.push({ ...row, values: stored.states.map(() => '') });
  }
  const rows = [...labels.keys()].flatMap((name) => all.filter((row) => row.name === name));
  const kinds = [...new Set(rows.map((row) => row.kind))];
  return el('div', { class: 'sideways', role: 'group', 'aria-label': 'Properties in each Region', tabIndex: 0 },
    el('table', { id: 'properties', style: { '--regions': columns.length } },
      el('thead', null, el('tr', null, el('td'), columns.map(({ region, caption }) => (
        el('th', { scope: 'col', 'data-region': region }, region, el('div', null, el('small', null, caption)))
      )))),
      kinds.map((kind) => el('tbody', { key: kind },
        columns.length > 1 ? el('tr', null, el('th', { scope: 'rowgroup', colSpan: columns.length + 1 }, capitalize(kind))) : null,
        rows.filter((row) => row.kind === kind).map((row) => propertyRow(row, columns))))));
}

/** @param {string} text a key policy, which is shown unchanged if it is not JSON */
function policy(text) {
  try {
    return json(JSON.parse(text));
  } catch {
    return el('pre', null, text);
  }
}

/**
 * Renders each distinct key policy, and each Region's grants, behind a summary.
 * @param {KeyState[]} holders
 */
function documents(holders) {
  const policies = [...new Set(holders.flatMap((s) => s.own.policy || []))].map((text) => {
    const regions = holders.filter((s) => s.own.policy === text).map((s) => s.region);
    return el('details', { key: `policy ${regions[0]}`, 'data-region': regions.join(' ') },
      el('summary', null, `Key policy in ${regions.join(', ')}`), policy(text));
  });
  const grants = holders.filter((s) => s.own.grantList?.length).map(({ region, own: { grantList = [], grants: total } }) => {
    const count = grantList.length < total ? `the first ${grantList.length} of ${total}` : total;
    return el('details', { key: `grants ${region}`, 'data-region': region },
      el('summary', null, `Grants in ${region} (${count})`), json(grantList));
  });
  return [policies, grants];
}

/** @type {(params: Params, regions: string[]) => unknown} */
const asOfForm = ({ key: id, account, region, entry }, regions) => ofURL(form('as-of', 'Show',
  (values) => { location.hash = href('key', { key: id, account, ...values }); },
  select('Region', 'region', regions, region),
  input('As of entry', 'entry', entry, { size: 10, placeholder: 'latest' })));

/** @type {(entry: string) => string} Names the commit that the parameter "entry" selects. */
const entryName = (entry) => entry.replace(/^#/, 'record ').replace(/^(?=\d)/, 'entry ');

/** @type {(events: LogEvent[], params: Params) => unknown} */
const sentences = (events, { key: id, account }) => el('ol', null, events.map((e) => {
  const text = `${e.region}: ${e.command?.heading}`;
  return el('li', { key: `${e.region}/${e.seq}/${e.i}` },
    stateLink(clock(e.time), id, e, account),
    el('span', null, text, ownChoice(e)));
}));

/** @type {(history: Events, params: Params) => unknown} */
function historySection({ rows, total, gaps }, params) {
  const id = keyID(params);
  const older = rows.slice(fewEvents);
  return el('section', { id: 'key-history' },
    el('h2', null, 'History'),
    note(rows.length ? 'Select a time (UTC) to see the state at that moment.' : 'No events.'),
    sentences(rows.slice(0, fewEvents), params),
    older.length ? el('details', null, el('summary', null, 'Older changes'), sentences(older, params),
      total > rows.length ? note(`The event log has ${total - rows.length} more.`) : null) : null,
    gaps?.map((gap) => note(withCode(gap))),
    el('div', { class: 'toolbar' },
      link('All events, with the internal ones', 'events', { key: id, show: 'all' }),
      link('Requests', 'requests', { key: id }),
      link('Replication messages', 'messages', { key: id })));
}

/** @type {import('./ui.js').View<{ stored: StoredKey, history: Events }>} */
export const key = {
  tab: 'keys',
  title: (params, data) => nameOf(params, data?.stored) + (params.entry ? ` as of ${entryName(params.entry)} of ${params.region}` : ''),
  async load(params, previous) {
    const [stored, history] = await Promise.all([
      params.entry && previous ? previous.stored : get('key', params), // a past state costs a replay of the log, so load it once
      get('events', { key: keyID(params), brief: '1' }),
    ]);
    return { stored, history };
  },
  controls: ({ params, regions }) => [
    el('p', null, el('code', null, params.key)),
    params.entry ? [
      asOfForm(params, regions),
      note(`Other Regions are shown at the time of ${entryName(params.entry)} of ${params.region}. `,
        link('Show the current state', 'key', { key: params.key, account: params.account })),
    ] : null,
  ],
  render({ stored, history }, context) {
    const { params, regions } = context;
    const holders = stored.states.filter((s) => s.known);
    const absent = stored.states.filter((s) => !s.known && !stored.awaited.includes(s.region)).map((s) => s.region);
    const columns = columnsOf(stored, context);
    return [
      status(stored),
      columns.length ? propertyTable(stored, columns) : null,
      absent.length ? el('p', { class: 'soft', 'data-region': absent.join(' ') }, `The key does not exist in ${absent.join(', ')}.`) : null,
      documents(holders),
      holders.length ? el('details', null, el('summary', null, 'All properties, with the state of replication'),
        el('pre', { tabIndex: 0, class: 'columns' }, stored.text),
        el('details', null, el('summary', null, 'As JSON'), json(holders))) : null,
      params.entry ? null : el('details', null, el('summary', null, 'State as of an earlier entry'), asOfForm(params, regions)),
      el('div', { class: 'halves' },
        historySection(history, params),
        holders.length && !params.entry ? el('section', null, el('h2', null, 'Send a request'), operationForm(holders, context)) : null),
    ];
  },
};
