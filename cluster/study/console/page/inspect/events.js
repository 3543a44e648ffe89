// The event log view, and the view of one log record.
import { get } from './api.js';
import {
  clock, commitName, el, entryParam, fields, filters, input, json, keyLink, link, note, pager, recordLink, select, stateLink, table,
} from './ui.js';

/** @typedef {import('./api.js').LogEvent} LogEvent */

/** @type {(m: { from: string, to: string, key?: string, name: string }) => unknown} */
const messageLink = ({ from, to, key, name }) => link(name, 'messages', { from, to, key, name });

/** @param {LogEvent} e */
function skewNote({ from, time }) {
  const early = from?.time && Date.parse(time) < Date.parse(from.time);
  return early ? el('small', null, " The cause has a later time, because the Regions' clocks differ.") : null;
}

/** @type {(e: LogEvent) => unknown} The commit that sent the message which caused e, or else its Region. */
const sender = ({ from, fromIndex }) => (from?.seq ? recordLink({ ...from, index: fromIndex }) : from?.region);

/** @param {LogEvent} e */
function cause(e) {
  if (e.from) {
    const { region, message } = e.from;
    return [messageLink({ from: region, to: e.region, key: e.key, name: message }), ' from ', sender(e), skewNote(e)];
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

/** @type {(e: LogEvent, key?: string) => unknown} */
const keyLinks = (e, key) => (key ? [keyLink(key), ' · ', stateLink('state', key, e)] : null);

/** @param {LogEvent} e */
const heading = (e) => e.command?.heading ?? '';

/** @param {LogEvent} e */
export const ownChoice = (e) => (e.command?.ownChoice ? el('small', { class: 'choice' }, e.command.ownChoice) : null);

/**
 * Groups events by command. The commands keep their order, and the events of each are put in log order.
 * @param {LogEvent[]} list
 * @returns {LogEvent[][]}
 */
function commandsOf(list) {
  /** @type {Map<string, LogEvent[]>} */
  const commands = new Map();
  for (const e of list) {
    const id = `${e.region}/${e.seq}/${e.command?.i}`;
    commands.set(id, [...commands.get(id) ?? [], e]);
  }
  return [...commands.values()].map((command) => command.toSorted((a, b) => a.i - b.i));
}

/**
 * Renders a row for the heading of each command, and below it a row for each of its events.
 * @param {LogEvent[]} list
 */
export function eventTable(list) {
  const rows = commandsOf(list).flatMap((command) => [
    { ...command.find((e) => e.from) ?? command[0], isHeading: true },
    ...command.map((e) => ({ ...e, isHeading: false })),
  ]);
  return table('events', rows, (e) => `${e.region}/${e.seq}/${e.i}/${e.isHeading}`, {
    'Time (UTC)': (e) => (e.isHeading ? clock(e.time) : null),
    'Raft commit': (e) => (e.isHeading ? recordLink(e) : null),
    Event: (e) => (e.isHeading ? [el('b', null, heading(e)), ownChoice(e)] : el('span', { class: 'event' }, e.text)),
    Key(e) {
      if (e.isHeading) return keyLinks(e, e.command?.key);
      return e.command?.key ? null : keyLinks(e, e.key);
    },
    Cause: (e) => (e.isHeading ? cause(e) : null),
    Sends: (e) => (e.isHeading ? null : effects(e)),
  });
}

/** @param {LogEvent[]} list One event of each command. */
const briefTable = (list) => table('changes', list, (e) => `${e.region}/${e.seq}/${e.i}`, {
  'Time (UTC)': (e) => clock(e.time),
  'Raft commit': (e) => `${e.region} ${commitName(e)}`,
  Change: (e) => [link(el('b', null, heading(e)), 'record', { region: e.region, seq: e.seq }), ownChoice(e)],
  Cause: (e) => (e.from ? ['← ', sender(e), skewNote(e)] : cause(e)),
  Key: (e) => keyLinks(e, e.command?.key),
});

/** @type {import('./ui.js').View<import('./api.js').Page<LogEvent>>} */
export const events = {
  tab: 'events',
  newestFirst: true,
  title: ({ cause: id }) => (id ? `Effects of ${id}` : 'Event log'),
  load: (params) => get('events', params.show === 'all' ? params : { ...params, brief: '1' }),
  controls: ({ params, regions }) => [
    note('Every change is an event in a record that the Region commits through Raft. ', params.cause ? 'Oldest first.' : 'Newest first.'),
    filters('events', input('Key ID, ARN or alias', 'key', params.key), select('Region', 'region', ['', ...regions], params.region),
      input('Caused by (request ID or REGION/ENTRY)', 'cause', params.cause),
      el('input', { type: 'hidden', name: 'show', value: params.show ?? '' })),
    params.show === 'all'
      ? note(link('Show only requests and the changes that a client can observe', 'events', { ...params, page: '', show: '' }))
      : note('These are the requests, and the changes that a client can observe. ',
        link('Show all events', 'events', { ...params, page: '', show: 'all' })),
  ],
  render: (list, { params }) => [
    params.show === 'all' ? eventTable(list.rows) : briefTable(list.rows),
    pager(list, 'events', params),
  ],
};

/** @param {LogEvent} e */
const eventCard = (e) => el('section', { class: 'card', key: e.i },
  el('h3', null, e.text),
  fields([
    ['Key', keyLink(e.key)], ['Cause', cause(e)], ['Sends', effects(e)],
    ['Result', e.key && stateLink('Stored state after this record', e.key, e)],
  ]),
  el('details', null, el('summary', null, 'Event data'), json(e.data)));

/** @type {import('./ui.js').View<{ events: LogEvent[], head: number }>} */
export const record = {
  tab: 'events',
  title({ region, seq }, data) {
    if (!data) return `A commit of ${region}`;
    const index = data.events[0]?.index;
    return index ? `Entry ${index} of ${region}` : `Record ${seq} of ${region}`;
  },
  load: (params) => get('record', params),
  render({ events: list, head }, { params: { region, seq } }) {
    const n = Number(seq);
    return [
      list.length ? fields([
        ['Region time', list[0].time],
        ['Raft commit', list[0].index && link(raftEntry(list[0]), 'nodes', { region })],
        ['In the terminal', [el('code', null, 'meridian events'), ` counts only log records, and lists this one as #${seq}.`]],
      ]) : note('This record has no events.'),
      el('div', { class: 'toolbar' },
        n > 1 ? link('Previous record', 'record', { region, seq: n - 1 }) : null,
        n < head ? link('Next record', 'record', { region, seq: n + 1 }) : null,
        link('All effects of this record', 'events', { cause: `${region}/${entryParam(list[0] ?? { seq: n })}`, show: 'all' })),
      commandsOf(list).map((command) => [
        el('h2', null, heading(command[0])),
        el('div', { class: 'cards' }, command.map(eventCard)),
      ]),
    ];
  },
};
