// The Raft view: each node's log as a picture and as a table, with controls to kill, pause and isolate nodes.
import { get, send } from './api.js';
import { leaderlessCaption } from './logmodel.js';
import { picture } from './logs.js';
import { followKey, keyControls } from './play.js';
import { inSlowMotion, showCommits, slowMotionSwitch } from './slowmotion.js';
import { button, el, link, note, table } from './ui.js';

/**
 * @typedef {{
 *   name: string, state: string, role: string, term: number, commit: number, applied: number, seq: number,
 *   cutFrom?: string[], isolated?: boolean, shared?: boolean, readReplica?: boolean,
 * }} RaftNode
 */
/** @typedef {{ region: string, leader: string, nodes: RaftNode[] }} RaftGroup */

/** @type {Record<string, string[]>} the actions that apply to a node, by state */
const actions = { running: ['Kill', 'Pause'], paused: ['Kill', 'Resume'], stopped: ['Start'] };

/** @type {(node: RaftNode) => string[]} */
const actionsOf = ({ state, shared }) => (actions[state] ?? []).filter((verb) => verb !== 'Pause' || !shared);

/** @param {RaftNode} node */
function partition({ cutFrom, isolated }) {
  if (isolated) return el('b', { class: 'fail' }, ', isolated');
  return cutFrom ? el('small', null, `partitioned from ${cutFrom.join(', ')}`) : null;
}

/**
 * @param {import('./logmodel.js').Logs} logs
 * @param {RaftGroup} group
 * @param {import('./ui.js').Context['run']} run
 */
function raftGroup(logs, { region, leader, nodes: members }, run) {
  const status = leader ? { text: `Leader: ${leader}`, tone: 'soft' } : leaderlessCaption(logs, { nodes: members });
  const verbs = members.some((n) => n.shared) ? ['Kill'] : ['Kill', 'Pause'];
  /** @type {(verb: string, node: string) => void} */
  const act = (verb, node) => run(`${verb} ${node}`, async () => { await send('POST', 'act', { do: verb.toLowerCase(), at: [node] }); });
  /** @type {(field: 'term' | 'commit' | 'applied') => (node: RaftNode) => unknown} */
  const number = (field) => (node) => (node.role ? node[field] : null);
  return el('section', { key: region, class: 'nodes', 'data-region': region },
    el('h2', null, link(region, 'nodes', { region })),
    el('div', { class: 'toolbar' },
      verbs.map((verb) => button(`${verb} leader`, () => act(verb, leader), { disabled: !leader, 'aria-label': `${verb} leader of ${region}` })),
      el('span', { role: 'status', class: status.tone }, status.text)),
    table(`nodes of ${region}`, members, (n) => n.name, {
      Node: (n) => n.name,
      State: (n) => [el('span', { class: n.role ? '' : 'fail' }, n.state), partition(n)],
      Role: (n) => (n.name === leader ? el('b', null, n.role) : n.role),
      Term: number('term'),
      'Commit index': number('commit'),
      'Applied index': number('applied'),
      'Last record': (n) => (n.seq ? link('Open', 'record', { region, seq: n.seq }) : null),
      Actions: (n) => actionsOf(n).map((verb) => button(verb, () => act(verb, n.name), { 'aria-label': `${verb} ${n.name}` })),
    }));
}

/**
 * Renders the buttons of a node in the picture.
 * @param {import('./logmodel.js').Row} node
 * @param {RaftGroup[]} groups
 * @param {import('./ui.js').Context['run']} run
 */
function controls(node, groups, run) {
  const { name, state, faults } = node;
  const [region] = name.split('/');
  /** @type {(label: string, verb: string, targets: string[][]) => unknown} */
  const control = (label, verb, targets) => button(label, () => run(`${label} ${name}`, async () => {
    for (const at of targets) await send('POST', 'act', { do: verb, at });
  }), { class: 'plain', 'aria-label': `${label} ${name}` });

  const buttons = actionsOf(node).map((label) => control(label, label.toLowerCase(), [[name]]));
  const hasPeers = groups.some((g) => g.region === region && g.nodes.length > 1);
  if (faults.length) buttons.push(control('Heal', 'heal', faults.map((f) => [f.a, f.b])));
  else if (hasPeers && state === 'running') buttons.push(control('Isolate', 'partition', [[name, region]]));
  return buttons;
}

/** @type {import('./ui.js').View<import('./logmodel.js').Logs>} */
export const nodes = {
  tab: 'nodes',
  title: ({ region }) => (region ? `Raft nodes of ${region}` : 'Raft nodes'),
  async load(params, previous) {
    const logs = await get('logs', params);
    followKey(logs);
    return showCommits(logs, previous);
  },
  urgent: inSlowMotion,
  render(logs, context) {
    const { params, run } = context;
    const groups = logs.groups.filter((g) => !params.region || g.region === params.region);
    return [
      note('Each row is a node’s Raft log. A leader appends, a majority commits, and each node applies to Pebble.'),
      el('div', { id: 'play' }, keyControls(logs, groups, context), slowMotionSwitch(logs, groups, run)),
      picture(logs, groups, (node) => controls(node, groups, run)),
      groups.some((g) => g.nodes.length < 3) ? note('A Region needs three nodes to survive the loss of one. Start a cluster with ', el('code', null, 'meridian up'), ' to see an election, or a commit in slow motion.') : null,
      el('details', { id: 'node-table' }, el('summary', null, 'Terms and indexes as a table'), groups.map((g) => raftGroup(logs, g, run))),
    ];
  },
};
