// The page: asks the console for news, and draws them.
import { ask, listen, menu, performAll } from './acts.js';
import { yourActions } from './copy.js';
import { editing, editor } from './editor.js';
import { banner, faultList, followFaults, neededParts, showsStatus } from './injected.js';
import { keyPage, learn as learnKey } from './key.js';
import { lagSetting } from './lagsetting.js';
import { logStage, showsLogs } from './lessonview.js';
import { healActions } from './links.js';
import { inspection, learning, navigation, startNavigation } from './navigation.js';
import { inspecting } from './route.js';
import { stage } from './stage.js';
import { at, beat, chosen, draw, go, now as regionTime, show, span, state, tags } from './state.js';
import { guess, headline, leave, learn as learnLesson, lessonBanner, onward, part, play, shelf, tell, yours } from './tell.js';
import { happened, learn as learnHistory, present, step } from './time.js';

const { aside, button, div, header, i: mark, li, p, path, span: text, svg, ul } = tags;
const patience = 1500; // ms without an answer after which the page says so

/**
 * Adds what the page last knew of the Regions that are down, if the table lacks it.
 * @param {typeof state.keys} keys
 * @returns {typeof state.keys}
 */
function withLastKnown(keys) {
  if (!keys.silent.length || keys.regions.join() !== state.keys.regions.join()) return keys;
  for (const old of state.keys.rows) {
    const known = old.members.map((m, i) => (keys.silent.includes(keys.regions[i]) && !m?.promised ? m : null));
    if (!known.some(Boolean)) continue;
    const row = keys.rows.find((r) => r.key === old.key && r.account === old.account);
    if (row) row.members = row.members.map((m, i) => m ?? known[i]);
    else if (!keys.omitted) keys.rows.push({ ...old, members: known });
  }
  return keys;
}

// take has what to do with each part of the news.
const take = {
  status: (status) => { draw({ status, statusAt: state.beats.length ? regionTime() : 0, lost: null }); if (!at()) learnKey(); },
  keys: (keys) => { draw({ keys: withLastKnown(keys) }); if (!at()) learnKey(); },
  events: learnHistory,
  pulse({ whole, list }) { beat(); draw({ beats: [...(whole ? [] : state.beats), ...list].slice(-5) }); },
  lesson: learnLesson,
};

let asking = false; // for the past, one time after another

// travel shows the time that the address names.
async function travel() {
  draw();
  learnKey();
  const time = at();
  if (asking) return;
  asking = time > 0;
  const then = time ? { at: time, ...await ask(`moment?at=${time}`).catch((e) => ({ why: `The state at that time cannot be read: ${e.message}` })) } : null;
  asking = false;
  if (at() === time) draw({ then });
  else travel();
}

// follow takes news while the page is open.
async function follow() {
  let marks = {}; // of what the page has
  for (let silent = 0; ;) {
    if (document.hidden) await new Promise((seen) => { document.addEventListener('visibilitychange', seen, { once: true }); });
    const parts = neededParts();
    const stream = new AbortController();
    const watch = setInterval(() => { if (`${neededParts()}` !== `${parts}`) stream.abort(); }, 100);
    const abort = () => stream.abort();
    addEventListener('denied', abort);
    try {
      for await (const news of listen(`live?${new URLSearchParams([...Object.entries(marks), ...parts.map((name) => ['part', name])])}`, stream.signal)) {
        silent = 0;
        if (!state.stories.length) loadLessons();
        for (const [name, { mark, value, error }] of Object.entries(news)) {
          marks[name] = mark;
          if (value) take[name]?.(value);
          else if (name === 'status') draw({ lost: ['The cluster status is unavailable.', error] });
        }
        if (document.hidden) break;
      }
    } catch (e) {
      if (stream.signal.aborted) continue;
      silent ||= Date.now();
      marks = {}; // the next answer has everything
      if (e.closed) draw({ lost: ['Access to the console is denied.', e.message, e.signIn] });
      else if (Date.now() - silent >= patience) draw({ lost: ['Meridian is not responding.', `There has been no response for ${span(Date.now() - silent)}, so this page is stale. Run \`meridian status\` in a terminal for details.`] });
      await new Promise((done) => { setTimeout(done, 1000); });
    } finally {
      clearInterval(watch);
      removeEventListener('denied', abort);
    }
  }
}

// loadLessons keeps at most one request in flight, because each response would start the lesson of the address.
let loadingLessons = false;
async function loadLessons() {
  if (loadingLessons) return;
  loadingLessons = true;
  try {
    draw({ stories: await ask('lessons') });
    begin();
  } finally {
    loadingLessons = false;
  }
}

// begin plays the story that the address names.
function begin() {
  const name = new URLSearchParams(location.search).get('story');
  if (name && !state.lesson.name) play(name);
}

// The theme is the system's until the user chooses one.
const dark = matchMedia('(prefers-color-scheme: dark)');
function theme(wish) {
  if (wish) localStorage.setItem('theme', wish);
  document.documentElement.dataset.theme = localStorage.getItem('theme') ?? (dark.matches ? 'dark' : 'light');
  draw();
}
dark.addEventListener('change', () => theme());

const page = () => {
  const now = document.documentElement.dataset.theme;
  return [
    header(svg({ viewBox: '0 0 22 22', 'aria-hidden': true }, path({ d: 'M1.5 11a9.5 9.5 0 1 0 19 0a9.5 9.5 0 1 0 -19 0M7 11a4 9.5 0 1 0 8 0a4 9.5 0 1 0 -8 0M1.5 11h19' })),
      p(tags.b('Meridian'), ' ', text('an AWS KMS emulator')),
      editing() || state.lost ? null : lagSetting(),
      navigation(Boolean(part() || state.over), leave),
      button({ type: 'button', class: 'plain', onClick: () => theme(now === 'dark' ? 'light' : 'dark') }, now === 'dark' ? 'Light' : 'Dark'),
      state.loading < 1 ? tags.progress({ value: state.loading, 'aria-label': 'The engine is loading' }) : null, menu()),
    editing() && !state.lost?.[2] ? [lessonBanner(), editor()] : inspecting() && !state.lost?.[2] ? [lessonBanner(), inspection(banner(showsStatus() ? headline() : null))] : div({ id: 'app', class: `${at() ? 'past' : ''} ${part() ? 'lesson' : ''}` },
      tell(present()),
      state.lost?.[2] ? null : showsLogs() && !chosen() && (!at() || state.back !== null) ? logStage(yours() && part(), () => onward(1)) : stage(chosen() ? keyPage() : null, happened()),
      aside(part() && !at() ? faultList() : null, learning() ? shelf() : null,
        part() ? null : yourActions(),
        ul({ class: 'legend', 'aria-label': 'Legend' }, li(mark({ class: 'hatch' }), 'injected fault'), li(mark({ class: 'wait' }), 'replication pending'), li(mark({ class: 'fail' }), 'request failed')),
        p({ class: 'soft' }, 'The manual is in the repository: start with docs/console.md.'),
        p({ class: 'soft' }, 'Meridian is not affiliated with Amazon Web Services.'))),
  ];
};

addEventListener('hashchange', travel);
// The second click of a double click would repeat an action, or hit the button that has replaced the first. Pages may be turned quickly.
addEventListener('click', (e) => {
  if (e.detail < 2 || !e.target.closest('button:not(.turns, .back)')) return;
  e.preventDefault();
  e.stopPropagation();
}, true);
addEventListener('keydown', (e) => {
  if (editing() || inspecting() || e.target.matches('input, select, textarea') || e.ctrlKey || e.metaKey || e.altKey || e.target.closest('#menu')) return;
  const does = {
    '[': () => step(-1), ']': () => step(1), n: () => go(0), h: () => part() || performAll(healActions(state.status?.faults ?? [])), '/': () => document.getElementById('find')?.focus(),
    ...(part() || state.over ? { ArrowRight: () => document.querySelector('#next.turns')?.click(), ArrowLeft: () => onward(-1), Escape: leave, 1: () => guess(0), 2: () => guess(1), 3: () => guess(2) } : {}),
  }[e.key.length > 1 ? e.key : e.key.toLowerCase()];
  if (!does) return;
  e.preventDefault();
  does();
});
setInterval(() => { if (!document.hidden && (state.status?.faults.length || state.status?.waiting.length || at() || part())) draw(); }, 1000); // what waits grows older
document.addEventListener('loading', ({ detail }) => draw(detail > 0 ? { loading: detail } : { lost: ['The simulation failed to start.', detail] }));
theme();
travel();
follow();
followFaults();
startNavigation().then(() => { show(page); draw(); });
