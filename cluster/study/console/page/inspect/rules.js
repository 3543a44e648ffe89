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
 * Renders the button that makes the next such request fail, as this one did if it failed. The server derives the rule.
 * @param {Context['run']} run
 * @param {import('./requests.js').Call} call
 */
export function failAgainButton(run, call) {
  if (!call.failAgain) return null;
  const add = () => run('Add rule', async () => (await send('POST', 'inspect/api/fail-again', call)).id);
  return button(call.status === 200 ? 'Fail next time' : 'Fail again', add, { class: 'again', title: `Add the rule: ${call.failAgain}` });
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
