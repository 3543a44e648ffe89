// Builds the sequence diagram of one outcome of a `together` block.
import { stateName } from './diagram.js';

/**
 * The types below mirror the JSON of package modelcheck.
 * @typedef {{region: string, state: string, role?: string}} Key
 * @typedef {{region: string, call?: number, response?: {code?: string, keyState?: string}, precheck?: string, from?: string,
 *   message?: string, timer?: string, fault?: string, events?: string[], key?: Key}} Step
 * @typedef {{calls: Array<{operation: string}>, regions: string[], initial: Key[], provenance: string,
 *   fault?: {step: string, stopped?: string[]}}} Race
 */

/** @type {(key: Key) => import('./diagram.js').KeyState} */
const keyState = ({ state, role }) => ({ state: state === 'missing' ? '' : state, role });

/** @type {(message: string, events?: string[]) => string} A receiver can apply a key record in one step, and its material in a later one. */
const messageName = (message, events) => message.replace(/ with \d.*/, events?.includes('MaterialImported') ? ' and key material' : '');

/** @type {(keys: Key[]) => string} */
const describe = (keys) => keys.map((key) => `${stateName(keyState(key))} in ${key.region}`).join('; ');

/** @type {(step: string, stopped: string[]) => import('./diagram.js').Row[]} The fault's band, and the Regions that it stops. */
const faultRows = (step, stopped) => [
  { kind: 'fault', region: '', label: `The fault begins, and lasts: ${step}` },
  ...stopped.map((region) => /** @type {import('./diagram.js').Row} */ ({ kind: 'commit', region, label: 'The Region is down', state: { state: 'silent' } })),
];

/**
 * @param {Race} race
 * @param {{steps: Step[], keys: Key[], healed?: Key[][]}} outcome
 * @param {number} index The outcome's position in the table, from 0.
 * @param {Record<string, string>} ownChoices By type of event, the line for a step that is not known of AWS.
 * @returns {import('./diagram.js').Sequence}
 */
export function outcomeSequence(race, { steps, keys, healed = [] }, index, ownChoices) {
  /** @type {import('./diagram.js').Row[]} */
  const rows = [];
  const started = new Set();
  for (const { region, call, response, precheck, from, message, timer, fault, events, key } of steps) {
    if (fault) rows.push(...faultRows(fault, race.fault?.stopped ?? []));
    const operation = call ? race.calls[call - 1].operation : '';
    if (call && !started.has(call)) rows.push({ kind: 'request', region, label: operation });
    started.add(call);
    if (precheck) {
      rows.push({ kind: 'message', from: region, region: precheck, label: 'precheck' });
      rows.push({ kind: 'message', from: precheck, region, label: 'rejected', fate: 'failed' });
    }
    if (message) rows.push({ kind: 'message', from, region, label: messageName(message, events) });
    if (key) {
      const ownChoice = events?.map((event) => ownChoices[event.split(/\W/)[0]]).find(Boolean);
      rows.push({ kind: 'commit', region, label: timer ? `Timer: ${timer}` : 'Raft commit', events, ownChoice, state: keyState(key) });
    }
    if (response) {
      const fate = response.code ? 'failed' : 'delivered';
      rows.push({ kind: 'response', region, label: response.code ?? 'OK', fate, note: `for ${operation}` });
    }
  }
  return {
    title: `Outcome ${index + 1} of ${race.calls.map((c) => c.operation).join(' and ')}`,
    summary: [
      `${race.fault ? 'While the fault lasts' : 'In the end'}: ${describe(keys)}.`,
      ...healed.map((result, i) => `${i ? 'Or' : 'After it'}: ${describe(result)}.`),
      `This outcome was ${race.provenance}.`,
    ],
    regions: race.regions,
    initial: Object.fromEntries(race.initial.map((key) => [key.region, keyState(key)])),
    rows,
  };
}
