// Parts of the lessons' pages: the Raft picture in place of the map, and commands on a phone.
import { ask } from './acts.js';
import { elements } from './output.js';
import { draw, state } from './state.js';

const { button, details, main, p, summary } = elements;

/**
 * @typedef {import('./output.js').VNode} VNode
 * @typedef {import('./inspect/logmodel.js').Logs} Logs
 * @typedef {{ lesson: { logs?: string[] }, coming?: object, step: number, back: number | null, run: object }} Reader
 * @typedef {{ commands: Array<{ typed: string }> }} Task a page on which the reader acts
 */

/** The fields of the page's state that tell.js maintains. */
const reader = /** @type {Reader} */ (/** @type {unknown} */ (state));

const pollMillis = 400;

const narrow = matchMedia('(max-width: 860px)');
narrow.addEventListener('change', () => draw());

/** @type {typeof import('./inspect/logs.js') | undefined} Loaded on demand, because the static site lacks it. */
let drawing;
/** @type {WeakMap<object, { latest: Logs, byPage: Logs[] }>} The key is reader.run. Back shows byPage. */
const pages = new WeakMap();
let loading = false;
let failure = '';

/** Loads the logs once. Drawing them calls it again, so polling ends when the picture is no longer shown. */
async function load() {
  if (loading || reader.coming) return; // until the next lesson has begun, the logs would show the last one as current
  loading = true;
  try {
    drawing ??= await import('./inspect/logs.js');
    const run = reader.run;
    const logs = await ask('inspect/api/logs');
    const byPage = pages.get(run)?.byPage ?? [];
    if ('lessonPage' in logs) byPage[logs.lessonPage] = logs;
    pages.set(run, { latest: logs, byPage });
    failure = '';
  } catch (error) {
    failure = `The logs cannot be read: ${error instanceof Error ? error.message : error}`;
  }
  draw();
  setTimeout(() => {
    loading = false;
    draw();
  }, pollMillis);
}

/** @type {(verb: string, at: string[], groups: Logs['groups']) => string} Names what a command acts on. */
function targetOf(verb, at, groups) {
  const group = groups.find((g) => g.region === at[0]);
  if (verb !== 'start' || !group) return at.join(' – ') || 'all links';
  const stopped = group.nodes.filter((node) => node.state !== 'running');
  return stopped.length > 1 ? 'the stopped nodes' : 'the stopped node';
}

/**
 * Renders the button for a task whose solution is one command, such as `meridian heal A B`.
 * @type {(task: Task, groups: Logs['groups'], onClick: () => void) => VNode}
 */
function taskButton({ commands }, groups, onClick) {
  const [, verb, ...at] = commands[0].typed.split(' ');
  const label = `${verb[0].toUpperCase()}${verb.slice(1)} ${targetOf(verb, at, groups)}`;
  return button({ type: 'button', class: 'main', onClick }, label);
}

/** @returns {boolean} Whether the open lesson shows the Raft logs in place of the map. */
export const showsLogs = () => Boolean(state.lesson.name && reader.lesson.logs);

/**
 * Renders the Raft logs of the lesson's Regions.
 * @param {Task | false} task what the reader is to do now
 * @param {() => void} doTask has the lesson perform the task
 * @returns {VNode}
 */
export function logStage(task, doTask) {
  load();
  const seen = pages.get(reader.run);
  const logs = reader.back === null ? seen?.latest : seen?.byPage[reader.back];
  const groups = logs?.groups.filter((g) => reader.lesson.logs?.includes(g.region)) ?? [];
  const absence = reader.back === null ? 'Loading the Raft logs…' : 'This page did not see the logs at that step.';
  return main({ id: 'stage', key: 'logs', class: 'logs', tabindex: -1, 'aria-label': 'Raft logs' },
    failure ? p({ class: 'fail', role: 'alert' }, failure) : null,
    task ? taskButton(task, groups, doTask) : null,
    logs ? drawing?.lessonPicture(logs, groups) : p({ class: 'soft' }, absence));
}

/**
 * Folds a page's commands where they stand above the picture, and would push it off the screen.
 * @type {(commands: VNode | null) => VNode | null}
 */
export function foldOnPhone(commands) {
  return commands && narrow.matches ? details({ id: 'commands' }, summary('Commands and responses'), commands) : commands;
}
