// Builds the sequence diagram of a request from the events that it caused.
import { stateName, usable } from '../diagram.js';
import { span } from '../state.js';
import { get } from './api.js';
import { errorOf } from './ui.js';

/**
 * @typedef {import('../diagram.js').KeyState} KeyState
 * @typedef {import('../diagram.js').Row} Row
 * @typedef {import('./api.js').LogEvent} LogEvent
 * @typedef {import('./api.js').Message} Message
 * @typedef {import('./requests.js').Call} Call
 * @typedef {import('../diagram.js').Sequence & { states?: Map<string, KeyState> }} CachedSequence
 * @typedef {{ time: string, text: string }} Mark The beginning or the end of a fault.
 * @typedef {LogEvent & { other?: boolean, marks?: Mark[] }} Step See sequenceStep in inspect_sequence.go.
 */

/** A message that takes at least this long is drawn as delayed. */
const delayedMillis = 1000;
/** A request that takes at least this long to reach its commit is drawn as waiting. */
const waitMillis = 250;
/** In a cluster with more Regions, only those that the request involves get a lane. */
const maxIdleLanes = 4;

/** @type {(millis: number) => string} */
const duration = (millis) => (millis >= 1000 && millis < 10000 ? `${(millis / 1000).toFixed(1)} s` : span(Math.max(0, millis)));

/** @type {(name: string) => string} Tells a key record from a log record. */
const messageName = (name) => name.replace(/^record/, 'key record');

/** @type {(m: Message) => boolean} */
const isMaterial = (m) => m.kind === 'material';

/** @type {(message: string | undefined) => string | undefined} The ARN of the key that an error's message names. */
const keyInError = (message) => message?.match(/arn:[\w-]+:kms:[\w-]+:\d{12}:key\/[\w-]+/)?.[0];

/** @type {(mark: Mark) => Row} */
const faultRow = ({ text }) => ({ kind: 'fault', region: '', label: text });

/**
 * Groups events by log record. Each record is one Raft commit.
 * @param {Step[]} events In causal order.
 * @returns {Step[][]}
 */
function commitsOf(events) {
  /** @type {Map<string, Step[]>} */
  const records = new Map();
  for (const e of events) records.set(`${e.region}/${e.seq}`, [...records.get(`${e.region}/${e.seq}`) ?? [], e]);
  return [...records.values()];
}

/**
 * Returns the arrows for a message at its sender: one for its lost attempts, or else one unless it arrived.
 * @param {Message} m
 * @returns {Row[]}
 */
function undelivered(m) {
  const arrow = { kind: /** @type {const} */ ('message'), from: m.from, region: m.to, label: `NATS: ${messageName(m.name)}` };
  /** @type {Row[]} */
  const rows = [];
  if (m.failures) {
    const times = m.failures === 1 ? '' : ` ${m.failures} times`;
    const lost = `lost${times}${m.partitioned ? ' in a partition' : ''}`;
    return [{ ...arrow, fate: 'lost', note: m.state === 'pending' ? `${lost}, being resent` : lost }];
  }
  if (m.state === 'pending') rows.push({ ...arrow, fate: 'pending', note: 'has not arrived' });
  // A superseded status report is routine: the replica sends only its latest one.
  if (m.state === 'superseded' && m.kind === 'record') rows.push({ ...arrow, fate: 'pending', note: 'superseded' });
  return rows;
}

/**
 * Returns the arrow for the message that caused an event, if one did.
 * @param {LogEvent} e
 * @param {Message[]} messages
 * @returns {Row[]}
 */
function arrival(e, messages) {
  if (!e.from) return [];
  const applied = messages.filter(({ received: at }) => at?.region === e.region && at.seq === e.seq);
  const { sent, partitioned } = applied[0] ?? {};
  const withMaterial = e.from.message.startsWith('record') && applied.some(isMaterial);
  const label = `NATS: ${messageName(e.from.message)}${withMaterial ? ' and key material' : ''}`;
  const millis = sent ? Date.parse(e.time) - Date.parse(sent.time) : 0;
  const fate = millis >= delayedMillis ? 'delayed' : 'delivered';
  const skew = millis < 0 ? "the Regions' clocks differ" : '';
  const note = fate === 'delayed' ? `delayed ${duration(millis)}${partitioned ? ' by a partition' : ''}` : skew;
  return [{ kind: 'message', from: e.from.region, region: e.region, label, fate, note }];
}

/** @type {(region: string, call: Call | undefined, record: import('./requests.js').AuditRecord | undefined) => Row} */
function response(region, call, record) {
  if (call && !call.status) return { kind: 'response', region, label: 'no response', fate: 'lost', note: call.injected };
  const error = call ? call.status !== 200 && (call.error || `HTTP ${call.status}`) : errorOf(record);
  const note = [call && `after ${call.latencyMs < 1 ? '<1 ms' : duration(call.latencyMs)}`, call?.rule && `rule ${call.rule}`].filter(Boolean).join(', ');
  return { kind: 'response', region, label: error || 'OK', fate: error ? 'failed' : 'delivered', note };
}

/** @type {(before: KeyState, now: KeyState) => string} */
function change(before, now) {
  if (stateName(now) === 'no key') return 'was deleted';
  if (usable(now) && !usable(before)) return 'became usable';
  if (before.role && before.role !== now.role) return `became ${now.role === 'PRIMARY' ? 'the primary' : 'a replica'} (${now.state})`;
  return `became ${now.state}`;
}

/**
 * Says in words what became of the key in each Region.
 * @param {Row[]} rows
 * @param {Record<string, KeyState | undefined>} initial
 * @param {Message[]} messages
 * @returns {string[]}
 */
function conclusions(rows, initial, messages) {
  const sentences = [];
  for (const [region, before] of Object.entries(initial)) {
    const commits = rows.filter((row) => row.region === region && row.state);
    const now = commits.at(-1)?.state ?? before;
    const waiting = messages.findLast((m) => m.to === region && m.state === 'pending');
    if (waiting) {
      const subject = now && !usable(now) ? `The replica in ${region} is not usable` : `${region} is behind`;
      sentences.push(`${subject}: ${messageName(waiting.name)} has not arrived${waiting.reason ? ` (${waiting.reason})` : ''}.`);
    }
    if (!now || !before || stateName(now) === stateName(before)) continue;
    const since = commits.findLastIndex((row) => stateName(/** @type {KeyState} */ (row.state)) !== stateName(now)) + 1;
    const { time, other } = commits[since];
    const when = `${time === '0 ms' ? 'at once' : `after ${time}`}${other ? ', not by this request' : ''}`;
    const subject = `The ${now.role === 'REPLICA' && !usable(before) ? 'replica' : 'key'} in ${region}`;
    const always = usable(before) && commits.every((row) => row.state && usable(row.state));
    const beforeResponse = rows.slice(0, rows.findIndex((row) => row.kind === 'response' && row.fate !== 'lost') + 1);
    if (commits.findLast((row) => beforeResponse.includes(row))?.state?.state === 'Creating') {
      sentences.push(`When the response arrived, the replica in ${region} was still Creating, and not usable.`);
    }
    sentences.push(`${subject} ${change(before, now)} ${when}.${always ? ' It was usable throughout.' : ''}`);
  }
  return sentences;
}

/**
 * @param {string} id The request ID.
 * @param {Call | undefined} call Absent if the request has left the gateway's log.
 * @param {import('./requests.js').AuditRecord | undefined} record
 * @param {boolean} brief Whether to draw only the headings of `events --brief`, and not every commit and event.
 * @param {CachedSequence} [previous] Its key states are reused, because reading one replays a Region's log.
 * @returns {Promise<CachedSequence>}
 */
export async function loadSequence(id, call, record, brief, previous) {
  /** @type {{ steps: Step[], ends?: Mark[], more?: boolean }} */
  const { steps, ends = [], more } = await get('sequence', { id });
  const events = steps.filter((e) => !e.other);
  const region = call?.region ?? record?.awsRegion ?? events[0]?.region;
  if (!region) return { title: '', summary: [], regions: [], initial: {}, rows: [] };
  const operation = call?.operation || record?.eventName || 'Request';
  const start = events.length ? Date.parse(events[0].time) : record?.meridian?.timeMillis;
  const arrived = Math.min(call ? Date.parse(call.regionTime) : Infinity, start ?? Infinity);
  const named = keyInError(record?.errorMessage) ?? record?.resources?.[0]?.ARN ?? (call?.keyId || call?.impliedKey);
  const key = events.find((e) => e.key)?.key ?? named?.match(/(?:^|:key\/)(mrk-[0-9a-f]{32}|[0-9a-f-]{36})$/)?.[1];
  const account = named?.match(/^arn:(?:[^:]*:){3}(\d{12}):/)?.[1] ?? call?.account ?? '';
  const messages = events.flatMap((e) => e.sends ?? []);
  const commits = commitsOf(steps);

  const states = previous?.states ?? new Map();
  /** @type {(where: string, point: Record<string, string>) => Promise<KeyState | undefined>} undefined if unknown */
  const stateAt = async (where, point) => {
    const name = JSON.stringify([where, point]);
    if (key && !states.get(name)) {
      // If a Region cannot read its earlier state, its lane has no band.
      states.set(name, await get('state', { key, account, region: where, ...point }).catch(() => undefined));
    }
    return states.get(name) ?? undefined;
  };

  /** @type {string[]} */
  const all = await get('regions');
  const involved = [region, ...steps.map((e) => e.region), ...messages.map((m) => m.to)];
  const regions = [...new Set([...involved, ...all.length <= maxIdleLanes ? all : []])];
  /** @type {Record<string, KeyState | undefined>} */
  const initial = {};
  for (const where of regions) {
    const seq = steps.find((e) => e.region === where)?.seq;
    if (seq === 1) initial[where] = { state: '' };
    else if (seq) initial[where] = await stateAt(where, { seq: String(seq - 1) });
    else if (start) initial[where] = await stateAt(where, { at: String(start) });
  }

  const earlier = steps[0]?.marks?.filter((mark) => Date.parse(mark.time) <= arrived) ?? [];
  /** @type {Row[]} */
  const rows = [...earlier.map(faultRow), { kind: 'request', region, label: operation }];
  const own = commits.findLast((commit) => commit.some((e) => e.region === region && e.requestId === id && !e.from));
  const waited = own && start ? start - arrived : 0;
  if (waited >= waitMillis) {
    const why = call?.injected === 'latency' ? [`includes the delay of rule ${call.rule}`] : [];
    rows.push({ kind: 'commit', region, label: `Waited ${duration(waited)} before its commit`, events: why });
  }
  // The response follows the request's own commit, and every commit that was made before it was sent.
  // Date.parse dropped up to a millisecond of the arrival, which can be as long as the whole request.
  const dropped = Number(`0.${call?.regionTime.match(/\.\d{3}(\d+)/)?.[1] ?? 0}`);
  const responded = arrived + dropped + (call?.latencyMs ?? 0);
  const beforeResponse = own && commits.findLast((commit) => commit === own || Date.parse(commit[0].time) < responded);
  if (!own) rows.push(response(region, call, record));
  for (const commit of commits) {
    const [first] = commit;
    const shown = commit.filter((e) => !brief || e.command?.brief);
    const caused = shown.filter((e) => !e.other);
    rows.push(...commit.flatMap((e) => e.marks ?? []).filter((mark) => !earlier.includes(mark)).map(faultRow));
    if (shown.length) {
      rows.push(...caused.flatMap((e) => arrival(e, messages)), {
        kind: 'commit',
        region: first.region,
        label: first.index ? `Raft commit ${first.index}` : 'Raft commit',
        headings: [...new Set(shown.flatMap((e) => (e.command ? [e.command.heading] : [])))],
        events: brief ? [] : commit.map((e) => e.text),
        ownChoice: shown.map((e) => e.command?.ownChoice).find(Boolean),
        other: !caused.length,
        time: duration(Date.parse(first.time) - arrived),
        state: await stateAt(first.region, { seq: String(first.seq) }),
      });
    }
    if (commit === beforeResponse) rows.push(response(region, call, record));
    rows.push(...caused.flatMap((e) => e.sends ?? []).filter((m) => !isMaterial(m)).flatMap(undelivered));
  }
  rows.push(...messages.filter(isMaterial).flatMap(undelivered)); // it follows the key record that announced it
  rows.push(...ends.map(faultRow));
  const summary = more ? [`Only the first ${steps.length} events are drawn.`] : conclusions(rows, initial, messages);
  const rollback = operation === 'UpdatePrimaryRegion' && steps.find((e) => e.type === 'HandoffAborted');
  if (rollback) {
    const after = duration(Date.parse(rollback.time) - arrived);
    summary.unshift(`The request succeeded, but the move was rolled back after ${after}: ${rollback.region} stayed the primary.`);
  }
  const lag = call?.lag ? `, with the ${call.lag}` : '';
  return { title: `${operation} in ${region}${lag}`, summary, regions, initial, rows, states };
}
