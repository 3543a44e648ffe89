// The request list, and the view of one request.
import { diagram } from '../diagram.js';
import { get } from './api.js';
import { cause } from './cause.js';
import { eventTable } from './events.js';
import { failAgainButton, ruleForm } from './rules.js';
import { loadSequence } from './sequence.js';
import { clock, el, errorOf, fields, filters, input, json, keyLink, link, note, pager, select, table } from './ui.js';

/**
 * @typedef {{ seq: number, time: string, region: string, account: string, operation: string, keyId: string, status: number,
 *   error: string, injected: string, rule?: string, requestId: string, latencyMs: number,
 *   failAgain?: string, sourceKey?: string,
 *   impliedKey?: string, targetKey?: string, message?: string, caller?: string, regionTime: string, lag?: string }} Call
 * @typedef {{ allowed: boolean, reason: string, principal: string, action: string, resource: string, by?: string, via?: string,
 *   tested?: string[], note?: string, caveat?: string, near?: { where: string, failed: string[] }[] }} Explanation
 * @typedef {{ eventName: string, awsRegion: string, eventSource?: string,
 *   errorCode?: string, errorMessage?: string, userAgent?: string,
 *   userIdentity: { arn?: string }, resources?: { ARN: string }[], requestParameters?: AuditParameters,
 *   meridian?: { node: string, timeMillis: number, requestParameters?: AuditParameters } }} AuditRecord
 * @typedef {{ keyId?: string, encryptionContext?: Record<string, string> }} AuditParameters
 * @typedef {{ record?: AuditRecord, explained?: { cause?: string, next?: string }, explanation?: Explanation | string }} Audit
 *   explanation is that of a denial, and a string if no policy was evaluated
 * @typedef {{ call?: Call, audit: Audit, effects: import('./api.js').Page<import('./api.js').LogEvent>,
 *   rules: import('./rules.js').Rule[], sequence: import('./sequence.js').CachedSequence }} RequestData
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
const injectedFault = (c) => (c.rule ? `${c.injected} (rule ${c.rule})` : c.injected);

/** @param {Call} c */
const latency = (c) => el('span', { class: 'whole' }, `${c.latencyMs.toFixed(1)} ms`);

/** @type {(c: Call) => unknown} The principal, such as role/app, below its account. */
const caller = (c) => [c.account, c.caller ? el('small', { class: 'caller', title: c.caller }, c.caller.split(':').slice(5).join(':')) : null];

/** @type {(c: Call) => unknown} The key of a request, and the one to which it re-encrypts or points an alias. */
function keysOf({ keyId, impliedKey, sourceKey, targetKey }) {
  const first = sourceKey || keyId || impliedKey;
  const second = targetKey && !first?.endsWith(targetKey) ? targetKey : '';
  return first && second ? [keyLink(first), ' → ', keyLink(second)] : keyLink(first || second);
}

/** @type {import('./ui.js').View<import('./api.js').Page<Call>>} */
export const requests = {
  tab: 'requests',
  newestFirst: true,
  title: () => 'Requests',
  load: (params) => get('requests', params),
  render: (list, context) => [
    table('requests', list.rows, (c) => String(c.seq), {
      'Time (UTC)': (c) => clock(c.regionTime),
      Operation: (c) => (c.requestId ? link(el('b', null, c.operation || 'unknown'), 'request', { id: c.requestId }) : c.operation),
      Region: (c) => c.region,
      Caller: caller,
      Key: keysOf,
      Latency: latency,
      Result: (c) => (c.requestId && c.status !== 200 ? link(result(c), 'request', { id: c.requestId }) : result(c)),
      'Injected fault': injectedFault,
      Actions: (c) => failAgainButton(context.run, c),
    }),
    pager(list, 'requests', context.params),
  ],
  controls: ({ params, regions, run }) => [
    note('The latest 10,000 KMS requests. Open one to see why it failed, or what it did in each Region.'),
    ruleForm({ params, regions, run }),
    filters('requests', [['Operation', 'operation'], ['Key, as sent', 'key'], ['Error code', 'error'], ['Caller', 'caller'], ['Request ID', 'request']]
      .map(([label, name]) => input(label, name, params[name], { size: 12 })),
    select('Region', 'region', ['', ...regions], params.region), select('Result', 'result', ['', 'failed', 'injected'], params.result)),
  ],
};

/**
 * Loads a request's audit record and, unless it succeeded without a fault, its explanation.
 * @param {string} id
 * @param {string} region empty if unknown
 * @param {Call | undefined} call
 * @returns {Promise<Audit>}
 */
async function loadAudit(id, region, call) {
  /** @type {AuditRecord | undefined} */
  const record = await get('audit', { id, region }) ?? undefined;
  const hasCause = call ? call.status !== 200 || call.injected : record?.errorCode;
  if (!hasCause) return { record };
  const explained = await get('explain', { request: id }).catch((error) => ({ cause: `It cannot be explained: ${error.message}` }));
  if (!record?.errorCode?.startsWith('AccessDenied')) return { record, explained };
  return { record, explained, explanation: explained.reason ? explained : explained.caveat };
}

/** @param {Explanation | string} x The evaluation of a request that was denied. */
function authorization(x) {
  if (typeof x === 'string') return note(x);
  /** @type {[string, unknown][]} */
  const subject = [['Principal', x.principal], ['Action', x.action], ['Resource', x.resource]];
  const decision = (/** @type {string} */ text) => el('b', { class: 'fail' }, text);
  if (x.allowed) { // what denied the request was not evaluated
    const rest = `The policies that Meridian can evaluate again allow it (${x.reason}).`;
    return fields([['Decision', decision('Denied')], ...subject, ['Note', [rest, x.caveat ?? x.note].filter(Boolean).join(' But ')]]);
  }
  return fields([
    ['Decision', decision(`Denied (${x.reason})`)], ...subject, ['Decided by', x.by],
    ['Conditions', x.tested?.join('\n')], ['Via', x.via], ['Note', [x.note, x.caveat].filter(Boolean).join('; ')],
    ['Near misses', x.near?.map((n) => `${n.where}: ${n.failed.join('; ')}`).join('\n')],
  ]);
}

/** @type {(params: Record<string, string>) => unknown} Switches the diagram between headings and events. */
const detailLink = (params) => (params.show === 'all'
  ? link('Draw only the changes that a client can observe', 'request', { ...params, show: '' })
  : link('Draw all commits and events', 'request', { ...params, show: 'all' }));

/** @type {import('./ui.js').View<RequestData>} */
export const request = {
  tab: 'requests',
  title: ({ id = '' }) => `Request ${id.slice(0, 8)}`,
  async load({ id, page = '', show }, previous) {
    if (!id) throw new Error('The URL has no request ID. Select a request under Requests.');
    const [{ rows: [call] }, effects] = await Promise.all([get('requests', { id }), get('events', { cause: id, page })]);
    // Nodes write audit records asynchronously, so keep looking until the record appears.
    const region = call?.region ?? effects.rows[0]?.region ?? '';
    const audit = previous?.audit.record ? previous.audit : await loadAudit(id, region, call);
    if (!call && !audit.record && !effects.total) throw new Error('No request has this ID. Select a request under Requests.');
    const rules = call?.rule ? (await get('rules')).rules ?? [] : [];
    const sequence = await loadSequence(id, call, audit.record, show !== 'all', previous?.sequence);
    return { call, audit, effects, rules, sequence };
  },
  render: (data, context) => [
    cause(data, context.run),
    data.audit.explanation
      ? el('section', { id: 'authorization' }, el('h2', null, 'Authorization'), authorization(data.audit.explanation)) : null,
    data.sequence.rows.length ? diagram(data.sequence) : null,
    data.effects.total ? note(detailLink(context.params)) : null,
    requestDetails(data, context),
  ],
};

/**
 * @param {RequestData} data
 * @param {import('./ui.js').Context} context
 */
function requestDetails({ call, audit: { record }, effects }, { params, run }) {
  return [
    el('h2', null, 'Details'),
    fields([
      ['Operation', el('b', null, call?.operation ?? record?.eventName ?? 'unknown')],
      ['Request ID', el('code', null, params.id)],
      ['Region', call?.region ?? record?.awsRegion],
      ['Node', record?.meridian?.node],
      ['Caller', record?.userIdentity.arn ?? call?.account],
      ['Key', call?.targetKey ? keysOf(call) : keyLink(record?.resources?.[0]?.ARN ?? (call?.keyId || call?.impliedKey))],
      ['Latency', call && latency(call)],
      ['Result', call ? result(call) : record && (errorOf(record) ?? 'OK')],
      ['Injected fault', call && injectedFault(call)],
    ]),
    call ? el('div', { class: 'toolbar' }, failAgainButton(run, call)) : null,
    responses.has(params.id) ? el('details', { id: 'response', open: !effects.total }, el('summary', null, 'Response'), json(responses.get(params.id))) : null,
    record ? el('details', null, el('summary', null, 'Audit record'), json(record)) : note('No audit record was found. A request that never reaches a node has none.'),
    el('h2', null, 'Events caused, in all Regions'),
    eventTable(effects.rows),
    pager(effects, 'request', params),
  ];
}
