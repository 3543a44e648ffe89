// Tells the reader of a lesson that the page's steps have not finished, because its sentence describes their result.
import { elements } from './output.js';
import { draw } from './state.js';

const { p } = elements;

/** Most steps end sooner than this, and need no notice. */
const quietMillis = 600;

/** The step that the page last saw in progress, and whether it has lasted for quietMillis. */
let current = { step: '', slow: false };

/** @type {(step: string) => string} */
function sentence(step) {
  const [verb, place, operation] = step.split(/\s+/);
  if (verb === 'in') return `Waiting for ${place} to respond to ${operation}…`;
  if (['again', 'import', 'aws'].includes(verb)) return 'Waiting for the response…';
  return 'Waiting for the cluster to finish this step…';
}

/**
 * @param {string} step The scenario's line or the reader's command that is in progress, or '' if there is none.
 * @returns {import('./output.js').VNode} A live region, which is empty unless the step is slow.
 */
export function progress(step) {
  if (step !== current.step) {
    const started = { step, slow: current.slow && current.step !== '' }; // no gap between two steps
    current = started;
    setTimeout(() => {
      started.slow = true;
      draw();
    }, quietMillis);
  }
  return p({ id: 'progress', class: 'wait', role: 'status' }, step && current.slow ? sentence(step) : null);
}
