// How the page asks the console, and what people can do: each act is a command that they could have typed.
import { meridianOnly } from './output.js';
import { at, draw, state, tags } from './state.js';

const { b, button, code, p } = tags;

// The code opens the console where not everybody may use it. It comes in the address, which `meridian console` prints.
// Every tab of this browser then has it.
export const useCode = (text) => localStorage.setItem('code', text.trim().replace(/^.*#code=/, ''));
function takeCode(viewBefore) {
  if (!location.hash.startsWith('#code=')) return;
  useCode(location.hash);
  history.replaceState(null, '', location.pathname + location.search + viewBefore);
}
takeCode('');
addEventListener('hashchange', (e) => takeCode(e.oldURL ? new URL(e.oldURL).hash : ''));
// The encoding keeps a wrong code from being an invalid header.
export const headers = () => ({ 'Meridian-Console': encodeURIComponent(localStorage.getItem('code') ?? '') || '1' });

const refusal = (value, status) => Object.assign(new Error(value.error), { closed: status === 403 || status === 401, signIn: status === 401 });

// listen yields the console's news, one after another, until the console ends.
export async function* listen(path, signal) {
  if (globalThis.world) {
    yield await ask(path);
    return;
  }
  const answer = await fetch(`/_meridian/console/${path}`, { headers: { ...headers(), Accept: 'text/event-stream' }, signal });
  if (!answer.ok) throw refusal(await answer.json(), answer.status);
  const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let text = ''; ;) {
      const { done, value } = await reader.read();
      if (done) return;
      const events = (text + value).split('\n\n');
      text = events.pop();
      for (const event of events) yield JSON.parse(event.slice('data: '.length));
    }
  } finally {
    reader.cancel().catch(() => {}); // it fails if the stream has
  }
}

// ask asks the console. The header keeps pages of other origins out. A page without a server has a world of its own.
export async function ask(path, body, method = body ? 'POST' : 'GET') {
  if (globalThis.world) {
    const { status, text } = await globalThis.world(path, Object.keys(body ?? {}).length ? JSON.stringify(body) : '');
    const value = JSON.parse(text);
    if (status !== 200) throw new Error(value.error);
    return value;
  }
  const answer = await fetch(`/_meridian/console/${path}`, { method, body: body && JSON.stringify(body), headers: headers() });
  const value = await answer.json();
  if (!answer.ok) throw refusal(value, answer.status);
  return value;
}

// dashed is a name of the API as the AWS CLI writes it: KeyId is key-id.
const dashed = (name) => name.replace(/(?<=[a-z])(?=[A-Z])/g, '-').toLowerCase();

// commandLine is what people would type for an act.
export function commandLine(act) {
  if (act.do === 'call') {
    const caller = act.account && !/^0+$/.test(act.account) ? `AWS_ACCESS_KEY_ID=${act.account} ` : '';
    const fields = Object.entries(act.input).map(([name, v]) => ` --${dashed(name)}${v === true ? '' : ` ${v}`}`).join('');
    return `${caller}aws kms ${dashed(act.call)} --region ${act.at[0]}${fields}`;
  }
  return ['meridian', act.do, ...act.at, act.latency && `--latency ${act.latency}`, act.p && `--probability ${act.p}`, act.oneWay && '--one-way'].filter(Boolean).join(' ');
}

// commandSummary is the command line of the first act, and the number of the others.
export const commandSummary = ([first, ...rest]) => commandLine(first) + (rest.length ? ` # and ${rest.length} more` : '');

// advised is the act by which the cluster's diagnosis says to start or resume something in a Region; undefined: it does not say so.
export function advised({ diagnosis = [] }, does, region) {
  const targets = diagnosis.map((x) => x.next?.split(' ') ?? []).filter(([verb]) => verb === does).flatMap((words) => words.slice(1));
  const where = [...new Set(targets)].filter((name) => name.split('/')[0] === region);
  return where.length ? { do: does, at: where } : undefined;
}

// known are the keys that the deeds have touched: their accounts, by id.
export const known = () => new Map(state.deeds.flatMap(({ act, output }) => [act.input?.KeyId, output?.KeyMetadata?.KeyId].filter(Boolean).map((id) => [id, act.account])));

// observe returns the status, and what the Regions have of those keys. What the page shows can be a second old, so it asks.
export const observe = () => ask('observe', { keys: [...known()].map(([id, account]) => ({ id, account })) }).catch(() => ({ status: state.status, keys: state.keys }));

const underWay = new Set(); // command lines; pressing a button again meanwhile does nothing

// perform does something. What came of it stands below the sentence, and as a bubble at the Region that said it.
export async function perform(act) {
  if (at()) return; // the past can be looked at, not changed
  const deed = { act, line: commandLine(act), answer: 'Waiting for the response…', pending: true };
  if (underWay.has(deed.line)) return;
  underWay.add(deed.line);
  draw({ deed });
  if (!state.lesson.playing) { // a lesson has its own script
    state.deeds.push(deed);
    deed.saw = await observe();
  }
  try {
    const { said, output, says } = await ask('act', act);
    Object.assign(deed, { output, says, answer: says ? says.text : said.join('\n') });
  } catch (e) {
    Object.assign(deed, { error: e.message, answer: e.message });
  }
  deed.pending = false;
  underWay.delete(deed.line);
  draw();
}

// performAll performs acts in turn. It stops at the first that fails, so that its error stays on the page.
export async function performAll(acts) {
  for (const act of acts) {
    await perform(act);
    if (state.deed?.error) return;
  }
}

// copies is a button that copies a text.
export const copies = (text, name = 'Copy') => button({
  type: 'button', class: 'plain', onClick: async ({ currentTarget: e }) => {
    let shown = 1500;
    try {
      await navigator.clipboard.writeText(await text());
      e.textContent = 'Copied';
    } catch (error) {
      e.textContent = `Not copied: ${error.message}`;
      shown = 8000;
    }
    setTimeout(() => { e.textContent = name; }, shown);
  },
}, name);

// choose opens a menu at an element. A choice has a name and an act or a list of acts, and shows the command that does the same; or it opens another menu.
export const choose = (title, choices) => ({ currentTarget: e }) => {
  draw({ menu: { title, choices, near: e.getBoundingClientRect() } });
  requestAnimationFrame(() => requestAnimationFrame(() => document.querySelector('#menu button')?.focus()));
};

export function menu() {
  const { title, choices, near } = state.menu ?? {};
  return tags.div({
    id: 'menu', popover: 'auto', role: 'group', 'aria-label': title,
    ref: (e) => { if (e && state.menu && !e.matches(':popover-open')) e.showPopover(); },
    // The toggle event would come too late: a redraw before it would open the menu again.
    onBeforeToggle: (e) => { if (e.newState === 'closed') draw({ menu: null }); },
    onKeyDown: (e) => {
      const step = { ArrowDown: 1, ArrowUp: -1 }[e.key];
      if (!step) return;
      e.preventDefault();
      const all = [...e.currentTarget.querySelectorAll('button')];
      all[(all.indexOf(document.activeElement) + step + all.length) % all.length].focus();
    },
    style: near && { left: `${Math.max(8, Math.min(near.left, innerWidth - 380))}px`, '--top': `${Math.max(8, near.bottom + 4)}px` },
  }, p(title), (choices ?? []).map(([name, act]) => button({
    type: 'button', onClick: (e) => {
      if (typeof act === 'function') return act(e);
      state.menu = null;
      e.currentTarget.closest('#menu').hidePopover();
      performAll([act].flat());
    },
  }, b(name), typeof act === 'function' ? null : [code(commandSummary([act].flat())), ' ', meridianOnly(commandSummary([act].flat()))])));
}
