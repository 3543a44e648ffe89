// Explains why a request failed, or how a fault changed it.
import { withCode } from '../output.js';
import { ruleTable } from './rules.js';
import { keyInError } from './sequence.js';
import { el, keyLink, link } from './ui.js';

/** @typedef {import('./requests.js').Call} Call */
/** @typedef {import('./sequence.js').CachedSequence} Sequence */

/** @type {Record<string, string>} What each effect did to the request. */
const effects = {
  error: 'failed the request, which was not executed',
  throttle: 'throttled the request, which was not executed',
  latency: 'delayed the request',
  'lost-response': 'closed the connection after the request was executed',
  'stale-read': 'served the request from an earlier state, which hid the latest change',
  outage: 'made the Region unavailable, so the request was not executed',
  'short-page': 'returned an empty page with a marker',
};

/** @type {(...content: unknown[]) => unknown} */
const paragraph = (...content) => el('p', null, ...content);

/**
 * @param {Call} call
 * @param {import('./rules.js').Rule[]} rules
 * @param {import('./ui.js').Context['run']} run
 */
function injectedCause({ injected, rule: id, region }, rules, run) {
  const rule = rules.find((r) => r.id === id);
  return [
    paragraph(el('b', null, id ? `Fault rule ${id} (${injected})` : 'Simulated eventual consistency'), ` ${effects[injected]}.`,
      id && !rule ? ' The rule has since been removed.' : null,
      injected === 'stale-read' ? [' See the ', link(`latest changes in ${region}`, 'events', { region }), '.'] : null),
    rule ? ruleTable([rule], run) : null,
  ];
}

/** @type {(key: string, region: string) => unknown} */
const missingKey = (key, region) => paragraph(
  'The ciphertext names the key ', keyLink(key), `, which did not exist in ${region} at that time. `,
  key.includes('mrk-')
    ? 'A multi-Region key decrypts only in the Regions that its replicas have reached.'
    : 'A single-Region key decrypts only in its own Region.');

/**
 * Says what state the key was in that an error names. The request may have named other keys too.
 * @type {(call: Call, message: string, sequence: Sequence) => unknown}
 */
function keyState({ error, region, keyId, targetKey }, message, { initial }) {
  if (!['DisabledException', 'KMSInvalidStateException', 'NotFoundException'].includes(error)) return null;
  const regionOf = (/** @type {string | undefined} */ arn) => arn?.match(/^arn:[^:]*:kms:([^:]+):/)?.[1];
  const foreign = [keyId, targetKey].map(regionOf).find((named) => named && named !== region);
  if (foreign) return paragraph(`The ARN names ${foreign}, but the request was sent to ${region}. A Region serves only its own keys.`);
  const arn = keyInError(message);
  const where = regionOf(arn) ?? '';
  const key = initial[where];
  return key ? paragraph('At that time, ', keyLink(arn), key.state ? ` was ${key.state}` : ' did not exist', ` in ${where}.`) : null;
}

/** @type {(error: string, message: string) => unknown} */
const errorText = (error, message) => paragraph(el('b', null, error), message ? withCode(`: ${message}`) : null);

/**
 * Explains a failure that no rule injected.
 * @param {Call} call
 * @param {import('./requests.js').AuditRecord | undefined} record
 * @param {Sequence} sequence
 */
function naturalCause(call, record, sequence) {
  const { status, error, region, keyId, impliedKey } = call;
  const message = record?.errorMessage ?? call.message ?? '';
  if (!record && (!status || status >= 500)) {
    return [
      paragraph(el('b', null, `No node of ${region} served the request.`),
        ' The Region was stopped or had no leader, or the client gave up. See its ', link('Raft nodes', 'nodes', { region }), '.'),
      message ? errorText(error, message) : null,
    ];
  }
  const lacksKey = !keyId && impliedKey && sequence.key === impliedKey && sequence.initial[region]?.state === '';
  return [
    errorText(error, message),
    keyState(call, message, sequence),
    lacksKey ? missingKey(impliedKey, region) : null,
    error === 'ThrottlingException' ? paragraph('The request exceeded a quota. No fault rule throttled it.') : null,
  ];
}

/**
 * Renders the cause, or nothing for a request that succeeded without a fault.
 * @param {import('./requests.js').RequestData} request
 * @param {import('./ui.js').Context['run']} run
 */
export function cause({ call, audit, rules, sequence }, run) {
  if (!call || (call.status === 200 && !call.injected)) return null;
  const failedByItself = call.status !== 200 && ['', 'latency'].includes(call.injected);
  return el('section', { id: 'cause' }, el('h2', null, 'Cause'),
    call.injected ? injectedCause(call, rules, run) : null,
    failedByItself ? naturalCause(call, audit.record, sequence) : null,
    !failedByItself && call.error ? errorText(call.error, audit.record?.errorMessage ?? call.message ?? '') : null);
}
