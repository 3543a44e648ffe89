// What happened, as a picture and as words. Length is time: each Region has a line, and news between Regions leans the more the longer it
// took. The entries below are the same ones.
import { ask } from './acts.js';
import { reasons } from './key.js';
import { address, at, chosen, clock, count, date, draw, go, now, place, said, span, state, tags } from './state.js';

const { a, button, code, div, h2, i: mark, label, li, ol, p, path, section, small, span: text, svg, time: when, ul } = tags;
const few = 8;
const most = 3000; // entries that the page keeps

// learn adds to the history what the console tells of it. What only confirms an entry unfolds below it.
export function learn({ whole, list, source, dropped }) {
  if (source && source !== state.source) draw({ source, startedOver: state.source !== '' });
  const lines = whole ? [] : state.lines;
  for (const e of list) {
    e.t = Date.parse(e.time);
    e.sent = e.from?.time && e.from.region !== e.region ? Math.min(Date.parse(e.from.time), e.t) : 0;
    if (e.seq) e.says = e.heading && `${e.region}: ${e.heading}${e.key ? ' ({key})' : ''}`;
    if (!e.says) {
      lines.findLast((l) => l.key === e.key)?.records.push(e);
      continue;
    }
    e.id = `${e.region} ${e.seq ?? e.what ?? e.request} ${e.i ?? 0} ${e.time}`;
    e.records = [e];
    const after = lines.findLastIndex((l) => l.t <= e.t); // a Region that was away tells its past late
    lines.splice(after + 1, 0, e);
    if (e.sent && !whole) fly(e);
  }
  const excess = lines.splice(0, lines.length - most);
  draw({ lines, linesDropped: excess.length > 0 || (whole ? dropped : state.linesDropped) });
}

// fly shows news on its way, which took too little time to be seen.
function fly(e) {
  if (state.flying?.some((f) => f.from === e.from.region && f.to === e.region)) return; // one per link, however busy it is
  const flight = { key: e.id, from: e.from.region, to: e.region };
  draw({ flying: [...(state.flying ?? []), flight] });
  setTimeout(() => draw({ flying: state.flying.filter((f) => f !== flight) }), 1100);
}

const entries = () => state.lines.filter((l) => l.t <= (state.back === null ? Infinity : at()) && (!chosen() || l.key === chosen()));

// present is the entry of the moment that the page shows.
export const present = () => (at() ? entries().findLast((l) => l.t <= at()) : undefined);

// step goes one entry back or on.
export function step(by) {
  const times = entries().map((l) => l.t);
  go((by < 0 ? times.findLast((t) => t < (at() || Infinity)) : times.find((t) => t > at())) ?? (by < 0 ? at() : 0));
}

function picture(lines) {
  const regions = (state.status?.regions ?? []).map((r) => r.region);
  const open = state.status?.faults.length || state.status?.waiting.length;
  const end = open || at() ? now() : Math.min(now(), lines.at(-1).t + 2000 + 0.4 * (lines.at(-1).t - lines[0].t)); // what is over needs no room
  const from = lines[0].t - Math.max(500, (end - lines[0].t) * 0.03);
  const x = (t) => (100 * (Math.min(Math.max(from, t), end) - from)) / Math.max(1000, end - from);
  const y = (region) => 11 + 22 * regions.indexOf(region);
  const broken = state.lines.filter((l) => l.kind === 'broken').map((l) => [l, state.lines.find((m) => m.kind === 'mended' && m.what === l.what && m.t >= l.t)?.t ?? end]).filter(([l, until]) => until > from && l.t <= end && l.ends.length);
  const waiting = at() ? [] : (state.status?.waiting ?? []).filter((w) => w.oldestMillis > 1500);
  const here = present() ?? lines.at(-1);
  const stamp = (t) => (date(t) === date(now()) ? clock(t) : `${date(t)} ${clock(t)}`);
  return div({ class: 'picture', role: 'group', 'aria-label': 'Timeline', onKeyDown: (e) => {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[e.key];
    if (!by) return;
    e.preventDefault();
    e.stopPropagation();
    step(by);
    requestAnimationFrame(() => requestAnimationFrame(() => document.querySelector('.picture [tabindex="0"]')?.focus()));
  }, onClick: (e) => {
    if (e.target.closest('a')) return;
    const box = e.currentTarget.querySelector('.span').getBoundingClientRect();
    const t = from + ((e.clientX - box.left) / box.width) * (end - from);
    if (t >= from) go(t >= end ? 0 : Math.round(t));
  } },
  ul(regions.map((r) => li({ key: r }, place(r)))),
  div({ class: 'span', style: { height: `${regions.length * 22}px` } },
    broken.flatMap(([l, until]) => l.ends.map((region) => div({
      key: `${l.id} ${region}`, class: 'hatch', 'data-lane': region,
      style: {
        left: `${x(l.t)}%`, width: `${Math.max(0.4, x(until) - x(l.t))}%`, top: `${y(region) - 5}px`, height: '10px',
      },
    }))),
    svg({ 'aria-hidden': true, viewBox: `0 0 100 ${regions.length * 22}`, preserveAspectRatio: 'none' },
      regions.map((r) => path({ key: r, d: `M0 ${y(r)}H100` })),
      lines.filter((l) => l.sent).map((l) => path({ key: l.id, class: l.t - l.sent > 1500 ? 'late' : 'news', d: `M${x(l.sent)} ${y(l.from.region)}L${x(l.t)} ${y(l.region)}` })),
      waiting.map((w) => path({ key: w.from + w.to, class: 'late open', d: `M${x((state.statusAt || end) - w.oldestMillis)} ${y(w.from)}L100 ${y(w.from) + (y(w.to) - y(w.from)) * 0.7}` }))),
    lines.map((l) => a({
      key: l.id, class: l.kind ?? '', href: address(chosen(), l.t), tabindex: l === here ? 0 : -1, 'aria-label': `${clock(l.t)}: ${said(l)}`, title: said(l), style: { left: `${x(l.t)}%`, top: `${y(l.region)}px` },
    })),
    end < now() - 999 && !at() ? null : div({ class: 'at', style: { left: `${at() ? x(at()) : 100}%` } })),
  p(text(stamp(from)), text(end < now() - 999 ? stamp(end) : 'now')));
}

// records are the entry for who wants the details.
const records = (l) => div({ class: 'records' },
  l.records.map((e) => code({ key: e.id ?? e.seq + e.record }, e.seq ? `${e.region} ${e.index ? `entry ${e.index}` : `record ${e.seq}`}  ${e.record}` : e.record)),
  l.kind === 'refused' && /AccessDenied/.test(l.record) ? button({ type: 'button', class: 'plain', onClick: async () => {
    const [record] = await ask(`calls?${new URLSearchParams({ request: l.request })}`);
    l.why = record && await reasons(null, record).catch((e) => p(e.message));
    draw();
  } }, 'Why?') : null, l.why);

// happened is the history.
export function happened() {
  const all = entries();
  const lines = all.slice(-(state.older ?? few));
  const here = present();
  return section({ class: 'history', 'aria-labelledby': 'what-happened' },
    lines.length ? picture(lines) : null,
    div({ class: 'head' }, h2({ id: 'what-happened' }, 'History'), lines.length ? small('Select an entry to see the state at that time') : null),
    lines.length ? ol(lines.toReversed().map((l, i, rows) => li({ key: l.id, class: l.kind ?? '' },
      a({ onClick: () => { if (innerWidth < 860) scrollTo({ top: 0 }); }, href: l === here ? address(chosen(), 0) : address(chosen(), l.t), 'aria-current': l === here ? 'true' : null }, when(i && date(rows[i - 1].t) === date(l.t) ? null : small(date(l.t)), clock(l.t)), mark({ 'aria-hidden': true }),
        text(said(l), l.sent && l.t - l.sent > 1500 ? text({ class: 'wait' }, `, ${span(l.t - l.sent)} of replication lag`) : null)),
      l === here ? records(l) : null))) : state.linesDropped ? null : p({ class: 'soft' }, 'No events yet.'),
    all.length > lines.length ? button({ type: 'button', class: 'plain', onClick: () => draw({ older: lines.length + 50 }) }, `${count(all.length - lines.length, 'older event')}`) : null,
    state.linesDropped && all.length === lines.length ? p({ id: 'history-dropped', class: 'soft' }, 'Older entries are no longer kept here. ',
      globalThis.world ? null : a({ href: `#/events?${new URLSearchParams({ key: chosen() })}` }, 'Open the Event log')) : null,
    state.startedOver ? p({ class: 'soft' }, 'The cluster was reset or purged, so the history has started over.') : null);
}
