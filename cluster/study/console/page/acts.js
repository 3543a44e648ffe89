// How the page asks the console, and what people can do: each act is a command that they could have typed.
import { meridianOnly } from './output.js';
import { at, draw, state, tags } from './state.js';

const { b, button, code, p } = tags;

// The code opens the console where not everybody may use it. It comes in the address, which `meridian console` prints.
// Every tab of this browser then has it, once the console has accepted it.
let offered = '';
export const useCode = (text) => { offered = text.trim().replace(/^.*#code=/, ''); };
function takeCode(viewBefore) {
  if (!location.hash.startsWith('#code=')) return;
  useCode(location.hash);
  history.replaceState(null, '', location.pathname + location.search + viewBefore);
}
takeCode('');
addEventListener('hashchange', (e) => takeCode(e.oldURL ? new URL(e.oldURL).hash : ''));

// send sends a request with the code. The header also keeps pages of other origins out.
async function send(path, init) {
  const kept = localStorage.getItem('code');
  const sent = offered || kept || '1';
  // The encoding keeps a wrong code from being an invalid header.
  const answer = await fetch(`/_meridian/console/${path}`, { ...init, headers: { ...init.headers, 'Meridian-Console': encodeURIComponent(sent) } });
  if (answer.ok && sent === offered) {
    localStorage.setItem('code', sent);
    offered = '';
  }
  if (answer.status !== 401 || !kept || sent === kept) return answer;
  if (sent === offered) offered = '';
  return send(path, init);
}

const refusal = (value, status) => Object.assign(new Error(value.error), { code: value.code, closed: status === 403 || status === 401, signIn: status === 401 });

// listen yields the console's news, one after another, until the console ends.
export async function* listen(path, signal) {
  if (globalThis.world) {
    yield await ask(path);
    return;
  }
  const answer = await send(path, { headers: { Accept: 'text/event-stream' }, signal });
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

// ask asks the console. A page without a server has a world of its own.
export async function ask(path, body, method = body ? 'POST' : 'GET') {
  if (globalThis.world) {
    const { status, text } = await globalThis.world(path, Object.keys(body ?? {}).length ? JSON.stringify(body) : '');
    const value = JSON.parse(text);
    if (status !== 200) throw refusal(value, status);
    return value;
  }
  const answer = await send(path, { method, body: body && JSON.stringify(body) });
  if (answer.status === 401) dispatchEvent(new Event('denied')); // the code has expired, which an open stream does not notice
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

const underWay = new Set(); // command lines; pressing a button again meanwhile does nothing

// perform does something. What came of it stands below the sentence, and as a bubble at the Region that said it.
export const perform = (act) => performAll([act]);

// performAll performs the acts of one click in turn. It stops at the first that fails, so that its error stays on the page.
export async function performAll(acts) {
  if (at() || !acts.length) return; // the past can be looked at, not changed
  const name = commandSummary(acts);
  if (underWay.has(name)) return;
  underWay.add(name);
  const waiting = (act) => ({ act, line: commandLine(act), answer: 'Waiting for the response…', pending: true });
  draw({ deed: waiting(acts[0]) });
  const request = acts.find((act) => act.do === 'call');
  const click = { request, key: request?.input.KeyId, pending: true }; // see session.go
  if (!state.lesson.playing) { // a lesson has its own script
    state.clicks.push(click);
    click.before = await ask('observe', { keys: [...new Set(state.clicks.map((c) => c.key).filter(Boolean))] }).catch(() => null);
  }
  for (const act of acts) {
    const deed = waiting(act);
    draw({ deed });
    try {
      const { said, output, says } = await ask('act', act);
      Object.assign(deed, { output, says, answer: says ? says.text : said.join('\n') });
      click.key ??= output?.KeyMetadata?.KeyId;
    } catch (e) {
      Object.assign(deed, { error: e.message, answer: e.message });
      Object.assign(click, { failed: true, code: e.code });
    }
    deed.pending = false;
    if (deed.error) break;
  }
  click.pending = false;
  underWay.delete(name);
  draw();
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
