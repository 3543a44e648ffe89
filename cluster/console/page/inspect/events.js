// The event log view, and the view of one log record.
import { get } from './api.js';
import { clock, el, fields, filters, input, json, keyLink, link, note, pager, recordLink, select, table } from './ui.js';

/** @typedef {import('./api.js').LogEvent} LogEvent */

/** @type {(m: { from: string, to: string, key?: string, name: string }) => unknown} */
const messageLink = ({ from, to, key, name }) => link(name, 'messages', { from, to, key, name });

/** @param {LogEvent} e */
function cause(e) {
  if (e.from) {
    const { region, seq, message } = e.from;
    return [messageLink({ from: region, to: e.region, key: e.key, name: message }), ' from ', seq ? recordLink(e.from) : region];
  }
  if (e.requestId) return link(`request ${e.requestId.slice(0, 8)}`, 'request', { id: e.requestId });
  if (!e.follows) return null;
  return e.follows.seq === e.seq ? el('span', { class: 'soft' }, 'follows within this record') : ['follows ', recordLink(e.follows)];
}

/** @param {LogEvent} e */
const effects = (e) => e.sends?.map((m) => el('div', { class: 'effect' },
  messageLink(m), ' to ', m.received ? recordLink(m.received) : [m.to, ': ', el('span', { class: m.state === 'pending' ? 'wait' : 'soft' }, m.state)]));

/** @param {LogEvent} e */
const raftEntry = (e) => (e.index ? `term ${e.term}, index ${e.index}` : null);

/** @param {LogEvent} e */
const stateLink = (e) => (e.key ? link('state', 'key', { key: e.key, region: e.region, seq: e.seq }) : null);

/** @param {LogEvent[]} rows */
export const eventTable = (rows) => table('events', rows, (e) => `${e.region}/${e.seq}/${e.i}`, {
  'Time (UTC)': (e) => clock(e.time),
  Record: recordLink,
  'Raft commit': raftEntry,
  Event: (e) => el('b', null, e.text),
  Key: (e) => (e.key ? [keyLink(e.key), ' · ', stateLink(e)] : null),
  Cause: cause,
  Sends: effects,
});

/** @type {import('./ui.js').View<import('./api.js').Page<LogEvent>>} */
export const events = {
  tab: 'events',
  title: ({ cause: id }) => (id ? `Effects of ${id}` : 'Event log'),
  load: (params) => get('events', params),
  controls: ({ params, regions }) => [
    note('Every change is an event in a record that the Region commits through Raft. ', params.cause ? 'Oldest first.' : 'Newest first.'),
    filters('events', input('Key ID or ARN', 'key', params.key), select('Region', 'region', ['', ...regions], params.region),
      input('Caused by (request ID or REGION/SEQ)', 'cause', params.cause)),
  ],
  render: (list, { params }) => [eventTable(list.rows), pager(list, 'events', params)],
};

/** @type {import('./ui.js').View<{ events: LogEvent[], head: number }>} */
export const record = {
  tab: 'events',
  title: ({ region, seq }) => `Record ${seq} of ${region}`,
  load: (params) => get('record', params),
  render({ events: list, head }, { params: { region, seq } }) {
    const n = Number(seq);
    return [
      list.length ? fields([['Region time', list[0].time], ['Raft commit', list[0].index && link(raftEntry(list[0]), 'nodes', { region })]]) : note('This record has no events.'),
      el('div', { class: 'toolbar' },
        n > 1 ? link('Previous record', 'record', { region, seq: n - 1 }) : null,
        n < head ? link('Next record', 'record', { region, seq: n + 1 }) : null,
        link('All effects of this record', 'events', { cause: `${region}/${seq}` })),
      el('div', { class: 'cards' }, list.map((e) => el('section', { class: 'card', key: e.i },
        el('h2', null, e.text),
        fields([
          ['Key', keyLink(e.key)], ['Cause', cause(e)], ['Sends', effects(e)],
          ['Result', e.key && link('Stored state after this record', 'key', { key: e.key, region, seq })],
        ]),
        el('details', null, el('summary', null, 'Event data'), json(e.data))))),
    ];
  },
};
