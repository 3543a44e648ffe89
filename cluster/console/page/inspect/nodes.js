// The Raft view: each Region's nodes, with controls to kill, pause and restart them.
import { get, send } from './api.js';
import { button, el, link, note, recordLink, table } from './ui.js';

/**
 * @typedef {{
 *   name: string, state: string, role: string, term: number, commit: number, applied: number, seq: number,
 *   cutFrom?: string[], isolated?: boolean,
 * }} RaftNode
 */
/** @typedef {{ region: string, leader: string, nodes: RaftNode[] }} RaftGroup */

/** @type {Record<string, string[]>} the actions that apply to a node, by state */
const actions = { running: ['Kill', 'Pause'], paused: ['Kill', 'Resume'], stopped: ['Start'] };

/** @param {RaftNode} node */
function partition({ cutFrom, isolated }) {
  if (isolated) return el('b', { class: 'fail' }, ', isolated');
  return cutFrom ? el('small', null, `partitioned from ${cutFrom.join(', ')}`) : null;
}

/**
 * @param {RaftGroup} group
 * @param {import('./ui.js').Context['run']} run
 */
function raftGroup({ region, leader, nodes: members }, run) {
  /** @type {(verb: string, node: string) => void} */
  const act = (verb, node) => run(`${verb} ${node}`, async () => { await send('POST', 'act', { do: verb.toLowerCase(), at: [node] }); });
  /** @type {(field: 'term' | 'commit' | 'applied') => (node: RaftNode) => unknown} */
  const number = (field) => (node) => (node.role ? node[field] : null);
  return el('section', { key: region, class: 'nodes', 'data-region': region },
    el('h2', null, link(region, 'nodes', { region })),
    el('div', { class: 'toolbar' },
      ['Kill', 'Pause'].map((verb) => button(`${verb} leader`, () => act(verb, leader), { disabled: !leader, 'aria-label': `${verb} leader of ${region}` })),
      el('span', { role: 'status', class: leader ? 'soft' : 'fail' }, leader ? `Leader: ${leader}` : 'No leader. An election needs a majority of the voters.')),
    table(`nodes of ${region}`, members, (n) => n.name, {
      Node: (n) => n.name,
      State: (n) => [el('span', { class: n.role ? '' : 'fail' }, n.state), partition(n)],
      Role: (n) => (n.name === leader ? el('b', null, n.role) : n.role),
      Term: number('term'),
      'Commit index': number('commit'),
      'Applied index': number('applied'),
      'Last record': (n) => (n.seq ? recordLink({ region, seq: n.seq }) : null),
      Actions: (n) => actions[n.state]?.map((verb) => button(verb, () => act(verb, n.name), { 'aria-label': `${verb} ${n.name}` })),
    }));
}

/** @type {import('./ui.js').View<RaftGroup[]>} */
export const nodes = {
  tab: 'nodes',
  title: ({ region }) => (region ? `Raft nodes of ${region}` : 'Raft nodes'),
  load: (params) => get('nodes', params),
  render: (groups, { params, run }) => [
    note('Each Region is one Raft group. Kill or pause a leader (Meridian only), and the remaining majority elects another in a higher term.'),
    groups.some((g) => g.nodes.length < 3) ? note('A Region needs three nodes to survive the loss of one. Start a cluster with ', el('code', null, 'meridian up'), ' to see an election.') : null,
    groups.filter((g) => !params.region || g.region === params.region).map((g) => raftGroup(g, run)),
  ],
};
