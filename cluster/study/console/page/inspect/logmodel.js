// What the nodes' Raft logs mean: the stage and name of each entry, and what to notice in each Region. It has no DOM.
import { electing } from '../election.js';

/**
 * The types of cluster/study/console/inspect_logs.go.
 * @typedef {{
 *   index: number, term: number, kind: string,
 *   operations?: string[], request?: string, commands?: number, keys?: number, key?: string, rejected?: boolean,
 *   earlier?: boolean,
 * }} Entry earlier is set by withinLesson
 * @typedef {{
 *   entries: Entry[], commit: number, applied: number, snapshot?: number, candidate?: boolean,
 *   current: boolean, lastSeen?: string, overwritten?: Entry[],
 * }} NodeLog
 * @typedef {{
 *   region: string, seq: number, index: number, term: number, heading: string, title: string, brief: boolean,
 * }} LogRecord
 * @typedef {import('../election.js').Fault & { owner?: string }} Fault
 * @typedef {import('./nodes.js').RaftGroup} RaftGroup
 * @typedef {import('./api.js').Message} Message
 * @typedef {{
 *   groups: RaftGroup[], faults: Fault[], logs: Record<string, NodeLog>, records: LogRecord[], messages: Message[],
 *   lessonStart?: Record<string, number>, electionTimeoutMillis?: number,
 * }} Logs
 */
/**
 * @typedef {object} Cell One position in one node's log.
 * @property {Entry} entry
 * @property {'appended' | 'committed' | 'applied' | 'corrupt' | 'truncated'} stage as far as its own node knows
 * @property {string} name empty for bookkeeping
 * @property {string} subject the key that the entry is about, such as "key 77b5"; empty if it has none
 * @property {LogRecord} [record]
 * @property {boolean} [doomed] a conflicting entry is committed
 * @property {Entry} [replaced] the overwritten entry that was here
 *
 * @typedef {import('./nodes.js').RaftNode & {
 *   number: string, leads: boolean, log: NodeLog, cells: Cell[], behind: number, faults: Fault[],
 * }} Row a node; behind is the number of committed entries beyond the end of its log
 * @typedef {{ name: string, rows: Row[], commit: number }} Region
 * @typedef {{ text: string, tone: '' | 'wait' | 'fail' }} Caption
 */

/** How many entries are drawn of a node whose log ends before the part that the others reported. */
const stragglerCells = 3;

/** @type {(log: NodeLog) => number} */
const lastIndex = (log) => log.entries.at(-1)?.index ?? log.snapshot ?? 0;

/** @type {(entry: Entry) => string} */
export const operationOf = (entry) => entry.request ?? entry.operations?.[0] ?? 'A record';

const cargoNames = { record: 'key record', status: 'status', material: 'key material' };

/** @type {(messages: Message[]) => string} What the messages carry, such as "key record and key material". */
export function cargoOf(messages) {
  const kinds = messages.map((m) => cargoNames[m.kind]);
  return [...new Set(kinds)].sort().reverse().join(' and ');
}

/** @type {(fault: Fault) => boolean} See slowmotion.go. */
export const isSlowMotion = ({ owner }) => owner === 'slow-motion';

/** @type {(logs: Logs) => string[]} The IDs of the keys that the entries name, without duplicates. */
export function keysOf({ logs }) {
  const entries = Object.values(logs).flatMap((log) => [...log.overwritten ?? [], ...log.entries]);
  return [...new Set(entries.flatMap((entry) => entry.key ?? []))];
}

/**
 * Names a key by the start of its ID, as the overview does. If another key's ID starts alike, it adds the end.
 * @type {(id: string, others: string[]) => string}
 */
export function keyName(id, others) {
  const start = (/** @type {string} */ key) => key.replace('mrk-', '').slice(0, 4);
  const ambiguous = others.some((other) => other !== id && start(other) === start(id));
  return `key ${start(id)}${ambiguous ? `…${id.slice(-4)}` : ''}`;
}

/**
 * Marks the entries that are no part of the lesson as earlier, and drops their messages. Those are the entries from
 * before it began, and all later ones about their keys, whose replication may still be going on.
 * @type {(logs: Logs) => Logs}
 */
export function withinLesson(logs) {
  /** @type {(node: string, index?: number) => boolean} The node can also be a Region. */
  const precedes = (node, index = Infinity) => index <= (logs.lessonStart?.[node.split('/')[0]] ?? 0);
  const nodes = Object.entries(logs.logs);
  const earlierKeys = new Set([
    ...nodes.flatMap(([node, log]) => log.entries.filter((e) => precedes(node, e.index)).flatMap((e) => e.key ?? [])),
    ...logs.messages.filter((m) => precedes(m.from, m.sent?.index)).map((m) => m.key),
  ]);
  /** @type {(node: string, entry: Entry) => boolean} */
  const isEarlier = (node, { index, key = '' }) => precedes(node, index) || earlierKeys.has(key);

  const marked = nodes.map(([node, log]) => [node, {
    ...log,
    entries: log.entries.map((entry) => ({ ...entry, earlier: isEarlier(node, entry) })),
    overwritten: log.overwritten?.filter((entry) => !isEarlier(node, entry)),
  }]);
  const messages = logs.messages.filter((m) => !earlierKeys.has(m.key) && !precedes(m.to, m.received?.index));
  return { ...logs, logs: Object.fromEntries(marked), messages };
}

/** @type {(entry: Entry, keys: string[]) => string} */
function subjectOf({ key, keys: count, earlier }, keys) {
  if (key) return `${earlier ? 'earlier ' : ''}${keyName(key, keys)}`;
  return count ? `${count} keys` : '';
}

/** @type {(entry: Entry, log: NodeLog) => Cell['stage']} */
function stageOf(entry, log) {
  if (entry.kind === 'corrupt') return 'corrupt';
  if (entry.index > log.commit) return 'appended';
  const changesPebble = entry.kind === 'record' && !entry.rejected;
  return changesPebble && entry.index <= log.applied ? 'applied' : 'committed';
}

/** @type {(entry: Entry, record?: LogRecord) => string} */
function nameOf(entry, record) {
  if (entry.kind === 'corrupt') return 'corrupt';
  const name = entry.request ?? (record?.brief ? record.title : '');
  const more = (entry.commands ?? 1) - 1;
  return name && more > 0 ? `${name} +${more}` : name;
}

/**
 * Reports whether a log has committed an entry that cannot be in one log with the given one.
 * @type {(log: NodeLog, entry: Entry) => boolean}
 */
function rulesOut(log, { index, term }) {
  const committed = log.entries.filter((e) => e.index <= log.commit && e.kind !== 'corrupt');
  return committed.some((e) => (e.index === index && e.term !== term) || (e.index < index && e.term > term));
}

/** @type {(log: NodeLog, peers: NodeLog[], records: LogRecord[], keys: string[]) => Cell[]} */
function cellsOf(log, peers, records, keys) {
  /** @type {Cell[]} */
  const cells = log.entries.map((entry) => {
    const record = records.find((r) => r.index === entry.index && r.term === entry.term);
    const stage = stageOf(entry, log);
    const doomed = stage === 'appended' && peers.some((peer) => rulesOut(peer, entry));
    return { entry, stage, record, doomed, name: nameOf(entry, record), subject: subjectOf(entry, keys) };
  });
  for (const entry of log.overwritten ?? []) {
    const successor = cells.find((c) => c.entry.index === entry.index);
    if (successor) successor.replaced = entry;
    else cells.push({ entry, stage: 'truncated', name: '', subject: subjectOf(entry, keys), replaced: entry });
  }
  if (log.snapshot) {
    const entry = { index: log.snapshot, term: 0, kind: 'snapshot', earlier: log.entries[0]?.earlier };
    cells.unshift({ entry, stage: 'applied', name: 'snapshot', subject: '' });
  }
  return cells;
}

/** @type {(faults: Fault[], region: string, node: string) => Fault[]} The faults inside a Region that name the node. */
function faultsOf(faults, region, node) {
  const inside = faults.filter((f) => [f.a, f.b].every((end) => end.split('/')[0] === region));
  return inside.filter((f) => !isSlowMotion(f) && (f.a === node || f.b === node || f.a === f.b));
}

/** @type {(logs: Logs, group: RaftGroup) => Region} */
export function regionOf(logs, { region, leader, nodes }) {
  const peers = nodes.map((n) => logs.logs[n.name]);
  const records = logs.records.filter((r) => r.region === region);
  const keys = keysOf(logs);
  const commit = Math.max(...peers.map((log) => log.commit));
  // The rows begin together, so that a blank never stands for an entry that a node merely did not report.
  const first = Math.max(0, ...peers.map((log) => (log.snapshot ? 0 : log.entries[0]?.index ?? 0)));
  const rows = nodes.map((node, i) => {
    const log = peers[i];
    const cells = cellsOf(log, peers, records, keys);
    const recent = cells.filter((c) => c.entry.index >= first);
    return {
      ...node,
      number: node.name.split('/')[1],
      leads: node.name === leader,
      log,
      cells: recent.length ? recent : cells.slice(-stragglerCells),
      behind: log.current ? Math.max(0, commit - lastIndex(log)) : 0,
      faults: faultsOf(logs.faults, region, node.name),
    };
  });
  return { name: region, rows, commit };
}

/** @type {(row: Row) => string} The node's role as in `meridian status`, or why it has none. */
export function roleOf({ state, role, leads, term }) {
  if (state !== 'running') return state;
  return leads ? `leader, term ${term}` : role;
}

/** @type {Record<string, string>} */
const faultWords = { partition: 'partitioned', delay: 'delayed', drop: 'lossy link', duplicate: 'duplicates' };

/** @type {(row: Row) => string} What a reader must know to interpret the node's row, if anything. */
export function remarkOf({ log, isolated, faults, behind }) {
  if (log.lastSeen) return 'as last seen';
  if (!log.current) return 'log not seen';
  if (isolated) return 'isolated';
  if (log.candidate) return 'seeks votes'; // the node's hatching still shows a fault
  if (faults.length && faults.every((f) => f.kind === 'partition' && f.oneWay)) return 'partly cut off';
  if (faults.length) return faultWords[faults[0].kind] ?? faults[0].kind;
  return behind > stragglerCells ? `${behind.toLocaleString('en')} behind` : '';
}

/** @type {Record<string, string>} */
const kindTexts = {
  election: 'the empty entry with which a new leader begins its term',
  barrier: 'a barrier, with which the leader waits until earlier entries are applied',
  members: 'the list of the Region’s nodes',
};

const stageTexts = {
  appended: 'The node has appended it, but does not know it to be committed.',
  committed: 'It is committed.',
  applied: 'It is committed, and applied to Pebble.',
  truncated: 'A new leader has removed it.',
};

/** @type {(row: Row, cell: Cell) => string} */
export function describe(row, { entry, stage, record, doomed, replaced }) {
  if (entry.kind === 'snapshot') return `${row.name} has the entries up to ${entry.index} only as a snapshot of Pebble.`;
  if (stage === 'corrupt') {
    return `Entry ${entry.index} of ${row.name} cannot be read from its disk. Run: meridian replace ${row.name}`;
  }
  const content = record?.heading ?? kindTexts[entry.kind] ?? entry.operations?.join(', ') ?? 'a log record';
  return [
    `Entry ${entry.index} of ${row.name}, term ${entry.term}: ${content}.`,
    entry.key && `It is about the key ${entry.key}.`,
    stageTexts[stage],
    doomed && 'It will be overwritten.',
    entry.rejected && 'It was decided in another term, so every node rejects it.',
    replaced && replaced !== entry && `It overwrote ${operationOf(replaced)} of term ${replaced.term}.`,
    row.log.lastSeen && `The node was last seen at ${row.log.lastSeen.slice(11, 19)} UTC.`,
  ].filter(Boolean).join(' ');
}

/** @type {(entry: Entry) => string} */
const mention = (entry) => `${operationOf(entry)} (entry ${entry.index})`;

/** @type {(region: Region) => Caption | undefined} Describes an entry that is in danger or lost, if there is one. */
function entryCaption({ rows, commit }) {
  const cells = rows.flatMap((row) => row.cells.map((cell) => ({ ...cell, node: row.number })));
  cells.sort((a, b) => b.entry.index - a.entry.index);
  const requests = cells.filter((c) => c.entry.request && !c.entry.earlier && c.stage !== 'truncated');

  const corrupt = cells.find((c) => c.stage === 'corrupt');
  if (corrupt) return { text: `Entry ${corrupt.entry.index} is corrupt on node ${corrupt.node}’s disk.`, tone: 'fail' };

  const doomed = requests.find((c) => c.doomed);
  if (doomed) {
    const reason = 'a newer leader has committed another entry';
    return { text: `Node ${doomed.node}’s ${mention(doomed.entry)} will be lost: ${reason}.`, tone: 'fail' };
  }

  const hasLeader = rows.some((row) => row.leads);
  const open = requests.find((c) => c.entry.index > commit)?.entry;
  if (open) {
    const holders = requests.filter((c) => c.entry.index === open.index && c.entry.term === open.term).length;
    const outlook = hasLeader ? 'and not known to be committed' : 'and there is no leader to commit it';
    return { text: `${mention(open)} is on ${holders} of ${rows.length} nodes, ${outlook}.`, tone: 'wait' };
  }
  if (!hasLeader) return undefined;

  const lost = cells.find((c) => c.replaced?.request)?.replaced;
  if (lost && lost.index >= (requests[0]?.entry.index ?? 0)) {
    return { text: `${mention(lost)} was never committed, and a new leader overwrote it.`, tone: 'fail' };
  }

  const leader = rows.find((row) => row.leads);
  const unapplied = requests.find((c) => c.node === leader?.number && c.stage === 'committed' && !c.entry.rejected);
  if (unapplied) return { text: `${mention(unapplied.entry)} is committed, because a majority has it.`, tone: 'wait' };

  const unaware = requests.find((c) => c.stage === 'appended' && c.record);
  if (!unaware) return undefined;
  return { text: `${mention(unaware.entry)} is committed, but node ${unaware.node} has not learned that.`, tone: 'wait' };
}

/** @type {(leader: Row, logs: Logs) => string} Describes the latest change that a client can observe. */
function latestChange(leader, { messages, records }) {
  const changes = leader.cells.filter((c) => c.name && !c.entry.earlier && c.stage === 'applied' && c.record);
  const latest = changes.at(-1);
  if (!latest) return `Node ${leader.number} leads in term ${leader.term}.`;

  /** @type {(m: Message, cell: Cell) => boolean} */
  const caused = (m, { record }) => m.to === record?.region && m.received?.seq === record.seq;
  const cause = messages.find((m) => caused(m, latest));
  if (!cause || latest.entry.request) {
    const subject = latest.entry.request ? mention(latest.entry) : `entry ${latest.entry.index}`;
    return `Node ${leader.number} leads, and has applied ${subject} to Pebble.`;
  }
  const sentTogether = messages.filter((m) => m.from === cause.from && m.sent?.seq === cause.sent?.seq);
  const arrived = sentTogether.filter((m) => changes.some((cell) => caused(m, cell)));
  const source = records.find((r) => r.region === cause.from && r.seq === cause.sent?.seq);
  return `NATS brought the ${cargoOf(arrived)} from ${cause.from}${source ? `’s entry ${source.index}` : ''}.`;
}

/** @type {(logs: Logs, group: Pick<RaftGroup, 'nodes'>) => Caption} Says why a Region has no leader. */
export function leaderlessCaption(logs, group) {
  const voters = group.nodes.filter((n) => !n.readReplica);
  const mayVote = voters.filter((n) => n.state === 'running' || n.state === 'silent');
  const silent = voters.find((n) => n.state === 'silent');
  if (silent && mayVote.length > voters.length / 2) {
    return { text: `No leader is known, and ${silent.name} is not responding.`, tone: 'wait' };
  }
  if (electing(logs, group)) return { text: 'The nodes are electing a leader.', tone: 'wait' };
  return { text: 'There is no leader, because no node can reach a majority of the voters.', tone: 'fail' };
}

const handoffTexts = {
  proposal: 'proposes to move the primary here',
  consent: 'agrees to the move of the primary',
  offer: 'offers the primary role. Until then both keys are replicas, so that there are never two writers',
  completion: 'ends the move of the primary',
};

/** @type {(messages: Message[]) => string} The messages have one sender. */
const notBrought = (messages) => `NATS has not yet brought the ${cargoOf(messages)} from ${messages[0].from}`;

/** @type {(region: Region, logs: Logs) => Caption} Says in one sentence what to notice in a Region. */
export function captionOf(region, logs) {
  const aboutEntry = entryCaption(region);
  if (aboutEntry) return aboutEntry;

  const leader = region.rows.find((row) => row.leads);
  if (!leader) return leaderlessCaption(logs, { nodes: region.rows });

  const pending = logs.messages.filter((m) => m.state === 'pending');
  const awaited = pending.filter((m) => m.to === region.name);
  const step = awaited.find((m) => m.handoff);
  if (step?.handoff) return { text: `${notBrought([step])} that ${handoffTexts[step.handoff]}.`, tone: '' };

  const unsent = pending.find((m) => m.from === region.name && m.reason);
  if (unsent) return { text: `A committed change has not reached ${unsent.to}: ${unsent.reason}.`, tone: 'wait' };

  if (awaited.length) return { text: `${notBrought(awaited.filter((m) => m.from === awaited[0].from))}.`, tone: '' };

  const absent = region.rows.find((row) => row.state !== 'running' || row.behind > stragglerCells);
  if (absent) {
    const state = absent.behind ? `${absent.behind.toLocaleString('en')} entries behind` : absent.state;
    return { text: `Node ${absent.number} is ${state}, and node ${leader.number} leads in term ${leader.term}.`, tone: '' };
  }
  return { text: latestChange(leader, logs), tone: '' };
}
