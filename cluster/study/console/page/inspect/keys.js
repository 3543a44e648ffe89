// The key list.
import { get } from './api.js';
import { el, filters, input, link, note, pager, silentRegions, table } from './ui.js';

/** @typedef {{ role: string, state: string, aliases?: string[], behind?: boolean, promised?: boolean }} KeyCell */
/** @typedef {{ key: string, account: string, spec: string, members: (KeyCell | null)[] }} KeyRow */

/** @type {(cell: KeyCell | null, silent: boolean) => unknown} */
function keyCell(cell, silent) {
  if (!cell) return null;
  if (silent) return el('span', { class: 'soft' }, `last known: ${cell.state}, ${cell.role.toLowerCase()}`);
  if (cell.promised) return el('span', { class: 'wait' }, 'replica pending');
  return [`${cell.state}, ${cell.role.toLowerCase()}`, cell.behind ? el('span', { class: 'wait' }, ', out of date') : null];
}

/** @type {import('./ui.js').View<import('./api.js').Page<KeyRow> & { regions: string[], silent: string[] }>} */
export const keys = {
  tab: 'keys',
  title: () => 'Keys',
  load: (params) => get('keys', params),
  controls: ({ params }) => [
    note('Deleted keys are not listed. Their history remains in the ', link('event log', 'events'), '.'),
    filters('keys', input('Key ID, ARN or alias', 'key', params.key)),
  ],
  render: (list, { params }) => [
    silentRegions(list.silent),
    table('keys', list.rows, (k) => `${k.account} ${k.key}`, {
      Key: (k) => [link(el('code', null, k.key), 'key', { key: k.key, account: k.account }), el('small', null, `${k.spec}, account ${k.account}`)],
      Aliases: (k) => [...new Set(k.members.flatMap((m) => m?.aliases ?? []))].join(', '),
      ...Object.fromEntries(list.regions.map((region, i) => [
        region, (/** @type {KeyRow} */ k) => keyCell(k.members[i], list.silent.includes(region)),
      ])),
    }),
    pager(list, 'keys', params),
  ],
};
