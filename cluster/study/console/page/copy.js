// Copies what was done on the map, as a scenario or as commands. The server writes the copy and runs it first; see copy.go.
import { ask, copies } from './acts.js';
import { elements, withCode } from './output.js';
import { onSite } from './route.js';
import { draw, state } from './state.js';

const { button, div, p } = elements;

/** @type {{ text: string, clicks: number }} Why the last attempt copied nothing, and how many clicks it covered. */
let refusal = { text: '', clicks: 0 };

/** @type {(shell: boolean) => Promise<string>} */
async function copy(shell) {
  const clicks = state.clicks.filter((click) => !click.pending);
  const result = await ask('copy', { clicks, shell, server: onSite() ? '' : location.origin })
    .catch((/** @type {Error} */ error) => ({ refusal: error.message }));
  refusal = { text: result.refusal ?? '', clicks: state.clicks.length };
  draw();
  if (result.refusal) throw new Error('see below');
  return result.text;
}

function clear() {
  refusal = { text: '', clicks: 0 };
  draw({ clicks: [] });
}

/** @returns {import('./output.js').VNode | null} The buttons that copy the session, once it has begun. */
export function yourActions() {
  if (!state.clicks.length) return null;
  const refused = refusal.text && refusal.clicks === state.clicks.length;
  return div({ class: 'deeds' },
    p('Your actions: ', copies(() => copy(true), 'Copy as commands'), ' ', copies(() => copy(false), 'Copy as a scenario'), ' ',
      button({ type: 'button', class: 'plain', onClick: clear }, 'Clear')),
    refused ? p({ id: 'not-copied', class: 'fail', role: 'alert' },
      withCode(`Nothing was copied. ${refusal.text} Clear starts a new session from the present state.`)) : null);
}
