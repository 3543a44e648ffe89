// The one place that speaks: what to know now, and the one black button.
import { advised, ask, copies, performAll, useCode } from './acts.js';
import { electing, leaderUnknown } from './election.js';
import { faultHeadline, faultList, neededParts, outageHeadline, usersFaults } from './injected.js';
import { lessonList } from './lessonlist.js';
import { foldOnPhone, showsLogs } from './lessonview.js';
import { healActions, linksOf, linkText } from './links.js';
import { learning } from './navigation.js';
import { commandOutput, meridianOnly, roleNotes, withCode } from './output.js';
import { progress } from './progress.js';
import { at, chosen, clock, count, date, draw, go, nameOf, now, place, places, said, span, state, tags } from './state.js';

const { a, b, button, code, details, div, form, h1, h2, input, label, li, ol, p, pre, section, small, span: text, summary, ul } = tags;

const done = new Set(JSON.parse(localStorage.getItem('lessons') ?? '[]')); // lessons that were played to their end here

// begun is how a lesson begins: the step that the reader sees (the story may be a moment behind), the earlier one that is shown again, an
// object that identifies the run, what they guessed, and whether they are through.
const begun = () => ({ step: 0, back: null, run: {}, guess: null, over: false });
Object.assign(state, begun());

const playing = () => state.lesson.name !== '' && !state.over;

// part is the step that the page shows; null: no lesson plays.
export const part = () => (playing() ? state.lesson.parts[state.back ?? state.step] : null);

// yours tells whether the story has come to the task of the step, so that the map has a button for it. Before, it would find the task done
// while it still prepares it.
export const yours = () => Boolean(part()?.yours) && state.back === null && state.lesson.at === state.step && state.lesson.waits;

// first tells whether somebody comes to the page without a server for the first time.
export const first = () => Boolean(globalThis.world) && !done.size && !state.lesson.name && !state.clicks.length && !state.status?.faults.length;

// learn takes what the story says of itself.
export function learn(now) {
  if (now.name === state.leaving && !state.coming) return undefined; // its interrupted step is no failure
  if (!now.name && state.lesson.playing && !state.coming) return draw({ ...begun(), bubble: null, lesson: now }); // it was left
  const other = now.name !== state.lesson.name || now.run !== state.lesson.run || !now.parts.length;
  if (other && !now.playing && !state.coming) return draw({ lesson: { ...state.lesson, names: now.names } }); // somebody else has played it
  if (other) Object.assign(state, begun());
  if (now.parts[state.step]?.yours && now.verdict === 'passed' && state.step === now.parts.length - 1) finish(); // somebody has done it
  else state.step = Math.max(state.step, now.at); // a task was done, or another tab has turned the page
  const spoken = now.steps.findLast((s) => s.says);
  if (now.name && spoken && spoken.line > (now.parts[state.step]?.line ?? 0)) state.bubble = spoken.says;
  else if (now.name) state.bubble = null;
  return draw({ lesson: now, coming: now.name === state.coming?.name ? null : state.coming });
}

export async function play(name) {
  go(0, '');
  draw({ ...begun(), trouble: null, deed: null, bubble: null, coming: state.stories.find((s) => s.name === name) });
  try {
    await ask(`play?${new URLSearchParams({ name })}`, {});
  } catch (e) {
    draw({ trouble: e.message, coming: null });
  }
  scrollTo({ top: 0 });
}

function finish() {
  done.add(state.lesson.name);
  localStorage.setItem('lessons', JSON.stringify([...done]));
  draw({ over: true, bubble: null });
}

export function leave() {
  if (at()) go(0);
  draw({ leaving: state.lesson.name || undefined });
  draw({ over: false, back: null, bubble: null, lesson: { ...state.lesson, name: '', parts: [], steps: [] } });
  ask('leave', {}).finally(() => draw({ leaving: undefined }));
}

// onward goes to the next step, or the one before. What was cannot be undone: the step before is shown as it was, in the past.
export function onward(by) {
  const { parts } = state.lesson;
  const here = state.back ?? state.step;
  if (state.over) return by < 0 ? draw({ over: false }) : next();
  const to = here + by;
  if (to < 0) return undefined;
  if (to < state.step) {
    const shownAt = state.lesson.shownAt?.[to];
    draw({ back: to, unseenAt: shownAt ? 0 : Math.round(now()) });
    return go(shownAt || state.unseenAt);
  }
  if (state.back !== null) {
    draw({ back: null });
    return go(0);
  }
  if (to === parts.length) {
    ask(`next?part=${to}`, {}); // a task that is left over is done
    return finish();
  }
  draw({ step: to, bubble: null, deed: null });
  return ask(`next?part=${to}`, {});
}

export function guess(i) {
  if (!part()?.answers?.[i] || state.back !== null) return;
  state.guess = i;
  onward(1);
  document.getElementById('next')?.focus({ preventScroll: true });
}

const lessons = () => state.stories.filter((s) => s.lesson);
function nextLesson() {
  const here = lessons().findIndex((s) => s.name === state.lesson.name);
  const all = [...lessons().slice(here + 1), ...lessons()].filter((s) => !s.unable);
  return all.find((s) => !done.has(s.name)) ?? all[0];
}
const next = () => play(nextLesson().name);

/** @type {(regions: Array<{nodes: import('./election.js').Node[]}>) => object | undefined} Names an unresponsive node. */
function unresponsiveProblem(regions) {
  const node = regions.flatMap((r) => r.nodes).find((n) => n.unresponsive);
  return node && { says: `${node.name} is not responding.`, why: 'Its process is running.', kind: 'wait', ends: [node.name.split('/')[0]] };
}

const regionOf = (name) => name.split('/')[0];

// lacking says what is missing on a link with pending replication. The sender only knows that it has no reply: whether its updates have
// arrived shows in the keys, which the server compares only for the map.
function lacking({ from, to, pendingKeys, delayedKeys }) {
  const behind = neededParts().length ? undefined : state.keys.behind?.find((l) => l.from === from && l.to === to);
  const missed = Math.max(delayedKeys ?? 0, behind?.keys ?? 0);
  if (behind?.newReplica && missed === 1) return `${place(to)} has not received its replica of ${nameOf(behind.newReplica)}.`;
  if (missed) return `${place(to)} has not received updates for ${count(missed, 'key')}.`;
  return `${place(from)} is waiting for a reply from ${place(to)} about ${count(pendingKeys, 'key')}.`;
}

// judge says what is the matter, the worst first: the sentence, why, and what mends it.
function judge(status) {
  const { diagnosis = [] } = status;
  const lost = diagnosis.find((x) => x.next?.startsWith('recover-region'));
  if (lost) return { says: `${place(lost.about)} has lost its disks.`, why: 'Restarting it will not help. Recover it as follows:', kind: 'fail', ends: [lost.about] };
  const fix = (name, act) => act && { name, acts: [act], ends: act.at };
  const heal = (name, faults) => (faults.length ? { name, acts: healActions(faults), ends: [] } : undefined);
  const inside = (region) => status.faults.filter((f) => regionOf(f.a) === region && regionOf(f.b) === region);
  const dark = status.regions.filter((r) => !r.leader && !electing(status, r) && !leaderUnknown(r)).map((r) => r.region);
  if (dark.length) {
    const mends = fix(`Start ${place(dark[0])}`, advised(status, 'start', dark[0])) ?? fix(`Resume ${place(dark[0])}`, advised(status, 'resume', dark[0])) ?? heal(`Heal the links in ${place(dark[0])}`, inside(dark[0]));
    return { says: `${places(dark)} ${dark.length === 1 ? 'is' : 'are'} unavailable.`, why: 'Too few nodes can reach each other to form a Raft quorum. Acknowledged writes are safe on disk.', kind: 'fail', ends: dark, fix: mends };
  }
  if (status.regions.some(leaderUnknown)) return unresponsiveProblem(status.regions.filter(leaderUnknown));
  const election = status.regions.find((r) => !r.leader);
  if (election) return { says: `${place(election.region)} is electing a leader.`, why: 'A majority of its nodes is running. Requests wait for the result.', kind: 'wait', ends: [election.region] };
  const links = linksOf(status);
  const late = status.waiting.filter((w) => w.oldestMillis > 1500 || links.some((l) => l.waits.includes(w) && l.faults.length)).sort((x, y) => y.oldestMillis - x.oldestMillis)[0];
  const bad = late ? links.find((l) => l.waits.includes(late)) : links.find((l) => l.faults.length);
  const repair = heal('Heal the link', bad?.faults ?? []);
  if (late) {
    const why = late.paused ? 'Replication is paused.' : bad.faults.length ? `The link is ${bad.partitioned ? 'partitioned' : 'degraded'}.` : late.delayedKeys ? 'A lag profile is delaying replication.' : 'The updates are in flight.';
    return { says: lacking(late), why: `${why} Updates are resent until they are acknowledged.`, kind: 'wait', ends: bad.ends, fix: repair };
  }
  if (bad) {
    return { says: bad.partitioned ? `${places(bad.ends)} are partitioned.` : `The link between ${places(bad.ends)} has a fault: ${linkText(bad)}.`, why: 'No replication is pending. Replicate a key across this link to see the effect.', ends: bad.ends, fix: repair };
  }
  const down = status.regions.flatMap((r) => r.nodes).filter((n) => n.state !== 'running');
  if (down.length) {
    const regions = [...new Set(down.map((n) => regionOf(n.name)))];
    const counts = regions.map((r) => `${count(down.filter((n) => regionOf(n.name) === r).length, 'node')} in ${place(r)}`);
    const mend = (verb) => {
      const act = advised(status, verb.toLowerCase(), regions[0]);
      return fix(`${verb} ${down.length === 1 ? 'it' : act?.at.join(' and ')}`, act);
    };
    const mends = mend('Start') ?? mend('Resume');
    return { says: `${counts.join(' and ')} ${down.length === 1 ? 'is' : 'are'} down.`, why: 'A Region stays available while a majority of its nodes is running.', ends: regions, fix: mends && { ...mends, ends: [] } };
  }
  if (status.faults.length) {
    const where = regionOf(status.faults[0].a);
    return { says: `${place(where)} has an internal network fault.`, why: 'It stays available while a majority of its nodes can communicate.', ends: [where], fix: heal('Heal it', inside(where)) };
  }
  const unresponsive = unresponsiveProblem(status.regions);
  if (unresponsive) return unresponsive;
  return byHand(status).length ? { says: 'The cluster needs operator action.', why: 'The Regions keep serving requests.', ends: [] } : null;
}

// byHand is the advice that the page has no button for: it loses something, or needs a file or another machine. An election needs nothing.
const byHand = ({ diagnosis = [] }) => diagnosis.filter((x) => (x.next ? !/^(start|resume|heal|sync resume)\b/.test(x.next) : !x.else?.startsWith('restart')));

// advice says the same as `meridian status`.
function advice(x) {
  const command = (line, cost) => [ul({ class: 'typed' }, li(code({ class: 'answer' }, `meridian ${line}`), copies(() => `meridian ${line}\n`), ' ', meridianOnly(`meridian ${line}`))), cost ? p(`This loses ${cost}.`) : null];
  return div({ key: x.about, class: 'advice' }, p(b(x.about), withCode(`: ${x.says}.`)), x.next ? command(x.next, x.cost) : null, x.then ? command(x.then) : null, x.else ? [p('If the problem persists:'), command(x.else, x.elseCost)] : null);
}

const big = (words, kind = '') => h1({ id: 'sentence', class: kind }, withCode(words));
const main = (name, onClick, lead) => button({ id: 'next', type: 'button', class: 'main', onClick }, text(lead ? b(`${lead}: `) : null, name));
// turn is the button that turns a lesson's page. The right arrow key presses no other button.
const turn = (name, onClick, lead) => button({ id: 'next', type: 'button', class: 'main turns', onClick },
  text(b(`${lead}: `), name));
const backwards = () => button({ type: 'button', class: 'back', onClick: () => onward(-1) }, 'Back');

// typed are commands with their answers: whatever is clicked could be typed.
const typed = (deeds) => (deeds.length ? ul({ class: 'typed', 'aria-label': 'Equivalent commands' }, deeds.map(([line, answer, refused, output, roles]) => li({ key: line }, code(line), meridianOnly(line), roleNotes(roles), commandOutput(answer, refused, output)))) : null);

// What the page says has four parts: words, what belongs to them, the acts, and what comes after.
function step(now) {
  const { parts, steps, verdict, reason } = state.lesson;
  const failed = steps.find((s) => !s.ok);
  const restart = [main('Restart the lesson', () => play(state.lesson.name))];
  if (verdict === 'stopped') return { words: [big('The lesson has ended.'), p('A lesson that nobody has open for 15 minutes ends, and removes its faults.')], acts: restart };
  if (failed || (verdict && verdict !== 'passed')) {
    const why = failed ? `“${failed.text}”: expected ${failed.want || 'success'}, got ${failed.got || reason}.` : `The lesson ended as ${verdict}: ${reason}.`;
    const own = usersFaults(); // the hints assume a cluster without them
    const hints = own.length ? p({ id: 'own-faults' }, `Your own faults can cause this: ${own.join('; ')}. Remove them under Injected faults, and restart the lesson.`)
      : failed?.hint?.split('\n').map((hint) => p(withCode(`Hint: ${hint}.`)));
    return { words: [big('This step failed.', 'fail'), p(withCode(why)), hints], acts: restart };
  }
  const here = parts.indexOf(now);
  const asked = parts[here - 1];
  const past = state.back !== null;
  const heard = asked?.answers ? [
    state.guess + 1 === asked.right && state.guess !== null ? b('Correct. ') : [state.guess === null ? null : [b('Not quite. '), `You chose “${asked.answers[state.guess]}” `], `The answer is “${asked.answers[asked.right - 1]}” `],
    withCode(asked.because ?? ''),
  ] : null;
  const commands = (now.commands ?? []).map((c) => {
    const end = steps.find((s) => s.line === c.line);
    return [c.typed.replace(/^.*?((?:AWS_ACCESS_KEY_ID=\d+ )?aws .*) --query .*$/, '$1'), end?.says?.text, end?.says?.refused, end?.response?.output, end?.roles]; // what it keeps of the answer is for scripts
  });
  const label = here === parts.length - 1 ? 'summary' : now.answers ? 'show the answer' : now.yours ? 'do it for me' : parts[here + 1].next;
  return {
    words: [big(now.says), heard && p({ id: 'explanation' }, heard), now.yours && !past ? p(showsLogs() ? 'Use the button next to the logs.' : 'Use the button on the map.') : null],
    more: now.answers ? div({ id: 'guesses', role: 'group', 'aria-label': 'What do you think?' }, now.answers.map((x, i) => button({ key: x, type: 'button', disabled: past, onClick: () => guess(i) }, x)))
      : now.yours ? details(summary('Equivalent command'), typed(commands)) : foldOnPhone(typed(commands)),
    hands: (now.answers || now.yours) && !past,
    acts: [here ? backwards() : null, turn(label, () => onward(1), 'Next')],
  };
}

function end() {
  const { teaches, aws, page, script } = state.lesson;
  const [, rule, rest] = teaches.match(/^(.*?[.!?])(?: (.*))?$/) ?? [null, teaches];
  const other = nextLesson();
  return {
    words: [big(rule), rest && p(withCode(rest))], acts: [backwards(), turn(other.title, next, 'Next lesson')],
    after: section(div({ class: 'head' }, h2('On a Meridian cluster'), copies(() => `${script.join('\n')}\n`)), pre({ tabindex: 0 }, script.map((line) => text({ class: 'line' }, `${line}\n`))),
      aws ? p({ class: 'aws' }, withCode(`On AWS (our summary): ${aws.replace(/^[^:]*: /, '')} `), page ? a({ href: page, target: '_blank', rel: 'noreferrer' }, 'AWS documentation') : null) : null,
      button({ type: 'button', class: 'plain', onClick: leave }, 'Continue without a lesson')),
  };
}

const moment = (line) => ({
  words: [big(line ? `${said(line)}.` : 'The cluster at an earlier time.', line?.kind === 'refused' ? 'fail' : ''), p(`This is ${date(at())} ${clock(at())} UTC, ${span(now() - at())} ago.`)],
  acts: [main('Back to now', () => { draw({ back: null }); go(0); })],
});

// headline is the cluster's worst problem; null: it is healthy, and nothing is injected.
export function headline() {
  if (state.lost) return { says: state.lost[0], kind: 'fail' };
  if (!state.status) return null;
  const problem = judge(state.status);
  return problem?.kind === 'fail' ? problem : outageHeadline() ?? problem ?? faultHeadline();
}

function free() {
  const problem = headline();
  const lesson = learning() && nextLesson();
  const { deed } = state;
  const words = problem ? [problem.says, problem.why] : first() && learning()
    ? ['What happens to your keys when Regions are partitioned?', 'Try it on three simulated AWS Regions. They run in this page, and nothing you do reaches AWS.']
    : state.status.waiting.length || state.keys.rows.some((row) => row.differs) ? ['Replication is in progress.', 'Updates are in flight between the Regions.']
    : [state.status.regions.length > 1 ? 'All Regions are in sync.' : 'The Region is healthy.', 'No replication is pending. Inject a fault to see what changes.'];
  return {
    words: [big(words[0], problem?.kind), p(withCode(words[1] ?? ''))], after: faultList(), more: [byHand(state.status).map(advice), deed ? typed([[deed.line, deed.answer, deed.error, deed.output]]) : null],
    acts: [problem?.fix ? main(problem.fix.name, () => performAll(problem.fix.acts)) : lesson && main(done.size ? lesson.title : 'Show me what happens', () => play(lesson.name), done.size > 0 && 'Lesson')],
  };
}

const signIn = () => form({ id: 'sign-in', onSubmit: (e) => {
  e.preventDefault();
  useCode(e.target.code.value);
  e.target.reset();
} }, label('Access code ', input({ name: 'code', type: 'password', autocomplete: 'off', required: true })), button({ class: 'main' }, 'Open'));

function says(now, line) {
  if (state.lost) return { words: [big(state.lost[0], 'fail'), p(withCode(state.lost[1] ?? ''))], more: state.lost[2] ? signIn() : null };
  if (state.trouble) return { words: [big('This scenario cannot run here.', 'fail'), p(withCode(state.trouble))], acts: [main('Continue', () => draw({ trouble: null }))] };
  if (state.coming) return { words: [big(state.coming.first), state.loading < 1 ? p(`Loading the simulation: ${Math.round(100 * state.loading)} %.`) : null] };
  if (!state.status) return { words: [big('Loading the Regions.')] };
  if (at() && state.back === null) return moment(line);
  if (state.over) return end();
  return now ? step(now) : free();
}

// running is the reader's command or the lesson's step that has not finished, if any.
const running = () => (state.deed?.pending ? state.deed.line : state.lesson.running ?? '');

let shownPage = ''; // of the lesson; the next one starts at the top of the window

// tell is what the page says now; line is the entry of the history that it shows.
export function tell(line) {
  const now = part();
  const { words, more, hands, acts, after } = says(now, line);
  const here = state.back ?? state.step;
  const page = now || state.over ? [state.lesson.name, here, state.over].join() : '';
  if (page && page !== shownPage) scrollTo({ top: 0 });
  shownPage = page;
  return section({ id: 'tell', 'aria-label': 'Current status' },
    now && !state.lost ? div({ class: 'where' },
      ol({ 'aria-label': `Step ${here + 1} of ${state.lesson.parts.length}` }, state.lesson.parts.map((x, i) => li({ key: i, class: i <= here ? 'done' : '' }))),
      button({ type: 'button', class: 'plain', onClick: leave }, 'Leave')) : null,
    div({ role: 'status', class: 'words' }, words), more, acts?.some(Boolean) ? div({ class: `go ${hands ? 'hands' : ''}` }, acts) : null,
    progress(!state.lost && state.back === null && state.lesson.name ? running() : ''), after);
}

// shelf offers the lessons.
export function shelf() {
  if (part() || chosen() || state.lost || !state.stories.length) return null;
  const book = (s) => li({ key: s.name }, button({ type: 'button', onClick: () => play(s.name) }, text(s.title), small(done.has(s.name) ? 'done' : `${Math.max(1, Math.round(s.steps / 4))} min`)));
  return section({ class: 'shelf' }, lessonList(state.stories, book));
}

// lessonBanner stands above the views that do not show the lesson's pages.
export const lessonBanner = () => (state.lesson.playing && state.lesson.name ? section({ id: 'running-lesson', 'aria-label': 'Running lesson' },
  p('The lesson ', b(state.lesson.title), ' is running. Its faults stay until it ends.'),
  a({ href: '#/lessons' }, 'Return to it'), button({ type: 'button', class: 'strong', onClick: leave }, 'Leave')) : null);
