// The Raft view's controls that create a multi-Region key, replicate it and move its primary.
import { draw } from '../state.js';
import { get, send } from './api.js';
import { defaultKey, keyOptions, refreshKeyList } from './keylist.js';
import { keyName } from './logmodel.js';
import { button, el } from './ui.js';

/**
 * @typedef {import('./logmodel.js').Logs} Logs
 * @typedef {import('./key.js').StoredKey} StoredKey
 * @typedef {import('./ui.js').Context} Context
 *
 * @typedef {object} Request A button with the list of Regions to which it applies.
 * @property {string} label
 * @property {string} preposition
 * @property {string[]} regions
 * @property {string} obstacle why there are no Regions
 * @property {(region: string) => Promise<string | void>} perform
 */

const defaultAccount = '000000000000';

/** The ID of the key on which the buttons act. It survives a reload of the tab. */
let chosen = sessionStorage.getItem('raftKey') ?? '';
/** Whether it is from before the reload, and so may be gone after a reset. */
let restored = Boolean(chosen);
/** @type {{ id: string, stored?: StoredKey, error?: string }} The latest state that was read of a key. */
let known = { id: '' };
/** What the cluster looked like when the key was last read. The key can have changed only if that has. */
let readAt = '';
let reads = 0; // identifies the latest read, so that a slower, older response is discarded
let reading = false;
/** @type {Record<string, string>} The selected Region of each request, by label. */
const selected = {};

async function readKey() {
  const id = chosen;
  const read = ++reads;
  reading = true;
  const result = await get('key', { key: id }).then((stored) => ({ stored }), (error) => ({ error: error.message }));
  if (read !== reads) return;
  reading = false;
  known = { id, ...result };
  sessionStorage.setItem('raftKey', id);
  const { states = [], silent = [] } = known.stored ?? {};
  const gone = restored && !known.error && !silent.length && !states.some((s) => s.known);
  restored = false;
  if (gone) chosen = '';
  if (gone || known.error) readAt = '';
  draw();
}

/**
 * Keeps the chosen key's state current. It does not wait, because a paused node would hold up the picture.
 * @param {Logs} logs
 */
export function followKey(logs) {
  chosen ||= defaultKey(logs);
  const progress = JSON.stringify(logs.groups.map((g) => [g.leader, g.nodes.map((n) => n.seq)]));
  refreshKeyList(progress);
  if (!chosen || reading || progress === readAt) return;
  readAt = progress;
  readKey();
}

/** @type {(operation: string, region: string, account: string, input: object) => Promise<any>} */
async function call(operation, region, account, input) {
  const { output } = await send('POST', 'act', { do: 'call', call: operation, at: [region], account, input });
  return output;
}

/** @type {(region: string) => Promise<string>} */
async function createKey(region) {
  const output = await call('CreateKey', region, defaultAccount, { MultiRegion: true });
  chosen = output.KeyMetadata.KeyId;
  await readKey();
  return `created ${keyName(chosen, [])}`;
}

/** @type {(stored: StoredKey) => string} Says where a key is, such as "primary in us-east-1, replica in eu-west-1". */
function whereabouts({ states, awaited, silent }) {
  const members = states.filter((s) => s.known).map(({ region, own }) => {
    return `${own.role.toLowerCase()} in ${region}${own.state === 'Enabled' ? '' : ` (${own.state})`}`;
  });
  const parts = [
    ...members,
    ...awaited.map((region) => `not yet in ${region}`),
    ...silent.map((region) => `unknown in ${region}`),
  ];
  return parts.join(', ') || 'no Region has it';
}

/** @type {(stored: StoredKey | undefined, regions: string[]) => Request[]} The requests that act on the chosen key. */
function keyRequests(stored, regions) {
  const holders = stored?.states.filter((s) => s.known) ?? [];
  const primary = holders.find((s) => s.own.role === 'PRIMARY');
  const members = primary?.shared.members.filter((m) => !m.gone).map((m) => m.region) ?? [];
  const offered = holders.some((s) => holders.some((target) => target.region === s.shared.primary));
  let obstacle = '';
  if (!chosen) obstacle = 'create a key first';
  else if (!primary && offered) obstacle = 'the primary is still moving';
  else if (!primary) obstacle = 'no Region that responds has the key’s primary';

  /** @type {(operation: string, input: object) => Promise<string | void>} */
  const callPrimary = async (operation, input) => {
    if (!primary) return;
    await call(operation, primary.region, primary.shared.account, { KeyId: primary.keyId, ...input });
    await readKey();
    return 'accepted'; // not "done": the other Region may get the change much later, or decline it
  };
  return [{
    label: 'Replicate',
    preposition: 'to',
    regions: primary ? regions.filter((region) => !members.includes(region)) : [],
    obstacle: obstacle || 'the key is in every Region',
    perform: (region) => callPrimary('ReplicateKey', { ReplicaRegion: region }),
  }, {
    label: 'Move primary',
    preposition: 'to',
    regions: members.filter((region) => region !== primary?.region),
    obstacle: obstacle || 'replicate the key first',
    perform: (region) => callPrimary('UpdatePrimaryRegion', { PrimaryRegion: region }),
  }];
}

/** @type {(event: Event) => string} */
const valueOf = (event) => /** @type {HTMLSelectElement} */ (event.target).value;

/**
 * Renders a request. If it does not apply, its button says why when it is pressed. A disabled one would lose the focus.
 * @param {Request} request
 * @param {Context['run']} run
 */
function requestView({ label, preposition, regions, obstacle, perform }, run) {
  const region = regions.includes(selected[label]) ? selected[label] : regions[0];
  const onClick = () => {
    if (region) run(`${label} ${preposition} ${region}`, () => perform(region));
    else run(label, () => Promise.reject(new Error(obstacle)));
  };
  const onChange = (/** @type {Event} */ event) => {
    selected[label] = valueOf(event);
    draw();
  };
  return el('div', { key: label, role: 'group', 'aria-label': label },
    button(label, onClick, { class: 'strong', 'aria-disabled': String(!region) }),
    el('label', null, preposition, ' ',
      el('select', { value: region ?? '', disabled: !region, onChange, 'aria-label': `${label} ${preposition}` },
        region ? regions.map((name) => el('option', { value: name }, name)) : el('option', { value: '' }, '–'))));
}

/** @type {(logs: Logs, status: string) => unknown} */
function keyChoice(logs, status) {
  if (!chosen) return el('p', { class: 'key' }, 'Create a multi-Region key, and watch the logs.');
  const onChange = (/** @type {Event} */ event) => {
    chosen = valueOf(event);
    sessionStorage.setItem('raftKey', chosen);
    readKey();
    draw();
  };
  return el('p', { class: 'key' },
    el('select', { value: chosen, onChange, 'aria-label': 'Key' }, keyOptions(logs, chosen)),
    el('span', null, status));
}

/**
 * @param {Logs} logs
 * @param {import('./nodes.js').RaftGroup[]} groups the Regions that are drawn
 * @param {Context} context
 */
export function keyControls(logs, groups, { regions, run }) {
  const { stored, error } = known.id === chosen ? known : { stored: undefined, error: '' };
  const drawn = groups.map((g) => g.region);
  const create = { label: 'Create key', preposition: 'in', regions: drawn, obstacle: '', perform: createKey };
  return [
    [create, ...keyRequests(stored, regions)].map((request) => requestView(request, run)),
    keyChoice(logs, stored ? whereabouts(stored) : error ?? ''),
  ];
}
