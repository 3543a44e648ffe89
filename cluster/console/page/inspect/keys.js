// The key list, and the view of one key's stored state in each Region.
import { get, send } from './api.js';
import { eventTable } from './events.js';
import { responses } from './requests.js';
import { el, fields, filters, form, href, input, json, link, note, pager, recordLink, select, shortKey, silentRegions, table } from './ui.js';

/** @typedef {import('./ui.js').Context} Context */
/** @typedef {{ role: string, state: string, aliases?: string[], behind?: boolean, promised?: boolean }} KeyCell */
/** @typedef {{ key: string, account: string, spec: string, members: (KeyCell | null)[] }} KeyRow */
/**
 * @typedef {object} KeyState see control.KeyState; shared and own are absent unless known
 * @property {string} region
 * @property {number} seq
 * @property {string} keyId
 * @property {boolean} known
 * @property {{ version: string, primary: string, account: string, spec: string, usage: string, origin: string, multiRegion: boolean,
 *   current?: string, pending?: string, rotation?: { periodDays: number, nextAt: string },
 *   materials: { id: string, number: number, createdAt: string, rotatedAt?: string }[] }} shared
 * @property {{ role: string, state: string, description?: string, createdAt?: string, deletionAt?: string, policy?: string, held: string[],
 *   aliases?: string[], tags?: string[], grants: number, grantList?: object[], owes?: { to: string, what: string }[] }} own
 */

/** @type {(cell: KeyCell | null, silent: boolean) => unknown} */
function keyCell(cell, silent) {
  if (!cell) return null;
  if (silent) return el('span', { class: 'soft' }, `last known: ${cell.state}, ${cell.role.toLowerCase()}`);
  if (cell.promised) return el('span', { class: 'wait' }, 'replica pending');
  return [`${cell.state}, ${cell.role.toLowerCase()}`, cell.behind ? el('span', { class: 'wait' }, ', out of date') : null];
}

/** @type {import('./ui.js').View<import('./api.js').Page<KeyRow> & { regions: string[], silent: string[] }>} */
export const keys = {
  tab: 'keys',
  title: () => 'Keys',
  load: (params) => get('keys', params),
  controls: ({ params }) => [
    note('Deleted keys are not listed. Their history remains in the ', link('event log', 'events'), '.'),
    filters('keys', input('Key ID, ARN or alias', 'key', params.key)),
  ],
  render: (list, { params }) => [
    silentRegions(list.silent),
    table('keys', list.rows, (k) => `${k.account} ${k.key}`, {
      Key: (k) => [link(el('code', null, k.key), 'key', { key: k.key, account: k.account }), el('small', null, `${k.spec}, account ${k.account}`)],
      Aliases: (k) => [...new Set(k.members.flatMap((m) => m?.aliases ?? []))].join(', '),
      ...Object.fromEntries(list.regions.map((region, i) => [
        region, (/** @type {KeyRow} */ k) => keyCell(k.members[i], list.silent.includes(region)),
      ])),
    }),
    pager(list, 'keys', params),
  ],
};

/** @param {string} text a key policy, which is shown unchanged if it is not JSON */
function policy(text) {
  try {
    return json(JSON.parse(text));
  } catch {
    return el('pre', null, text);
  }
}

/** @param {KeyState} state */
function storedState({ region, seq, known, shared, own }) {
  const props = { class: 'card', key: region, 'data-region': region };
  if (!known) return el('section', props, el('h2', null, region), note('The key does not exist in this Region.'));
  const grants = own.grantList ?? [];
  return el('section', props,
    el('h2', null, `${region}: ${own.role === 'SINGLE' ? 'single-Region key' : own.role.toLowerCase()}`),
    fields([
      ['Key state', el('b', null, own.state)],
      ['As of record', recordLink({ region, seq })],
      ['Version', shared.version],
      ['Primary', shared.multiRegion && shared.primary],
      ['Key spec', shared.spec],
      ['Key usage', shared.usage],
      ['Origin', shared.origin],
      ['Created', own.createdAt],
      ['Deletion date', own.deletionAt],
      ['Description', own.description],
      ['Aliases', own.aliases?.join('\n') ?? 'none'],
      ['Tags', own.tags?.join('\n') ?? 'none'],
      ['Grants', grants.length && grants.length < own.grants ? `${own.grants}, the first ${grants.length} below` : own.grants || 'none'],
      ['Auto-rotation', shared.rotation ? `every ${shared.rotation.periodDays} days, next ${shared.rotation.nextAt}` : 'off'],
      ['Pending', own.owes?.map((m) => `${m.what} to ${m.to}`).join('\n')],
    ]),
    el('h3', null, 'Rotations (key material IDs)'),
    fields(shared.materials.map((m) => [`${m.number}. ${m.id.slice(0, 8)}`, [
      m.rotatedAt ?? m.createdAt, m.id === shared.current && 'current', m.id === shared.pending && 'pending', !own.held.includes(m.id) && 'not held here',
    ].filter(Boolean).join(', ')])),
    own.policy ? [el('h3', null, 'Key policy'), policy(own.policy)] : null,
    grants.length ? el('details', { open: grants.length <= 3 }, el('summary', null, 'Grants'), json(grants)) : null,
    el('details', null, el('summary', null, 'All stored fields'), json({ shared, own })));
}

/**
 * Returns the management operations that the page offers, each with example parameters. None of
 * them returns plaintext or key material.
 * @param {KeyState} state
 * @param {string} otherRegion
 * @returns {Record<string, object>}
 */
function operations({ keyId: KeyId, shared, own }, otherRegion) {
  return {
    DescribeKey: { KeyId },
    GetKeyPolicy: { KeyId },
    GetKeyRotationStatus: { KeyId },
    GetPublicKey: { KeyId },
    ListAliases: { KeyId },
    ListGrants: { KeyId },
    ListKeyPolicies: { KeyId },
    ListKeyRotations: { KeyId },
    ListResourceTags: { KeyId },
    EnableKey: { KeyId },
    DisableKey: { KeyId },
    UpdateKeyDescription: { KeyId, Description: own.description ?? '' },
    ReplicateKey: { KeyId, ReplicaRegion: otherRegion },
    UpdatePrimaryRegion: { KeyId, PrimaryRegion: otherRegion },
    RotateKeyOnDemand: { KeyId },
    EnableKeyRotation: { KeyId, RotationPeriodInDays: 365 },
    DisableKeyRotation: { KeyId },
    PutKeyPolicy: { KeyId, Policy: own.policy },
    CreateGrant: { KeyId, GranteePrincipal: `arn:aws:iam::${shared.account}:root`, Operations: ['Decrypt'] },
    RevokeGrant: { KeyId, GrantId: '' },
    RetireGrant: { KeyId, GrantId: '' },
    CreateAlias: { AliasName: 'alias/example', TargetKeyId: KeyId },
    UpdateAlias: { AliasName: 'alias/example', TargetKeyId: KeyId },
    DeleteAlias: { AliasName: own.aliases?.[0] ?? '' },
    TagResource: { KeyId, Tags: [{ TagKey: 'team', TagValue: 'example' }] },
    UntagResource: { KeyId, TagKeys: ['team'] },
    DeleteImportedKeyMaterial: { KeyId },
    ScheduleKeyDeletion: { KeyId, PendingWindowInDays: 30 },
    CancelKeyDeletion: { KeyId },
  };
}

/**
 * Renders a form that sends a KMS request through the front door and then opens that request.
 * @param {KeyState[]} states the Regions that have the key
 * @param {Context} context
 */
function operationForm(states, { regions, run }) {
  const primary = states.find((s) => s.region === s.shared.primary) ?? states[0];
  const others = regions.filter((r) => r !== primary.region);
  /** @type {(operation: string, region: string) => string} */
  const example = (operation, region) => {
    const free = operation === 'ReplicateKey' ? others.find((r) => !states.some((s) => s.region === r)) : undefined;
    return JSON.stringify(operations(states.find((s) => s.region === region) ?? primary, free ?? others[0] ?? '')[operation], null, 2);
  };
  const onChange = (/** @type {{ target: { form: HTMLFormElement } }} */ { target: { form: f } }) => { f.parameters.value = example(f.operation.value, f.region.value); };
  /** @param {import('./ui.js').Params} values */
  const submit = ({ operation, region, parameters, accessKey, secret }) => run(operation, async () => {
    const exchange = await send('POST', 'try', { region, call: operation, input: JSON.parse(parameters), account: primary.shared.account, accessKey, secret });
    if (!exchange.requestId) throw new Error(`${exchange.output?.__type ?? exchange.status}: ${exchange.output?.message ?? exchange.output?.Message ?? ''}`);
    responses.set(exchange.requestId, exchange.output ?? {});
    location.hash = href('request', { id: exchange.requestId });
  });
  return form('operation', 'Send request', submit,
    select('Operation', 'operation', Object.keys(operations(primary, '')), 'DescribeKey', { onChange }),
    select('Region', 'region', states.map((s) => s.region), primary.region, { onChange }),
    input('Access key ID', 'accessKey', '', { placeholder: 'account root' }), input('Secret access key', 'secret', '', { type: 'password' }),
    el('label', { class: 'full' }, 'Parameters (JSON)', el('textarea', { name: 'parameters', rows: 5, spellcheck: false, defaultValue: example('DescribeKey', primary.region) })));
}

/** @type {(params: import('./ui.js').Params) => string} */
const keyID = (params) => (params.key ?? '').replace(/^.*:key\//, '');

/** @type {import('./ui.js').View<{ stored: { states: KeyState[], silent: string[] }, history: import('./api.js').Page<import('./api.js').LogEvent> }>} */
export const key = {
  tab: 'keys',
  title: (params) => `Key ${shortKey(keyID(params))}${params.seq ? ` as of record ${params.seq} of ${params.region}` : ''}`,
  async load(params, previous) {
    const [stored, history] = await Promise.all([
      params.seq && previous ? previous.stored : get('key', params), // a past state costs a replay of the log, so load it once
      get('events', { key: keyID(params), page: params.page ?? '' }),
    ]);
    return { stored, history };
  },
  controls: ({ params, regions }) => [
    el('p', null, el('code', null, params.key)),
    form('as-of', 'Show', (values) => { location.hash = href('key', { key: params.key, account: params.account, ...values }); },
      select('Region', 'region', regions, params.region), input('As of record', 'seq', params.seq, { type: 'number', min: 1, placeholder: 'latest' })),
    params.seq ? note('Other Regions are shown at the time of that record. ', link('Show the current state', 'key', { key: params.key, account: params.account })) : null,
  ],
  render({ stored: { states, silent }, history }, context) {
    const { params } = context;
    const holders = states.filter((s) => s.known);
    return [
      silentRegions(silent),
      el('div', { class: 'cards' }, states.map(storedState)),
      holders.length && !params.seq ? el('section', null, el('h2', null, 'Send a request'), operationForm(holders, context)) : null,
      el('h2', null, 'History'),
      el('div', { class: 'toolbar' }, link('Requests for this key', 'requests', { key: keyID(params) }), link('Its replication messages', 'messages', { key: keyID(params) })),
      eventTable(history.rows),
      pager(history, 'key', params),
    ];
  },
};
