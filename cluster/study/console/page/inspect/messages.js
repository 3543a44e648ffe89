// The replication view: the links between Regions and the messages on them.
import { get } from './api.js';
import { clock, el, filters, input, keyLink, note, pager, recordLink, select, table } from './ui.js';

/** @typedef {import('./api.js').Message} Message */
/** @typedef {{ from: string, to: string, linkUp: boolean, paused?: boolean, pendingKeys: number, oldestMillis: number }} Link */
/** @typedef {{ kind: string, a: string, b: string, oneWay?: boolean, p?: number, latencyNanos?: number }} Fault */

/** @param {Message} m */
const state = (m) => [
  el('span', { class: m.attempt ? 'fail' : m.state === 'pending' ? 'wait' : '' }, m.state),
  m.sent && m.received ? ` after ${Math.max(0, Date.parse(m.received.time) - Date.parse(m.sent.time)).toLocaleString('en')} ms` : null,
  m.failures ? `, ${m.failures} ${m.failures === 1 ? 'attempt' : 'attempts'} dropped` : null,
  m.reason ? el('small', null, m.reason) : null,
];

/** @param {Fault} f */
const describeFault = (f) => [
  f.kind, f.a, f.oneWay ? '→' : '↔', f.b, f.p && `${Math.round(f.p * 100)}%`, f.latencyNanos && `${f.latencyNanos / 1e6} ms`,
].filter(Boolean).join(' ');

/** @type {import('./ui.js').View<import('./api.js').Page<Message> & { links: Link[], faults: Fault[] }>} */
export const messages = {
  tab: 'messages',
  newestFirst: true,
  title: ({ name, from, to }) => (name ? `Message ${name} from ${from} to ${to}` : 'Replication messages'),
  load: (params) => get('messages', params),
  controls: ({ params, regions }) => [
    note('A primary sends key records to its replicas over NATS, and replicas send their status back. ',
      'Each attempt that is lost in transit is listed as dropped. Its message stays pending until a retry arrives or a newer message supersedes it.'),
    filters('messages', input('Key ID, ARN or alias', 'key', params.key), select('Region', 'region', ['', ...regions], params.region),
      select('State', 'state', ['', 'pending', 'delivered', 'dropped', 'superseded'], params.state)),
  ],
  render: (list, { params }) => [
    list.faults.length ? el('p', { class: 'fail' }, `Injected network faults: ${list.faults.map(describeFault).join('; ')}`) : null,
    table('messages', list.rows, (m) => [m.from, m.to, m.key, m.name, m.sent?.seq, m.attempt].join(' '), {
      'Sent (UTC)': (m) => m.time && clock(m.time),
      Message: (m) => (m.attempt ? `${m.name}, attempt ${m.attempt}` : el('b', null, m.name)),
      Key: (m) => keyLink(m.key),
      'NATS subject': (m) => (m.subject ? el('code', null, m.subject) : el('span', { class: 'soft' }, 'not observed')),
      From: (m) => (m.sent ? recordLink(m.sent) : m.from),
      To: (m) => (m.received ? recordLink(m.received) : m.to),
      State: state,
    }),
    pager(list, 'messages', params),
    el('h2', null, 'Links'),
    table('links', list.links.filter((l) => !params.name || (l.from === params.from && l.to === params.to)), (l) => `${l.from} ${l.to}`, {
      Link: (l) => `${l.from} → ${l.to}`,
      State: (l) => (l.paused ? 'paused' : el('span', { class: l.linkUp ? '' : 'fail' }, l.linkUp ? 'up' : 'down')),
      'Pending keys': (l) => (l.pendingKeys ? el('span', { class: 'wait' }, `${l.pendingKeys}, the oldest for ${(l.oldestMillis / 1000).toFixed(1)} s`) : 0),
    }),
  ],
};
