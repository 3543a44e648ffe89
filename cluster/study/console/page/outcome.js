// Builds the sequence diagram of one outcome of a `together` block.
import { stateName } from './diagram.js';

/**
 * The types below mirror the JSON of package modelcheck.
 * @typedef {{region: string, state: string, role?: string}} Key
 * @typedef {{region: string, call?: number, response?: {code?: string, keyState?: string}, precheck?: string, from?: string,
 *   message?: string, timer?: string, events?: string[], key?: Key}} Step
 * @typedef {{calls: Array<{operation: string}>, regions: string[], initial: Key[]}} Race
 */

/** @type {(key: Key) => import('./diagram.js').KeyState} */
const keyState = ({ state, role }) => ({ state: state === 'missing' ? '' : state, role });

/** @type {(message: string) => string} */
const messageName = (message) => message.replace(/ with 0 key material.*/, '').replace(/ with \d.*/, ' and key material');

/**
 * @param {Race} race
 * @param {{steps: Step[]}} outcome
 * @param {number} index The outcome's position in the table, from 0.
 * @param {Record<string, string>} ownChoices By type of event, the line for a step that is not known of AWS.
 * @returns {import('./diagram.js').Sequence}
 */
export function outcomeSequence(race, { steps }, index, ownChoices) {
  /** @type {import('./diagram.js').Row[]} */
  const rows = [];
  const started = new Set();
  const final = new Map(race.initial.map((key) => [key.region, key]));
  for (const { region, call, response, precheck, from, message, timer, events, key } of steps) {
    const operation = call ? race.calls[call - 1].operation : '';
    if (call && !started.has(call)) rows.push({ kind: 'request', region, label: operation });
    started.add(call);
    if (precheck) {
      rows.push({ kind: 'message', from: region, region: precheck, label: 'precheck' });
      rows.push({ kind: 'message', from: precheck, region, label: 'rejected', fate: 'failed' });
    }
    if (message) rows.push({ kind: 'message', from, region, label: messageName(message) });
    if (key) {
      const ownChoice = events?.map((event) => ownChoices[event.split(/\W/)[0]]).find(Boolean);
      rows.push({ kind: 'commit', region, label: timer ? `Timer: ${timer}` : 'Raft commit', events, ownChoice, state: keyState(key) });
      final.set(region, key);
    }
    if (response) {
      const fate = response.code ? 'failed' : 'delivered';
      rows.push({ kind: 'response', region, label: response.code ?? 'OK', fate, note: `for ${operation}` });
    }
  }
  return {
    title: `Outcome ${index + 1} of ${race.calls.map((c) => c.operation).join(' and ')}`,
    summary: [`In the end: ${[...final.values()].map((key) => `${stateName(keyState(key))} in ${key.region}`).join('; ')}.`],
    regions: race.regions,
    initial: Object.fromEntries(race.initial.map((key) => [key.region, keyState(key)])),
    rows,
  };
}
