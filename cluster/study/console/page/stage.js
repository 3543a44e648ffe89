// The stage: links between the Regions, the Regions, and what each has of the keys. A Region is a line from its links down to its keys.
import { advised, choose, commandLine, commandSummary, performAll } from './acts.js';
import { electing, leaderUnknown } from './election.js';
import { faultMarks } from './injected.js';
import { faultsAt, healActions, linksOf, linkText, pendingText } from './links.js';
import { breakable } from './output.js';
import { first, onward, part, yours } from './tell.js';
import { address, at, chosen, count, draw, nameOf, now as regionTime, place, places, span, state, tags, view } from './state.js';

const { a, article, b, button, code, div, h2, input, label, li, p, path, rect, section, small, span: text, svg, ul, defs, pattern } = tags;
const few = 12; // rows of keys, unless one asks for more

// press is what a button of the map does. In a lesson it is the task's, which the lesson performs, so that it can undo its faults.
const press = (acts) => () => (part() ? onward(1) : performAll(acts));

// healChoice is a menu's choice that removes the faults, unless there are none.
const healChoice = (name, faults) => (faults.length ? [[name, healActions(faults)]] : []);

const linkChoices = ({ ends, faults }) => [
  ['Partition', { do: 'partition', at: ends }],
  ...ends.map((to, i) => [`Partition one way, towards ${place(to)}`, { do: 'partition', at: [ends[1 - i], to], oneWay: true }]),
  ['Add 300 ms of latency', { do: 'delay', at: ends, latency: '300ms' }],
  ['Add 5 s of latency', { do: 'delay', at: ends, latency: '5s' }],
  ['Drop 33% of messages', { do: 'drop', at: ends, p: 0.33 }],
  ...healChoice('Heal', faults),
];

// columns are where the Regions stand, in pixels. The last one needs no more than its words, so that the links get the room.
function columns(n) {
  const wide = state.wide ?? 900;
  const names = wide < 560 ? 0 : wide < 800 ? 84 : 124;
  const last = n > 1 ? Math.min(wide < 560 ? 104 : 180, (wide - names) / n) : 0; // a single Region takes the flexible column
  const each = (wide - names - last) / Math.max(1, n - 1);
  return { names, last, x: (i) => names + i * each + 6 };
}

// seen brings a button of a task where one sees it: a phone may have it below what stands there.
const seen = (e) => e?.scrollIntoView({ block: 'nearest' });

function map(status, c) {
  const n = status.regions.length;
  const high = n < 2 ? 30 : state.wide < 560 ? 190 : first() ? 330 : 250;
  const crowded = n > 4;
  const now = part();
  const links = linksOf(status).map((l) => {
    const [from, to] = [c.x(l.i), c.x(l.j)];
    const up = (high - 44) * (n < 3 ? 0.7 : 0.44 + (0.56 * (l.j - l.i - 1)) / (n - 2));
    return { ...l, key: l.ends.join(' '), x: (from + to) / 2, top: high - up, d: `M${from} ${high}A${(to - from) / 2} ${up} 0 0 1 ${to} ${high}` };
  });
  const moving = [
    ...links.flatMap((l) => l.waits.filter(() => l.faults.length || l.waits.some((w) => w.oldestMillis > 1500)).map((w) => ({ key: `${w.from}>${w.to}`, l, back: w.from !== l.ends[0], how: 'stuck' }))),
    ...(at() ? [] : state.flying ?? []).map((f) => ({ ...f, l: links.find((l) => l.ends.includes(f.from) && l.ends.includes(f.to)), how: 'flies' })).map((f) => ({ ...f, back: f.from !== f.l?.ends[0] })),
  ].filter((m) => m.l);
  return section({ class: 'map', 'aria-label': 'Links between the Regions', style: { height: `${high}px` } },
    svg({ 'aria-hidden': true }, defs(pattern({ id: 'hatch', width: 5.4, height: 5.4, patternTransform: 'rotate(45)', patternUnits: 'userSpaceOnUse' }, rect({ width: 2, height: 5.4 }))),
      links.map((l) => {
        const cut = l.faults.some((f) => f.kind === 'partition');
        const aside = now && !l.faults.length && !l.ends.every((e) => (now.look ?? []).includes(e));
        return [path({ key: l.key, class: aside ? 'faint' : '', d: l.d, pathLength: 100, 'stroke-dasharray': l.faults.length ? '38 24 38' : null }),
          l.faults.length ? path({ key: `${l.key} broken`, class: cut ? 'cut' : 'cut thin', d: l.d, pathLength: 100, 'stroke-dasharray': '0 38 24 100' }) : null];
      })),
    moving.map((m) => div({ key: m.key, class: `parcel ${m.how} ${m.back ? 'back' : ''}`, 'aria-hidden': true, style: { offsetPath: `path("${m.l.d}")` } }, glyph('replica'))),
    ul(links.map((l) => {
      const broken = l.faults.length > 0;
      const does = { do: broken ? 'heal' : 'partition', at: l.ends };
      const acts = broken ? healActions(l.faults) : [does];
      const mine = now ? yours() && now.commands.some((c) => c.typed === commandLine(does)) : !crowded || broken;
      const late = l.waits.length > 0 && (broken || l.waits.some((w) => w.oldestMillis > 1500));
      if (!mine && !late && !broken) return null;
      return li({ key: l.key, style: { left: `${l.x}px`, top: `${l.top}px` } },
        p({ class: late ? 'wait' : '' }, late ? pendingText(l, at() || regionTime()) : linkText(l)),
        !mine || at() ? null : div(button({
          type: 'button', ref: now && seen, class: now ? 'main' : broken ? 'strong' : '', title: commandSummary(acts), 'aria-label': `${broken ? 'Heal' : 'Partition'} the link between ${places(l.ends)}`, onClick: press(acts),
        }, broken ? 'Heal' : 'Partition'),
        now ? null : button({ type: 'button', class: 'more', 'aria-label': `More faults for the link between ${places(l.ends)}`, onClick: choose(l.ends.map(place).join(' – '), linkChoices(l)) }, '⋯')));
    })));
}

const broken = (n) => n.state !== 'running';

function nodeChoices(n, alone, faults) {
  const region = n.name.split('/')[0];
  const inside = [['Partition it from its Region', { do: 'partition', at: [n.name, region] }], ...healChoice('Heal its links', faults)];
  if (!alone) return inside; // it has no process of its own
  if (n.state === 'paused') return [['Resume it', { do: 'resume', at: [n.name] }], ['Kill it', { do: 'kill', at: [n.name] }]];
  return broken(n) ? [['Start it', { do: 'start', at: [n.name] }]] : [['Kill it', { do: 'kill', at: [n.name] }], ['Pause it', { do: 'pause', at: [n.name] }], ...inside];
}

function region(r, i, status) {
  const down = r.nodes.filter(broken);
  const wait = at() ? undefined : state.beats.at(-1)?.waits[i];
  const nodes = r.nodes.map((n) => [`Node ${n.name.split('/')[1]}: ${broken(n) ? n.state : n.unresponsive ? 'not responding' : n.name === r.leader ? 'leader' : n.ready ? 'follower' : 'not ready'}`, choose(n.name, nodeChoices(n, n.pid !== status.frontPid, faultsAt(status, n.name)))]);
  const together = r.nodes.some((n) => n.pid && n.pid === status.frontPid);
  const now = part();
  const start = advised(status, 'start', r.region);
  const mine = start && !at() && (now ? yours() && now.look?.[0] === r.region : true);
  const bubble = at() ? null : [state.bubble].find((s) => s?.region === r.region);
  return article({ key: r.region, 'data-region': r.region, class: r.leader ? '' : 'dark' },
    h2(button({
      type: 'button', disabled: at() > 0, title: `Actions for ${place(r.region)}`,
      onClick: choose(`${place(r.region)} ${wait === null ? 'is unavailable' : wait === undefined ? '' : `responds in ${wait < 1 ? 'less than 1 ms' : span(wait)}`}`, [
        ...(together ? [] : [down.length < r.nodes.length && ['Kill all its nodes', { do: 'kill', at: [r.region] }]]), start && ['Start it', start], ...nodes,
      ].filter(Boolean)),
    }, place(r.region))),
    state.status.places[r.region] === r.region ? null : code(state.status.places[r.region]),
    r.leader ? null : electing(status, r) ? p({ class: 'wait' }, 'electing a leader') : p({ class: 'fail' }, leaderUnknown(r) ? 'not responding' : 'unavailable'),
    down.length && r.leader ? p(`${count(down.length, 'node')} down`) : null,
    faultMarks(r.region, at() ? view().faults ?? [] : undefined),
    mine ? button({ type: 'button', ref: now && seen, class: now ? 'main' : '', onClick: press([start]) }, `Start ${now || !r.leader ? place(r.region) : 'it'}`) : null,
    bubble ? p({ key: bubble.text, class: `bubble ${bubble.refused ? 'no' : ''}` }, bubble.refused ? breakable(bubble.text.split(':')[0]) : '200 OK') : null);
}

const glyph = (how) => svg({ class: `key ${how}`, viewBox: '0 0 30 16', 'aria-hidden': true }, path({ class: 'bow', d: 'M2 8a5 5 0 1 0 10 0a5 5 0 1 0 -10 0' }), path({ d: 'M12.5 8H28M21.5 8v4.5M27 8v4.5' }));

const roles = { PRIMARY: 'primary', REPLICA: 'replica', SINGLE: 'single-Region', ORPHAN: 'orphaned replica' };

// wordsOf says what a Region has of a key, and how that looks.
function wordsOf(m, silent) {
  if (!m) return ['', ''];
  if (silent) return [`last known: ${wordsOf({ ...m, behind: false })[0]}`, `${m.role.toLowerCase()} faint`];
  if (m.promised) return ['not replicated yet', 'wait promised'];
  const state = m.state === 'Enabled' ? '' : m.state;
  return [`${roles[m.role] ?? m.role}${state ? `, ${state}` : ''}${m.behind ? ', stale' : ''}`, `${m.role.toLowerCase()} ${m.behind || m.state === 'Creating' ? 'wait' : ''}`];
}

// actsOn are the calls that make sense for a key in a Region.
function actsOn(row, r, m) {
  const call = (name, where, input) => ({ do: 'call', call: name, at: [where], account: row.account, input: { KeyId: row.key, ...input } });
  const primaryEnabled = row.members[state.keys.regions.indexOf(row.primary)]?.state === 'Enabled';
  if (!m) return row.key.startsWith('mrk-') && primaryEnabled ? [['Replicate here', call('ReplicateKey', row.primary, { ReplicaRegion: r })]] : [];
  if (m.state === 'Disabled') return [['Enable it', call('EnableKey', r)]];
  if (m.state !== 'Enabled') return [];
  const acts = [];
  if (m.role === 'REPLICA' && primaryEnabled) acts.push(['Make it the primary', call('UpdatePrimaryRegion', row.primary, { PrimaryRegion: r })]);
  if (m.role !== 'REPLICA' && row.spec === 'SYMMETRIC_DEFAULT') acts.push(['Rotate key material', call('RotateKeyOnDemand', r)]);
  return [...acts, ['Disable it', call('DisableKey', r)]];
}

function cell(row, r, i, keys) {
  const m = row.members[i];
  const [words, how] = wordsOf(m, keys.silent.includes(r));
  const acts = at() || keys.silent.includes(r) ? [] : actsOn(row, r, m);
  const now = part();
  const name = nameOf(row.key);
  const unknown = !m && keys.silent.includes(r) && row.key.startsWith('mrk-');
  const shown = words ? [glyph(how), text(breakable(words))] : unknown && text({ class: 'soft' }, 'unknown');
  const mine = yours() && now.look?.[0] === r && now.look[1] === name && acts.find(([, act]) => now.commands?.[0].typed.includes(commandLine(act).match(/aws kms ([\w-]+)/)[1]));
  const does = now ? mine : !m && acts[0];
  return div({ key: r, class: `cell ${how}`, 'data-cell': `${r} ${name}`, 'data-key': row.key },
    words && !now && acts.length ? button({ type: 'button', class: 'bead', 'aria-label': `${name} in ${place(r)}: ${words}`, onClick: choose(`${name} in ${place(r)}`, acts) }, shown) : shown,
    does ? button({ type: 'button', ref: now && seen, class: now ? 'main' : 'here', 'aria-label': `${does[0]}: ${name}, ${place(r)}`, onClick: press([does[1]]) }, does[0]) : null);
}

// matching are the rows that Find selects, as the Keys view does: by a part of an id or an alias, or by an ARN.
function matching(rows) {
  const wish = (state.find ?? '').trim().toLowerCase().replace(/^arn:.*?:(?:key\/|(?=alias\/))|^key +|…\w*$/g, '');
  return rows.filter((r) => [r.key, nameOf(r.key), ...r.members.flatMap((m) => m?.aliases ?? [])].some((name) => name.toLowerCase().includes(wish)));
}

function keyRows(keys) {
  const now = part();
  const rows = now ? keys.rows.filter((r) => state.lesson.keys?.includes(r.key)) : matching(keys.rows);
  const most = state.allKeys ? 200 : few;
  const recent = [...new Set(state.lines.slice(-50).filter((l) => l.seq).map((l) => l.key).reverse())].slice(0, 3); // have a row among any number
  const shown = rows.filter((r, i) => i < most || recent.includes(r.key));
  const total = keys.rows.length + (keys.omitted ?? 0);
  return section({ class: 'keys', 'aria-label': 'Keys' },
    !now && state.find && !rows.length ? p({ id: 'no-match', role: 'status', class: 'soft' }, keys.omitted ? `None of the ${keys.rows.length} keys on this page matches.` : 'No key matches.') : null,
    ul(shown.map((row) => li({ key: row.account + row.key, class: 'cols' },
      div({ class: 'name' }, a({ href: address(row.key), title: row.key }, nameOf(row.key))), keys.regions.map((r, i) => cell(row, r, i, keys))))),
    now || at() ? null : div({ class: 'below' },
      button({ type: 'button', class: 'plain', onClick: choose('Create a multi-Region key', state.status.regions.map(({ region: r }) => [`In ${place(r)}`, { do: 'call', call: 'CreateKey', at: [r], account: '000000000000', input: { MultiRegion: true } }])) }, 'Create key'),
      rows.length > shown.length && !state.allKeys ? button({ type: 'button', class: 'plain', onClick: () => draw({ allKeys: true }) }, `${count(rows.slice(0, 200).filter((r) => !shown.includes(r)).length, 'more key')}`) : null,
      keys.rows.length > few || state.find ? label('Find ', input({ id: 'find', type: 'search', autocomplete: 'off', value: state.find ?? '', onInput: (e) => draw({ find: e.target.value }) })) : null,
      keys.omitted ? a({ id: 'every-key', href: `#/keys?${new URLSearchParams({ key: state.find ?? '' })}` }, `Search all ${count(total, 'key')}`) : null));
}

// light slides white paper below what one is to look at.
function light(e) {
  const look = at() || chosen() ? [] : part()?.look ?? [];
  const stage = e?.parentElement;
  if (!stage) return;
  const cell = look.length === 2 && stage.querySelector(`[data-cell="${CSS.escape(look.join(' '))}"]`);
  const boxes = (cell ? [cell] : look.map((r) => stage.querySelector(`[data-region="${CSS.escape(r)}"]`)).filter(Boolean)).map((x) => x.getBoundingClientRect());
  e.classList.toggle('on', boxes.length > 0);
  if (!boxes.length) return;
  const from = stage.getBoundingClientRect();
  const link = boxes.length === 2;
  const left = Math.min(...boxes.map((x) => x.left)) - from.left - 12;
  const right = link ? Math.max(...boxes.map((x) => x.left)) - from.left + 24 : boxes[0].right - from.left - 12;
  let top = boxes[0].top - from.top - (cell ? 0 : 12);
  let high = boxes[0].height + (cell ? 0 : 14);
  if (link) {
    const up = stage.querySelector('.map').getBoundingClientRect();
    const near = stage.querySelectorAll('[data-region]').length < 3 || Math.abs([...stage.querySelectorAll('[data-region]')].findIndex((x) => x.dataset.region === look[0]) - [...stage.querySelectorAll('[data-region]')].findIndex((x) => x.dataset.region === look[1])) === 1;
    high = (near ? 0.62 : 1) * up.height + 14;
    top = up.bottom - from.top - high + 8;
  }
  Object.assign(e.style, { transform: `translate(${left}px, ${top}px)`, width: `${right - left}px`, height: `${high}px` });
}

let watched; // the stage; one that is gone has no width
const size = new ResizeObserver(() => { if (watched.clientWidth && watched.clientWidth !== state.wide) draw({ wide: watched.clientWidth }); });

export function stage(...below) {
  const v = view();
  const status = v.status ?? state.status;
  if (!status) return null;
  const c = columns(status.regions.length);
  const gap = v.why ?? (!v.status && !v.hidden ? 'The links and nodes at that time are unknown: no open page saw them.' : v.pendingUnknown && 'What was pending on the links at that moment is unknown.');
  return tags.main({
    id: 'stage', tabindex: -1, 'aria-label': 'Regions and their keys', class: `${c.names ? '' : 'narrow'} ${v.status ? '' : 'unknown'} ${v.hidden ? 'unread' : ''} ${state.lost ? 'old' : ''}`,
    style: { '--names': `${c.names}px`, '--last': `${c.last}px`, '--more': Math.max(1, status.regions.length - 1) },
    ref: (e) => { if (e && watched !== e) { watched = e; size.observe(e); } },
  },
  div({ id: 'light', ref: (e) => requestAnimationFrame(() => light(e)) }),
  gap ? p({ id: 'unknown', class: 'soft' }, gap) : null,
  map(status, c),
  div({ class: 'cols regions' }, c.names ? text() : null, status.regions.map((r, i) => region(r, i, status))),
  chosen() ? null : keyRows(v.keys), ...below);
}
