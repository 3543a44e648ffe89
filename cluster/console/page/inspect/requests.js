// The request list with its fault rules, and the view of one request.
import { get, send } from './api.js';
import { eventTable } from './events.js';
import { button, clock, el, fields, filters, form, input, json, keyLink, link, note, pager, select, table } from './ui.js';

/**
 * @typedef {{ seq: number, time: string, region: string, account: string, operation: string, keyId: string, status: number,
 *   error: string, injected: string, requestId: string, latencyMs: number }} Call
 * @typedef {{ id: string, effect: string, hits: number } & Record<string, unknown>} Rule
 * @typedef {{ allowed: boolean, reason: string, principal: string, action: string, resource: string, by?: string, via?: string,
 *   note?: string, near?: { where: string, failed: string[] }[] }} Explanation
 * @typedef {{ eventName: string, awsRegion: string, errorCode?: string, errorMessage?: string, userAgent?: string,
 *   userIdentity: { arn?: string }, resources?: { ARN: string }[], meridian?: { node: string, timeMillis: number },
 *   requestParameters?: { keyId?: string, encryptionContext?: Record<string, string> } }} AuditRecord
 * @typedef {{ record?: AuditRecord, explanation?: Explanation | string }} Audit explanation is a string if it failed
 */

/**
 * The responses to the management requests that this tab sent, by request ID. The cluster does not
 * keep responses.
 * @type {Map<string, unknown>}
 */
export const responses = new Map();

/** @param {Call} c */
const result = (c) => (c.status === 200 ? 'OK' : el('span', { class: 'fail' }, c.error || (c.status ? `HTTP ${c.status}` : 'no response')));

/** @param {Call} c */
const latency = (c) => `${c.latencyMs.toFixed(1)} ms`;

/**
 * @param {Rule[]} rules
 * @param {import('./ui.js').Context} context
 */
function faultRules(rules, { regions, run }) {
  /** @param {import('./ui.js').Params} values */
  const add = (values) => run('Add rule', async () => {
    const rule = Object.entries(values).filter(([, v]) => v).map(([name, v]) => [name, name === 'count' ? Number(v) : v]);
    return (await send('POST', 'inspect/api/rules', Object.fromEntries(rule))).id;
  });
  /** @param {Rule} rule */
  const remove = ({ id }) => run(`Remove rule ${id}`, async () => { await send('DELETE', `inspect/api/rules/${encodeURIComponent(id)}`); });
  return el('section', { id: 'rules' },
    el('h2', null, 'Fault rules (Meridian only)'),
    table('fault rules', rules, (r) => r.id, {
      Rule: (r) => r.id,
      Effect: (r) => el('b', null, r.effect),
      Settings: (r) => Object.entries(r).filter(([name]) => !['id', 'effect', 'hits'].includes(name))
        .map(([name, v]) => `${name}: ${typeof v === 'string' ? v : JSON.stringify(v)}`).join(', ') || 'all requests',
      Hits: (r) => r.hits,
      Actions: (r) => button('Remove', () => remove(r), { 'aria-label': `Remove rule ${r.id}` }),
    }),
    el('details', null, el('summary', null, 'Add a rule'), form('rule', 'Add rule', add,
      select('Effect', 'effect', ['throttle', 'error', 'latency', 'lost-response', 'stale-read', 'outage', 'short-page']),
      input('Operation', 'operation', '', { placeholder: 'any' }), select('Region', 'region', ['', ...regions]), input('Key', 'key', '', { placeholder: 'any' }),
      input('Count', 'count', '', { type: 'number', min: 1, placeholder: 'unlimited' }),
      input('Error code (for error)', 'error', '', { placeholder: 'KMSInternalException' }), input('Delay (for latency)', 'latency', '', { placeholder: '200ms' }),
      input('Hidden operation (for stale-read)', 'after', '', { placeholder: 'CreateGrant' }))));
}

/** @type {import('./ui.js').View<[import('./api.js').Page<Call>, { rules: Rule[] | null }]>} */
export const requests = {
  tab: 'requests',
  title: () => 'Requests',
  load: (params) => Promise.all([get('requests', params), get('rules')]),
  render: ([list, { rules }], context) => [
    faultRules(rules ?? [], context),
    el('h2', null, 'Latest requests'),
    table('requests', list.rows, (c) => String(c.seq), {
      'Time (UTC)': (c) => clock(c.time),
      Operation: (c) => (c.requestId ? link(el('b', null, c.operation || 'unknown'), 'request', { id: c.requestId }) : c.operation),
      Region: (c) => c.region,
      Caller: (c) => c.account,
      Key: (c) => keyLink(c.keyId),
      Latency: latency,
      Result: result,
      'Injected fault': (c) => c.injected,
    }),
    pager(list, 'requests', context.params),
  ],
  controls: ({ params, regions }) => [
    note('The latest 10,000 KMS requests that reached the front door. Open one to see its caller, its authorization and the events that it caused.'),
    filters('requests', input('Operation', 'operation', params.operation), input('Key, as sent', 'key', params.key),
      select('Region', 'region', ['', ...regions], params.region), select('Result', 'result', ['', 'failed', 'injected'], params.result)),
  ],
};

/**
 * Loads a request's audit record and, for a denial, reevaluates its authorization at that time.
 * @param {string} id
 * @param {string} region empty if unknown
 * @returns {Promise<Audit>}
 */
async function loadAudit(id, region) {
  /** @type {AuditRecord | undefined} */
  const record = await get('audit', { id, region }) ?? undefined;
  if (!record?.errorCode?.startsWith('AccessDenied')) return { record };
  const explanation = await send('POST', 'why', {
    region: record.awsRegion, principal: record.userIdentity.arn, action: `kms:${record.eventName === 'ReEncrypt' ? 'ReEncryptFrom' : record.eventName}`,
    key: record.resources?.[0]?.ARN ?? record.requestParameters?.keyId, context: record.requestParameters?.encryptionContext, at: record.meridian?.timeMillis,
  }).catch((error) => `The denial cannot be explained: ${error.message}`);
  return { record, explanation };
}

/** @param {Explanation | string} x */
function authorization(x) {
  return el('section', { id: 'authorization' }, el('h2', null, 'Authorization'), typeof x === 'string' ? note(x) : [
    fields([
      ['Decision', el('b', { class: x.allowed ? '' : 'fail' }, `${x.allowed ? 'Allowed' : 'Denied'} (${x.reason})`)],
      ['Principal', x.principal], ['Action', x.action], ['Resource', x.resource], ['Decided by', x.by], ['Via', x.via], ['Note', x.note],
      ['Near misses', x.near?.map((n) => `${n.where}: ${n.failed.join('; ')}`).join('\n')],
    ]),
    x.allowed ? note('This action alone is allowed, so the denial came from another permission or condition that the request involves. See the error message.') : null,
  ]);
}

/** @type {import('./ui.js').View<{ call?: Call, audit: Audit, effects: import('./api.js').Page<import('./api.js').LogEvent> }>} */
export const request = {
  tab: 'requests',
  title: ({ id = '' }) => `Request ${id.slice(0, 8)}`,
  async load({ id, page = '' }, previous) {
    if (!id) throw new Error('The URL has no request ID. Select a request under Requests.');
    const [{ rows: [call] }, effects] = await Promise.all([get('requests', { id }), get('events', { cause: id, page })]);
    // Nodes write audit records asynchronously, so keep looking until the record appears.
    const audit = previous?.audit.record ? previous.audit : await loadAudit(id, call?.region ?? effects.rows[0]?.region ?? '');
    return { call, audit, effects };
  },
  render: ({ call, audit: { record, explanation }, effects }, { params }) => [
    fields([
      ['Operation', el('b', null, call?.operation ?? record?.eventName ?? 'unknown')],
      ['Request ID', el('code', null, params.id)],
      ['Region', call?.region ?? record?.awsRegion],
      ['Node', record?.meridian?.node],
      ['Caller', record?.userIdentity.arn ?? call?.account],
      ['Key', keyLink(record?.resources?.[0]?.ARN ?? call?.keyId)],
      ['Latency', call && latency(call)],
      ['Result', call ? result(call) : record && (record.errorCode ?? 'OK')],
      ['Message', record?.errorMessage],
      ['Injected fault', call?.injected],
    ]),
    responses.has(params.id) ? el('details', { id: 'response', open: !effects.total }, el('summary', null, 'Response'), json(responses.get(params.id))) : null,
    record ? el('details', null, el('summary', null, 'Audit record'), json(record)) : note('No audit record was found. A request that never reaches a node has none.'),
    explanation ? authorization(explanation) : null,
    el('h2', null, 'Events caused, in all Regions'),
    eventTable(effects.rows),
    pager(effects, 'request', params),
  ],
};
