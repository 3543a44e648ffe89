// Fault rules: their list, the form that adds one, and the rule that fails a request again.
import { draw } from '../state.js';
import { send } from './api.js';
import { button, el, form, input, select, table } from './ui.js';

/** @typedef {{ id: string, effect: string, hits: number } & Record<string, unknown>} Rule */
/** @typedef {import('./ui.js').Context} Context */

/** @type {(label: string, name: string, placeholder: string) => unknown} */
const field = (label, name, placeholder) => input(label, name, '', { placeholder });

const message = () => field('Message', 'message', 'typical of the error');

/** @type {Record<string, () => unknown[]>} The fields that apply to each effect. */
const effectFields = {
  throttle: () => [message()],
  error: () => [field('Error code', 'error', 'KMSInternalException'), message()],
  latency: () => [input('Delay', 'latency', '', { placeholder: '200ms', required: true })],
  'lost-response': () => [],
  'stale-read': () => [field('Hidden operation', 'after', 'any, such as CreateGrant'), field('Resulting error', 'error', 'any')],
  outage: () => [select('Mode', 'mode', ['fail', 'refuse', 'hang']), message()],
  'short-page': () => [],
};

let chosenEffect = 'throttle';

/** @type {(run: Context['run'], rule: object) => void} */
const addRule = (run, rule) => run('Add rule', async () => (await send('POST', 'inspect/api/rules', rule)).id);

/** @type {(run: Context['run'], rule: Rule) => unknown} */
const removeRuleButton = (run, { id }) => button('Remove', () => run(`Remove rule ${id}`, async () => {
  await send('DELETE', `inspect/api/rules/${encodeURIComponent(id)}`);
}), { 'aria-label': `Remove rule ${id}` });

/** @type {(rule: Rule) => string} */
const ruleSettings = (rule) => Object.entries(rule).filter(([name]) => !['id', 'effect', 'hits'].includes(name))
  .map(([name, v]) => `${name}: ${typeof v === 'string' ? v : JSON.stringify(v)}`).join(', ') || 'all requests';

/**
 * Returns the key that a rule for a request must name: '' if the request is about none, and undefined if no rule can
 * tell it from the requests for other keys.
 * @param {import('./requests.js').Call} call
 * @returns {string | undefined}
 */
function ruleKey({ operation, keyId, targetKey, impliedKey, error }) {
  if (operation === 'CreateKey') return ''; // its key comes from the response
  const key = keyId || targetKey || impliedKey;
  const lacksItsKey = ['Decrypt', 'ReEncrypt'].includes(operation) || /^(Validation|Serialization)/.test(error);
  if (!key) return lacksItsKey ? undefined : '';
  return /(^|:)alias\/[\w/:-]+$|(^|:key\/)(mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$/.test(key) ? key : undefined;
}

/**
 * Renders the button that makes the next such request fail, as this one did if it failed. There is none if the rule
 * would also fail the requests of other accounts or for other keys.
 * @param {Context['run']} run
 * @param {import('./requests.js').Call} call
 */
export function failAgainButton(run, call) {
  const { operation, region, account, status, error, injected } = call;
  const key = ruleKey(call);
  if (!operation || !account || key === undefined) return null;
  /** @type {object} */
  let effect = { effect: 'error', error };
  if (error === 'ThrottlingException') effect = { effect: 'throttle' };
  if (!status) effect = injected === 'lost-response' ? { effect: injected } : { effect: 'outage', mode: 'refuse' };
  const rule = { ...effect, operation, region, account, key, count: 1, attempts: 'all' };
  return button(status === 200 ? 'Fail next time' : 'Fail again', () => addRule(run, rule), {
    class: 'again', title: `Add a rule that fails the next ${operation} like this one, with its retries`,
  });
}

/** @param {Context} context */
export function ruleForm({ regions, run }) {
  /** @param {import('./ui.js').Params} values */
  const submit = (values) => {
    const set = Object.entries(values).filter(([, v]) => v);
    addRule(run, Object.fromEntries(set.map(([name, v]) => [name, name === 'count' ? Number(v) : v])));
  };
  const onChange = (/** @type {Event} */ event) => {
    chosenEffect = /** @type {HTMLSelectElement} */ (event.target).value;
    draw();
  };
  return el('details', { id: 'add-rule' }, el('summary', null, 'Add a fault rule (Meridian only)'), form('rule', 'Add rule', submit,
    select('Effect', 'effect', Object.keys(effectFields), chosenEffect, { onChange }),
    el('div', { class: 'contents' }, effectFields[chosenEffect]()),
    field('Operation', 'operation', 'any'),
    select('Region', 'region', ['', ...regions]),
    field('Key', 'key', 'any'),
    input('Count', 'count', '', { type: 'number', min: 1, placeholder: 'unlimited' }),
    field('Expires after', 'for', 'never, or 30s')));
}

/**
 * Lists rules with their hits.
 * @param {Rule[]} rules
 * @param {Context['run']} run
 */
export const ruleTable = (rules, run) => table('fault rules', rules, (r) => r.id, {
  Rule: (r) => r.id,
  Effect: (r) => el('b', null, r.effect),
  Settings: ruleSettings,
  Hits: (r) => r.hits,
  Actions: (r) => removeRuleButton(run, r),
});
