// The lag profile that the cluster started with, as one line in the page's header.
import { activeLag, describeLag, isSetting, removeButton } from './injected.js';
import { elements } from './output.js';

const { code, details, div, p, summary } = elements;

/**
 * Closes the panel at Escape, which would otherwise leave an open lesson.
 * @param {KeyboardEvent & {currentTarget: HTMLDetailsElement}} event
 */
function closeAtEscape(event) {
  const line = event.currentTarget;
  if (event.key !== 'Escape' || !line.open) return;
  event.stopPropagation();
  line.open = false;
  line.querySelector('summary')?.focus();
}

document.addEventListener('pointerdown', ({ target }) => {
  const line = document.getElementById('lag-setting');
  if (target instanceof Node && !line?.contains(target)) line?.removeAttribute('open');
});

/** @returns {import('./output.js').VNode | null} The profile's name, which unfolds to its delays and a button. */
export function lagSetting() {
  const lag = activeLag();
  if (!lag || !isSetting(lag)) return null;
  const { name, delays } = describeLag(lag);
  return details({ id: 'lag-setting', onKeyDown: closeAtEscape },
    summary(`Lag: ${name}`),
    div(
      p('The cluster started with this lag profile. Its delays are:'),
      delays,
      removeButton(lag, 'Remove the lag'),
      code(lag.command)));
}
