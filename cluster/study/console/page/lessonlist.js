// The list of lessons and scenarios. Only those that can run have a row; the others are grouped by what they need.
import { activeLag, removeButton } from './injected.js';
import { elements, withCode } from './output.js';
import { onSite } from './route.js';
import { count } from './state.js';

const { code, details, div, h2, li, p, small, summary, ul } = elements;

/**
 * @typedef {import('./output.js').VNode} VNode
 * @typedef {object} Offer The JSON of lesson.Offer.
 * @property {string} name
 * @property {string} title
 * @property {string} [topic] Absent for a featured lesson.
 * @property {boolean} [narrated]
 * @property {string} [unable] Why it cannot run on this server.
 * @property {string} [command] The command that provides a server on which it runs.
 * @property {boolean} [lagBlocks] Whether the lag profile is the only reason.
 * @typedef {(offer: Offer) => VNode} Row
 */

const clusterNotice = 'Lessons act on your cluster. Some change its lag until they end. Some advance the clock, '
  + 'which can delete keys that are pending deletion.';

/** @type {(offers: Offer[], keyOf: (offer: Offer) => string | undefined) => Array<[string, Offer[]]>} */
function groupBy(offers, keyOf) {
  const keys = new Set(offers.flatMap((o) => keyOf(o) ?? []));
  return [...keys].map((key) => [key, offers.filter((o) => keyOf(o) === key)]);
}

/** @type {(offers: Offer[]) => string} Begins a sentence, as in "2 lessons and 1 scenario need". */
function theyNeed(offers) {
  const lessons = offers.filter((o) => o.narrated).length;
  const scenarios = offers.length - lessons;
  const counts = [lessons && count(lessons, 'lesson'), scenarios && count(scenarios, 'scenario')].filter(Boolean);
  return `${counts.join(' and ')} ${offers.length === 1 ? 'needs' : 'need'}`;
}

/** @type {(offers: Offer[]) => VNode} */
const titles = (offers) => ul({ class: 'titles' }, offers.map((o) => li({ key: o.name }, o.title)));

/** @type {(offers: Offer[]) => VNode | null} Offers to remove the lag profile that keeps them from running. */
function lagNotice(offers) {
  const lag = activeLag();
  if (!lag || !offers.length) return null;
  return div({ id: 'lag-notice', class: 'needs' },
    details(
      summary(`${theyNeed(offers)} the lag removed`),
      p('Under this lag profile, they would wait minutes for a rotation, or days for a deletion.'),
      titles(offers)),
    removeButton(lag, 'Remove the lag'));
}

/** @type {(group: [string, Offer[]]) => VNode} Says why they cannot run, and names the command that helps. */
function serverNotice([reason, offers]) {
  const { command } = offers[0];
  const sentence = reason.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()); // but not a Region's name
  return details({ key: reason, class: 'needs' },
    summary(`${theyNeed(offers)} `, command ? code(command) : 'another setup'),
    p(withCode(`${sentence}.`)),
    titles(offers));
}

/** @type {(offers: Offer[], row: Row) => VNode[]} */
const byTopic = (offers, row) => groupBy(offers, (o) => o.topic).map(([topic, members]) => details({ key: topic },
  summary(topic, ' ', small(`(${members.length})`)),
  ul(members.map(row))));

/**
 * Renders the featured lessons, and then the other lessons and the scenarios by topic.
 * @param {Offer[]} offers
 * @param {Row} row
 * @returns {Array<VNode | null>}
 */
export function lessonList(offers, row) {
  const ready = offers.filter((o) => !o.unable);
  const lessons = byTopic(ready.filter((o) => o.narrated), row);
  const scenarios = byTopic(ready.filter((o) => !o.narrated), row);
  return [
    h2('Lessons'),
    onSite() ? null : p({ class: 'soft' }, clusterNotice),
    lagNotice(offers.filter((o) => o.lagBlocks)),
    ul(ready.filter((o) => !o.topic).map(row)),
    div(groupBy(offers.filter((o) => !o.lagBlocks), (o) => o.unable).map(serverNotice)),
    lessons.length ? div({ id: 'more-lessons' }, h2('More lessons'), lessons) : null,
    scenarios.length ? div({ id: 'scenarios' },
      h2('Scenarios'),
      p({ class: 'soft' }, 'These have no narration. Each page runs one step.'),
      scenarios) : null,
  ];
}
