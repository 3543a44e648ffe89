// The scenario editor at #editor. The server, or the static site's WebAssembly engine, runs each
// scenario in a new simulation, so a run never affects the cluster that the console shows.
import { ask, copies } from './acts.js';
import { diagram } from './diagram.js';
import { outcomeSequence } from './outcome.js';
import { commandOutput, elements, meridianOnly, roleNotes, withCode } from './output.js';
import { count, draw, state } from './state.js';

const { button, caption, code, details, div, h1, h2, li, main, ol, p, pre, section, small, span, summary, table, tbody, td, textarea, th, thead, tr, ul } = elements;

/**
 * The types below mirror the JSON of editor.go and scenario.Report.
 * @typedef {import('./output.js').VNode} VNode
 * @typedef {{line?: number, message: string}} Problem
 * @typedef {import('./outcome.js').Key & {rotations?: number, detail?: string}} Key
 * @typedef {object} Outcome One possible result of a `together` block.
 * @property {Array<{code?: string, keyState?: string}>} responses Parallel to Race.calls.
 * @property {Key[]} keys Parallel to Race.regions.
 * @property {Array<{details?: string[], summary: string}>} [views] During a fault; parallel to Race.regions.
 * @property {Key[][]} [healed] Each result that the fault's end can have.
 * @property {boolean} timeout Whether a handoff of the primary times out.
 * @property {string[]} trace
 * @property {import('./outcome.js').Step[]} steps
 * @property {string} [scenario] A scenario that reproduces the outcome.
 * @typedef {{calls: Array<{region: string, operation: string, target?: string}>, regions: string[], states: number,
 *   initial: Key[], outcomes: Outcome[], provenance: string, fault?: {step: string, stopped?: string[]}}} Race
 * @typedef {object} Step
 * @property {number} line
 * @property {string} text
 * @property {boolean} ok
 * @property {string} [want]
 * @property {number} [wantLine]
 * @property {string} [got]
 * @property {{text: string, refused?: boolean}} [says]
 * @property {{output?: object}} [response]
 * @property {Race} [race]
 * @property {Record<string, string[]>} [roles]
 * @property {string} [warning] One warning per line.
 * @property {{text: string, code?: string, provenance?: string}} [answer]
 * @property {string} [hint] One hint per line.
 * @typedef {{verdict: string, reason?: string, steps: Step[]}} Report
 * @typedef {{errors?: Problem[], report?: Report, ownChoices?: Record<string, string>}} Result
 */

const replicatedKey = `in us-east-1 CreateKey MultiRegion=true
save $key = KeyMetadata.KeyId
in us-east-1 ReplicateKey KeyId=$key ReplicaRegion=eu-west-1
wait until converged`;

const examples = {
  Partition: `title Does a replica decrypt while its primary is disabled and unreachable?

${replicatedKey}
in us-east-1 Encrypt KeyId=$key Plaintext=text:hello
save $ciphertext = CiphertextBlob

partition us-east-1 eu-west-1
in us-east-1 DisableKey KeyId=$key
ask in us-east-1 Decrypt CiphertextBlob=$ciphertext
ask in eu-west-1 Decrypt CiphertextBlob=$ciphertext
`,
  Race: `title What if a replica is deleted while it becomes the primary?

${replicatedKey}

together
  in us-east-1 UpdatePrimaryRegion KeyId=$key PrimaryRegion=eu-west-1
  in eu-west-1 ScheduleKeyDeletion KeyId=$key
end
`,
  'Interrupted move': `title What if the link fails at any point of a move?

${replicatedKey}

together
  in us-east-1 UpdatePrimaryRegion KeyId=$key PrimaryRegion=eu-west-1
  partition us-east-1 eu-west-1
end
`,
};

/** @type {{text: string, running: boolean, result: Result, ran?: string}} ran is the text that result is about. */
const draft = { text: sessionStorage.getItem('draft') ?? examples.Partition, running: false, result: {} };

/** @returns {boolean} Whether the URL selects the editor. */
export const editing = () => location.hash === '#editor';

const source = () => /** @type {HTMLTextAreaElement} */ (document.getElementById('source'));

/** @param {string} text The editor's new content, which survives a reload of the tab. */
function setText(text) {
  draft.text = text;
  draw();
  sessionStorage.setItem('draft', text);
}

/** @param {string} text Replaces the content as an edit, so that the browser's Undo restores it. */
function load(text) {
  source().focus();
  source().select();
  if (!document.execCommand('insertText', false, text)) setText(text);
}

async function run() {
  if (draft.running) return;
  Object.assign(draft, { running: true, result: {}, ran: draft.text });
  draw();
  draft.result = await ask('scenario', { text: draft.text }).catch((e) => ({ errors: [{ message: e.message }] }));
  draft.running = false;
  draw();
  // The outcomes are below the source. After a failure, its reason matters more.
  if (draft.result.report?.verdict === 'passed') requestAnimationFrame(() => document.getElementById('races')?.scrollIntoView());
}

/** @param {number} line The 1-based line to select. */
function selectLine(line) {
  const lines = draft.text.split('\n');
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  source().focus();
  source().setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
}

/** @type {(line: number) => VNode} */
const lineLink = (line) => button({ type: 'button', class: 'plain', onClick: () => selectLine(line) }, `Line ${line}`);

/** @type {(key: Key) => string} */
const keyText = (key) => [key.state, key.role, key.rotations && count(key.rotations, 'rotation'), key.detail].filter(Boolean).join(' ');

/** @type {(key: Key, view?: {details?: string[], summary: string}) => VNode} */
const keyCell = (key, view) => td(
  span({ class: view ? `report ${key.state}` : '' }, [keyText(key), ...view?.details ?? []].join(', ')),
  view && key.role ? small(`accepts ${view.summary}`) : null);

/** @type {(outcome: Outcome, index: number) => VNode} */
const outcomeRow = (outcome, index) => tr(
  th({ scope: 'row' }, index + 1),
  outcome.responses.map((r) => td({ class: r.code ? 'fail' : '' }, r.code ?? ['OK', r.keyState].filter(Boolean).join(', '))),
  outcome.keys.map((key, i) => keyCell(key, outcome.views?.[i])),
  outcome.healed ? td({ class: 'healed' }, outcome.healed.map((keys) => keys.map(keyText).join(', ')).join('\nor ')) : null);

/** @type {(race: Race, outcome: Outcome, index: number) => VNode} */
const outcomeTrace = (race, outcome, index) => details(
  summary(`Diagram and trace of outcome ${index + 1}${outcome.timeout ? ' (the handoff times out)' : ''}`),
  diagram(outcomeSequence(race, outcome, index, draft.result.ownChoices ?? {})),
  pre({ tabindex: 0 }, outcome.trace.join('\n')),
  outcome.scenario ? button({ type: 'button', class: 'plain reproduce', onClick: () => load(outcome.scenario ?? '') }, 'Open as a scenario') : null);

/** @type {(call: Race['calls'][number]) => string} */
const callHeading = ({ operation, region, target }) => `${operation}\nin ${region}${target ? `\nto ${target}` : ''}`;

/** @type {(race: Race) => string[]} */
const headings = (race) => [
  'No.',
  ...race.fault && race.calls.length === 1 ? ['Response'] : race.calls.map(callHeading), // a phone needs the room
  ...race.regions.map((region) => `Key in\n${region}`),
  ...race.fault ? [`After the fault\n${race.regions.join(', ')}`] : [],
];

const acceptsLegend = '“All” is use (Encrypt, Decrypt), disable, delete, rotate, replicate and move (UpdatePrimaryRegion). '
  + 'A request in parentheses succeeds without an effect. One that needs an unreachable Region does not finish.';

/** @type {(race: Race, line: number) => Array<VNode | null>} */
const outcomes = (race, line) => [
  h2(`Outcomes of line ${line}`, race.fault ? [', while ', code(race.fault.step), ' lasts'] : null),
  div({ class: 'wide', tabindex: 0, role: 'group', 'aria-label': `Outcomes of line ${line}` }, table(
    caption(`${count(race.outcomes.length, 'outcome')} in ${count(race.states, 'state')}, ${race.provenance}`),
    thead(tr(headings(race).map((name) => th({ scope: 'col' }, name)))),
    tbody(race.outcomes.map(outcomeRow)))),
  race.fault ? p(small(acceptsLegend)) : null,
  ...race.outcomes.map((outcome, index) => outcomeTrace(race, outcome, index)),
];

/** @type {(step: Step) => string[]} */
const warningsOf = (step) => step.warning?.split('\n') ?? [];

/** @type {(step: Step) => string} */
function markOf(step) {
  if (!step.ok) return '✗';
  return step.text.startsWith('ask ') ? '?' : '✓';
}

/** @type {(step: Step) => boolean} */
const followsFault = (step) => Boolean(step.answer?.provenance);

/** @type {(step: Step, index: number, steps: Step[]) => VNode} */
const stepResult = (step, index, steps) => li(
  code({ class: step.ok ? '' : 'fail' }, `${markOf(step)} ${step.line}  ${step.text}`),
  /^(force-promote|fence) /.test(step.text) ? meridianOnly(`meridian ${step.text}`) : null,
  roleNotes(step.roles),
  commandOutput((step.answer ?? step.says)?.text, step.says?.refused, step.response?.output),
  index === steps.findIndex(followsFault) ? p(small(`This answer and all later ones follow an injected fault, and were ${step.answer?.provenance}.`)) : null,
  step.want ? p({ class: 'fail' }, lineLink(step.wantLine ?? step.line), withCode(`: expected ${step.want}, got ${step.got}`)) : null,
  warningsOf(step).map((text) => p({ class: 'fail' }, withCode(`Warning: ${text}`))),
  (step.hint?.split('\n') ?? []).map((text) => p(withCode(`Hint: ${text}`))),
  step.race ? p(`${count(step.race.outcomes.length, 'outcome')}: see the table below.`) : null);

/** @returns {string} The heading of the results. */
function verdict() {
  const { errors, report } = draft.result;
  if (draft.running) return 'loading' in state && Number(state.loading) < 1 ? 'Loading the simulation…' : 'Running…';
  if ((errors || report) && draft.ran !== draft.text) return 'Edited since the last run, whose results are below';
  if (errors) return count(errors.length, 'error');
  if (!report) return 'Run the scenario to see its responses';
  const warnings = report.steps.flatMap(warningsOf).length;
  const caveat = warnings ? `, with ${count(warnings, 'warning')}` : '';
  const wantLine = report.steps.at(-1)?.wantLine;
  const reason = wantLine ? `at line ${wantLine}` : report.reason;
  if (report.verdict === 'passed') return `Passed: ${count(report.steps.length, 'step')}${caveat}`;
  return `${{ failed: 'Failed', late: 'Timed out', skipped: 'Skipped:', stopped: 'Stopped' }[report.verdict] ?? 'Error'} ${reason}`;
}

/** @returns {VNode} The editor's page. */
export function editor() {
  const { errors = [], report } = draft.result;
  const failed = new Set([...errors.map((e) => e.line), ...(report?.steps ?? []).filter((s) => !s.ok).map((s) => s.wantLine ?? s.line)]);
  const lines = draft.text.split('\n');
  const races = (report?.steps ?? []).flatMap((step) => (step.race ? outcomes(step.race, step.line) : []));
  return main({ id: 'stage', key: 'editor', class: 'editor' },
    div(
      div({ class: 'words' }, h1('Scenario editor'),
        p('Write requests and faults, one per line. Put “ask” before a request to see its result, even an error. Each run uses a new simulation in virtual time. For the syntax, see docs/scenario-language.md.')),
      div({ class: 'below' }, Object.entries(examples).map(([name, text]) => button({ type: 'button', class: 'plain', 'data-example': name, onClick: () => load(text) }, `${name} example`))),
      div({ class: 'source' },
        div({ class: 'gutter', 'aria-hidden': true }, lines.map((_, i) => div({ class: failed.has(i + 1) ? 'fail' : '' }, i + 1))),
        textarea({
          id: 'source', 'aria-label': 'Scenario', value: draft.text, rows: Math.max(12, lines.length + 1), wrap: 'off', spellcheck: false, autocapitalize: 'off',
          onInput: () => setText(source().value),
          onKeyDown: (/** @type {KeyboardEvent} */ e) => { if (e.key === 'Enter' && (e.ctrlKey || e.metaKey)) run(); },
        })),
      div({ class: 'below' }, button({ id: 'run', type: 'button', class: 'main', onClick: run }, 'Run'), small('or press Ctrl+Enter'), copies(() => draft.text))),
    section({ 'aria-label': 'Results' },
      div({ role: 'status' }, h2({ id: 'result', class: failed.size ? 'fail' : '' }, withCode(verdict()))),
      errors.length ? ul({ id: 'problems' }, errors.map((e) => li(e.line ? [lineLink(e.line), ': '] : null, withCode(e.message)))) : null,
      report?.steps.length ? ol({ id: 'steps', class: 'typed' }, report.steps.map(stepResult)) : null),
    races.length ? section({ id: 'races', 'aria-label': 'Outcomes' }, races) : null);
}
