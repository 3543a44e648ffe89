// Shows why a request failed, or how a fault changed it. The explanation is that of `meridian explain`.
import { withCode } from '../output.js';
import { ruleTable } from './rules.js';
import { el, link } from './ui.js';

/** @type {(...content: unknown[]) => unknown} */
const paragraph = (...content) => el('p', null, ...content);

/**
 * Renders the cause, or nothing for a request that succeeded without a fault.
 * @param {import('./requests.js').RequestData} request
 * @param {import('./ui.js').Context['run']} run
 */
export function cause({ call, audit: { record, explained }, rules }, run) {
  const error = call ? call.error : record?.errorCode;
  if (!error && (!call || (call.status === 200 && !call.injected))) return null;
  const message = record?.errorMessage ?? call?.message;
  const rule = rules.find((r) => r.id === call?.rule);
  const ruleIsGone = call?.rule && !rule;
  const region = call?.region ?? '';
  const unserved = call && !call.injected && (!call.status || call.status >= 500);
  return el('section', { id: 'cause' }, el('h2', null, 'Cause'),
    error ? paragraph(el('b', null, error), message ? withCode(`: ${message}`) : null) : null,
    explained?.cause ? paragraph(withCode(explained.cause), ruleIsGone ? ' The rule has since been removed.' : null) : null,
    explained?.next && !ruleIsGone ? paragraph(el('b', null, 'Next: '), withCode(explained.next)) : null,
    call?.injected === 'stale-read' ? paragraph('See the ', link(`latest changes in ${region}`, 'events', { region }), '.') : null,
    unserved ? paragraph('See the Region\'s ', link('Raft nodes', 'nodes', { region }), '.') : null,
    rule ? ruleTable([rule], run) : null);
}
