// The console's navigation, and the choice of the view that a URL selects.
import { ask } from './acts.js';
import { elements } from './output.js';
import { inspecting, onSite, routeName } from './route.js';
import { draw } from './state.js';

const { a, li, nav, ul } = elements;

/** @typedef {import('./output.js').VNode} VNode */

/** The tabs, by name. Those marked `server` belong to the inspector. */
const tabs = [
  { name: 'overview', label: 'Overview' },
  { name: 'requests', label: 'Requests', server: true },
  { name: 'keys', label: 'Keys', server: true },
  { name: 'messages', label: 'Replication', server: true },
  { name: 'nodes', label: 'Raft', server: true },
  { name: 'events', label: 'Event log', server: true },
  { name: 'lessons', label: 'Lessons' },
  { name: 'editor', label: 'Editor', href: '#editor' },
];

/** The tab that shows the map. A key or a past time, #KEY@TIME, stays in the tab that opened it. */
let mapTab = 'overview';

/** @type {{ tab: () => string, page: (banner: unknown) => VNode, open: () => void } | undefined} */
let inspector;

/** @returns {boolean} Whether the page offers the lessons. */
export const learning = () => mapTab === 'lessons';

/** @type {(banner: unknown) => VNode | undefined} Renders the inspector's view, below the banner. */
export const inspection = (banner) => inspector?.page(banner);

/**
 * Renders the tabs.
 * @param {boolean} inLesson Whether a lesson is open, which is then what the map shows.
 * @param {() => void} leaveLesson
 * @returns {VNode}
 */
export function navigation(inLesson, leaveLesson) {
  let current = inLesson ? 'lessons' : mapTab;
  if (location.hash === '#editor') current = 'editor';
  if (inspecting()) current = inspector?.tab() ?? '';
  return nav({ 'aria-label': 'Views' }, ul(
    tabs.filter((tab) => !tab.server || !onSite()).map(({ name, label, href }) => li(a({
      href: href ?? `#/${name}`,
      'aria-current': name === current ? 'page' : undefined,
      onClick: inLesson && name === 'overview' ? leaveLesson : undefined,
    }, label))),
    onSite() ? li(a({ href: 'gallery.html' }, 'Compare')) : null));
}

async function route() {
  const name = routeName();
  if (name === 'overview' || name === 'lessons') mapTab = name;
  if (inspecting()) inspector ??= await import('./inspect/main.js');
  inspector?.open();
  document.title = 'Meridian';
  draw();
}

/** @returns {Promise<string>} The tab for a URL without a fragment. */
async function firstTab() {
  if (onSite() || new URLSearchParams(location.search).has('story')) return 'lessons';
  if (location.pathname.includes('/console/inspect')) return 'requests';
  try {
    /** @type {import('./inspect/nodes.js').RaftGroup[]} */
    const groups = await ask('inspect/api/nodes');
    const underServe = groups.some((group) => group.nodes.some((node) => node.shared));
    if (!underServe) return 'nodes';
    const { total } = await ask('inspect/api/requests');
    return total ? 'requests' : 'lessons';
  } catch {
    return 'overview'; // it explains the error, or asks for the access code
  }
}

/** Opens the view that the URL selects, and follows the URL from then on. */
export async function startNavigation() {
  if (!location.href.includes('#')) {
    const tab = await firstTab();
    if (!location.hash) history.replaceState(null, '', `#/${tab}`);
  }
  addEventListener('hashchange', route);
  // Following the skip link would replace the URL fragment, and so leave the view.
  document.querySelector('.skip')?.addEventListener('click', (event) => {
    event.preventDefault();
    (document.getElementById('source') ?? document.querySelector('main'))?.focus();
  });
  await route();
}
