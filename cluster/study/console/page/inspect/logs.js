// Draws each node's Raft log as a row of cells, and NATS messages as arrows between the Regions' entries.
import { draw } from '../state.js';
import { exitOf, hasRecord, layOut } from './loglayout.js';
import { captionOf, cargoOf, describe, operationOf, regionOf, remarkOf, roleOf, withinLesson } from './logmodel.js';
import { partitionMark } from './partitions.js';
import { button, el, href } from './ui.js';

/**
 * @typedef {import('./logmodel.js').Cell} Cell
 * @typedef {import('./logmodel.js').Message} Message
 * @typedef {import('./logmodel.js').Row} Row
 * @typedef {import('./logmodel.js').Region} Region
 * @typedef {import('./loglayout.js').Column} Column
 * @typedef {import('./loglayout.js').Arrow} Arrow
 * @typedef {(row: Row) => unknown} Controls renders the buttons of a node
 * @typedef {{ top: number, bottom: number, rows: Row[] }} Extent the vertical extent of a Region's cells
 */

const phone = matchMedia('(max-width: 600px)');

// Sizes in pixels. logs.css gets the heights as variables.
const cellHeight = () => (phone.matches ? 40 : 34);
const rowHeight = () => cellHeight() + 3;
/** The strips above and below a Region's cells hold its labels. Arrows bend only in the channel between two strips. */
const stripHeight = 20;
const channelHeight = () => (phone.matches ? 28 : 40);
const minCellWidth = 24;
const fadeWidth = 4; // the part of the left edge in which the mask leaves text illegible

addEventListener('resize', () => draw());
document.fonts.addEventListener('loadingdone', () => draw());
const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));

/** The cell whose description is open. A cell that has a record links to it instead. */
let selected = '';
/** The node whose buttons are open, where the picture is too narrow to show those of all nodes. */
let expanded = '';

// A description would cover the result of the next action, and belongs to neither the next view nor the next lesson.
addEventListener('hashchange', () => { selected = ''; });
addEventListener('click', ({ target }) => {
  if (target instanceof Element && target.closest('button:not(.entry), input')) selected = '';
});

/** @type {(row: Row, cell: Cell) => string} */
const idOf = (row, cell) => `${row.name} ${cell.entry.index}`;

/** @type {(box: Record<string, number>) => Record<string, string>} */
const pixels = (box) => Object.fromEntries(Object.entries(box).map(([name, value]) => [name, `${value}px`]));

/** @type {(text: string, font?: string) => number} */
function textWidth(text, font = `600 ${phone.matches ? 11.5 : 13.5}px`) {
  ruler.font = `${font} Atkinson, system-ui, sans-serif`;
  return Math.ceil(ruler.measureText(text).width);
}

/** @type {(name: string) => number} On a phone, a name of several words takes two lines. */
function nameWidth(name) {
  if (!phone.matches) return textWidth(name);
  const words = name.split(' ');
  const brokenAt = (/** @type {number} */ i) => [words.slice(0, i), words.slice(i)].map((line) => textWidth(line.join(' ')));
  return Math.min(...words.map((_, i) => Math.max(...brokenAt(i))));
}

/** @type {(column: Column) => boolean} Whether the column shows more than bookkeeping. */
const isNamed = (column) => column.cells.some((c) => c.name || c.replaced);

/** @type {(cell: Cell) => string} What becomes of the cell's entry, if that is unusual. */
function fateOf({ entry, name, stage, doomed, replaced }) {
  if (stage === 'truncated') return 'overwritten';
  if (replaced) return 'overwrote ';
  if (!name) return '';
  if (doomed) return 'will be lost';
  return entry.rejected ? 'rejected' : '';
}

/** @type {(cell: Cell) => string} The entry that this one overwrote. It is struck out at the end of the last note. */
function lostOf({ stage, replaced }) {
  return replaced && stage !== 'truncated' ? `${operationOf(replaced)} of term ${replaced.term}` : '';
}

/** @type {(cell: Cell) => string} The first line of a cell in a named column. */
function titleOf({ entry, name, stage }) {
  if (stage === 'truncated') return operationOf(entry);
  return entry.kind === 'election' ? 'new leader' : name;
}

/** @type {(cell: Cell) => string[]} The lines below a cell's title. */
function notesOf(cell) {
  const notes = [cell.name || cell.stage === 'truncated' ? cell.subject : '', fateOf(cell)].filter(Boolean);
  return phone.matches || !notes.length ? notes : [notes.join(' · ')];
}

/** @type {(cell: Cell) => number} */
function cellWidth(cell) {
  const termWidth = Math.max(minCellWidth, 10 + 7 * String(cell.entry.term).length);
  if (!cell.name && !cell.replaced) return termWidth;
  const name = titleOf(cell);
  const notes = notesOf(cell).map((note, i, all) => (i === all.length - 1 ? note + lostOf(cell) : note));
  const widths = [notes.length > 1 ? textWidth(name) : nameWidth(name), ...notes.map((n) => textWidth(n, '11.5px'))];
  return termWidth + Math.max(...widths) + (phone.matches ? 4 : 12);
}

/** @type {(column: Column) => boolean} Whether its arrows carried more than bookkeeping. */
const isLabeled = (column) => isNamed(column) || column.incoming.some((m) => m.kind === 'material');

/** @type {(column: Column) => number} How far from a column's left edge arrows end, which is beside its index. */
function landing(column) {
  if (!column.cells.length) return 40;
  return isLabeled(column) ? 18 + 7 * String(column.index).length : 12;
}

/** @type {(column: Column) => string} Names what the arrows to a column carried, unless that was bookkeeping. */
function arrowLabel(column) {
  if (!column.cells.length || !column.incoming.length || !isLabeled(column)) return '';
  const cargo = cargoOf(column.incoming);
  return phone.matches ? cargo.replaceAll('key ', '') : `NATS: ${cargo}`;
}

/** @type {(column: Column) => number} */
function columnWidth(column) {
  if (!column.cells.length) return phone.matches ? 124 : 200;
  const label = arrowLabel(column);
  const labelWidth = label ? landing(column) + textWidth(label) + 8 : 0;
  return Math.max(labelWidth, ...column.cells.map(cellWidth));
}

/** @type {(cell: Cell, column: Column) => unknown} */
function cellText(cell, column) {
  const title = titleOf(cell);
  const lost = lostOf(cell);
  if (!isNamed(column) || (!title && !lost)) return null;
  const notes = notesOf(cell).map((note, i, all) => {
    return el('small', null, note, lost && i === all.length - 1 ? el('s', null, lost) : null);
  });
  return el('span', null, cell.stage === 'truncated' ? el('s', null, title) : title, notes);
}

/** @param {string} id */
function select(id) {
  selected = selected === id ? '' : id;
  draw();
}

/** @type {(row: Row, cell: Cell, column: Column) => unknown} */
function cellView(row, cell, column) {
  const { entry, record } = cell;
  const id = idOf(row, cell);
  const opens = record
    ? { href: href('record', { region: record.region, seq: record.seq }) }
    : { type: 'button', 'aria-expanded': selected === id, onClick: () => select(id) };
  const classes = [
    'entry',
    entry.kind,
    cell.name ? 'named' : 'minor',
    cell.doomed && 'doomed',
    cell.replaced && 'replaced',
    entry.earlier && 'earlier',
  ];
  return el(record ? 'a' : 'button', {
    ...opens,
    key: entry.index,
    class: classes.filter(Boolean).join(' '),
    style: pixels({ left: column.x, width: column.width }),
    tabIndex: cell === row.cells.at(-1) ? 0 : -1, // the arrow keys reach the others
    title: describe(row, cell),
    'data-index': entry.index,
    'data-stage': cell.stage,
  }, el('i', null, entry.term || ''), cellText(cell, column));
}

/** @param {KeyboardEvent} event */
function moveFocus(event) {
  const cell = /** @type {HTMLElement} */ (event.target);
  const neighbor = { ArrowLeft: cell.previousElementSibling, ArrowRight: cell.nextElementSibling }[event.key];
  if (neighbor === undefined || event.altKey || event.metaKey) return;
  event.preventDefault();
  event.stopPropagation(); // in a lesson, these keys would turn the page
  /** @type {HTMLElement | null} */ (neighbor)?.focus();
}

/** @type {(row: Row, columns: Column[], top: number) => unknown} */
function rowView(row, columns, top) {
  const own = row.cells.flatMap((cell) => columns.filter((column) => column.index === cell.entry.index));
  const start = own[0]?.x ?? 0;
  return el('div', {
    key: row.name,
    class: `log ${row.log.current ? '' : 'unseen'}`,
    style: pixels({ top, '--start': start, '--length': (own.at(-1)?.x ?? 0) - start }),
    role: 'group',
    'aria-label': `Log of ${row.name}`,
    'data-node': row.name,
    onKeyDown: moveFocus,
  }, row.cells.map((cell, i) => cellView(row, cell, own[i])));
}

/** @type {(column: Column, extent: Extent) => unknown} The index above a column, or the text of its pending messages. */
function columnLabel(column, { top, bottom }) {
  const { x: left, width } = column;
  if (!column.cells.length) {
    const paused = column.incoming.every((m) => m.paused);
    return el('div', { key: 'pending', class: 'undelivered', style: pixels({ left, top, width, height: bottom - top }) },
      el('b', null, paused ? 'NATS: not sent yet' : 'NATS: not delivered'), cargoOf(column.incoming));
  }
  const digits = String(column.index);
  const text = isNamed(column) || digits.length <= 3 ? digits : `’${digits.slice(-2)}`;
  return el('span', { key: digits, class: `index ${column.skips ? 'skips' : ''}`, style: pixels({ left, top }) }, text);
}

/** @type {(columns: Column[], extent: Extent) => unknown} */
function bandView(columns, extent) {
  return [
    columns.map((column) => columnLabel(column, extent)),
    extent.rows.map((row, i) => rowView(row, columns, extent.top + i * rowHeight())),
  ];
}

/**
 * Says where a Region's log ends, if that is so far to the left that it may be scrolled out of view.
 * @type {(last: Column | undefined, extent: Extent, arrows: Arrow[], width: number) => unknown}
 */
function endNote(last, { top }, arrows, width) {
  const free = width - 200;
  if (!last || last.x + last.width >= free) return null;
  const crosses = (/** @type {Arrow} */ a) => (last.band - a.fromBand) * (last.band - a.to.band) < 0;
  if (arrows.some((a) => a.from && crosses(a) && exitOf(a.from) > free)) return null;
  return el('small', { class: 'end', style: pixels({ top }) }, `← ends at entry ${last.index}`);
}

/**
 * Returns the middle of the sender's row, unless the sender is unknown or is not drawn with the committed entry.
 * @type {(message: Message, extent: Extent) => number | undefined}
 */
function senderY({ sender, sent }, { top, rows }) {
  const i = rows.findIndex((row) => row.name === sender);
  const committed = rows[i]?.cells.filter((cell) => cell.stage !== 'appended') ?? [];
  return hasRecord(committed, sent) ? top + i * rowHeight() + cellHeight() / 2 : undefined;
}

/** @type {(to: Column, extent: Extent, down: boolean) => number} Where an arrow's head ends. */
function tipY(to, { top, bottom, rows }, down) {
  const aboveIndex = to.cells.length > 0 && !isLabeled(to);
  if (down) return top - (aboveIndex ? 16 : 3);
  const lowest = rows.findLastIndex((row) => row.cells.some((cell) => to.cells.includes(cell)));
  return (lowest < 0 ? bottom : top + lowest * rowHeight() + cellHeight()) + 3;
}

/** @type {(arrow: Arrow, extents: Extent[]) => unknown} */
function arrowView({ from, fromBand, to, messages }, extents) {
  const down = fromBand < to.band;
  const sign = down ? 1 : -1;
  const target = extents[to.band];
  const x2 = to.x + landing(to);
  const y2 = tipY(to, target, down);
  const bendEnd = down ? target.top - stripHeight - 2 : target.bottom + stripHeight;
  const bendStart = bendEnd - sign * (channelHeight() - 2);

  let shaft = `M${x2} ${bendEnd - sign * 8}`; // the entry that sent it is not drawn
  let dot = null;
  if (from) {
    const x1 = exitOf(from);
    const source = extents[fromBand];
    const y1 = senderY(messages[0], source);
    const border = down ? source.bottom + stripHeight : source.top - stripHeight;
    const start = y1 === undefined ? `M${x1} ${border}` : `M${from.x + from.width} ${y1}H${x1}`;
    const middle = (bendStart + bendEnd) / 2;
    shaft = `${start}V${bendStart}C${x1} ${middle} ${x2} ${middle} ${x2} ${bendEnd}`;
    dot = y1 === undefined ? null : el('circle', { cx: x1, cy: y1, r: isLabeled(to) ? 3.5 : 2.5 });
  }

  const titles = messages.map((m) => {
    return `NATS message from ${m.sender ?? m.from} to ${m.to}: ${m.name}, ${m.reason ?? m.state}`;
  });
  return el('g', { class: `arrow ${messages[0].state} ${to.cells.length && isLabeled(to) ? 'named' : 'minor'}` },
    el('title', null, titles.join('\n')),
    dot,
    el('path', { class: 'shaft', d: `${shaft}V${y2}` }),
    el('path', { d: `M${x2 - 4.5} ${y2 - sign * 6}L${x2} ${y2}l4.5 ${-sign * 6}` }),
    el('text', { x: x2 + 8, y: down ? target.top - 6 : target.bottom + 15 }, arrowLabel(to)));
}

/** @type {(title: string, room: number) => string} As many whole words as fit, and an ellipsis. */
function abbreviate(title, room) {
  const words = title.split(' ');
  const candidates = [...words.map((_, i) => `${words.slice(0, words.length - i).join(' ')}…`), '…'];
  return candidates.find((text) => textWidth(text) <= room) ?? '';
}

/**
 * Abbreviates the title of each cell whose label is hidden, in the part of the cell that is still in view.
 * @type {(scroller: HTMLElement, view: DOMRect) => void}
 */
function abbreviateCutCells(scroller, view) {
  const cells = [.../** @type {NodeListOf<HTMLElement>} */ (scroller.querySelectorAll('.entry'))];
  const boxes = cells.map((cell) => cell.getBoundingClientRect());
  cells.forEach((cell, i) => {
    const termIsCut = cell.firstElementChild?.hasAttribute('data-cut');
    const left = Math.max(view.left + fadeWidth + 4, boxes[i].left + (termIsCut ? 0 : minCellWidth));
    const room = Math.min(view.right, boxes[i].right) - left - 4;
    if (room <= 0 || !cell.lastElementChild?.hasAttribute('data-cut')) {
      cell.removeAttribute('data-short');
      return;
    }
    const title = cell.querySelector('span')?.firstChild;
    cell.dataset.short = abbreviate(title instanceof Text ? title.data : '', room);
    cell.style.setProperty('--short-left', `${left - boxes[i].left}px`);
  });
}

/**
 * Hides each label that is partly scrolled out of view, so that none is cut in mid-word.
 * @param {HTMLElement} scroller
 */
function hideCutLabels(scroller) {
  const view = scroller.getBoundingClientRect();
  const labels = [...scroller.querySelectorAll('.entry > *, .index, .undelivered, text')];
  const boxes = labels.map((label) => label.getBoundingClientRect());
  labels.forEach((label, i) => {
    label.toggleAttribute('data-cut', boxes[i].left < view.left + fadeWidth || boxes[i].right > view.right + 1);
  });
  abbreviateCutCells(scroller, view);
  for (const note of scroller.querySelectorAll('.end')) {
    const endIsVisible = note.parentElement?.querySelector('.index:last-of-type:not([data-cut])');
    note.toggleAttribute('data-cut', Boolean(endIsVisible) || note.getBoundingClientRect().right > view.right + 1);
  }
}

/**
 * Scrolls as far to the right as keeps a column in view. The reader's own scrolling lasts until the layout changes.
 * @type {(scroller: HTMLElement, column: Column, width: number) => void}
 */
function reveal(scroller, column, width) {
  const layout = [column.x, width, scroller.clientWidth].join();
  if (scroller.dataset.layout === layout) return;
  scroller.dataset.layout = layout;
  const padding = fadeWidth + 18;
  scroller.scrollLeft = Math.min(0, scroller.clientWidth - padding - (width - column.x)); // the row is reversed
}

/** @type {(row: Row, controls?: Controls) => unknown} */
function nodeView(row, controls) {
  const open = expanded === row.name;
  const toggle = () => {
    expanded = open ? '' : row.name;
    draw();
  };
  const classes = ['node', row.leads && 'leads', row.state !== 'running' && 'down', row.faults.length && 'cut', open && 'open'];
  const [role, term] = roleOf(row).split(/(?=,)/);
  return el('div', { key: row.name, class: classes.filter(Boolean).join(' '), 'data-node': row.name },
    el('b', null, row.number),
    el('div', { class: 'role' }, role, el('span', { class: 'term' }, term), el('small', null, remarkOf(row))),
    controls && button('⋮', toggle, { class: 'toggle', 'aria-expanded': open, 'aria-label': `Actions for ${row.name}` }),
    controls && el('div', { class: 'actions' }, controls(row)));
}

/** @param {boolean} hasEarlier Whether the picture has entries from before a lesson. */
function legend(hasEarlier) {
  /** @type {(stage: string, classes: string, text: string, sample?: string) => unknown} */
  const item = (stage, classes, text, sample) => el('li', null,
    el('span', { class: `entry ${classes}`, 'data-stage': stage, 'aria-hidden': true }, sample), text);
  const arrow = el('svg', { width: 28, height: 12, class: 'arrow', 'aria-hidden': true },
    el('circle', { cx: 4, cy: 6, r: 3.5 }), el('path', { d: 'M4 6H26M21 1l5 5l-5 5' }));
  return el('ul', { class: 'symbols', 'aria-label': 'Symbols' },
    item('appended', 'named', 'appended'),
    item('committed', 'named', 'committed'),
    item('applied', 'named', 'applied to Pebble'),
    item('applied', 'minor', 'bookkeeping'),
    item('committed', 'minor election', 'Raft’s own'),
    hasEarlier ? item('applied', 'named earlier', 'before the lesson', 'faded') : null,
    el('li', null, arrow, 'NATS message'),
    el('li', null, 'index above, term inside'));
}

/** @type {(region: Region, logs: import('./logmodel.js').Logs) => unknown} */
function sentence(region, logs) {
  const { text, tone } = captionOf(region, logs);
  return el('li', { key: region.name, 'data-region': region.name },
    el('b', null, region.name), ' ', el('span', { class: `caption ${tone}` }, text));
}

/** @type {(regions: Region[]) => unknown} */
function selection(regions) {
  const rows = regions.flatMap((region) => region.rows);
  const [text] = rows.flatMap((row) => row.cells.filter((c) => idOf(row, c) === selected).map((c) => describe(row, c)));
  return el('div', { class: 'selection', role: 'status' },
    text ? [el('span', null, text), button('Close', () => select(''), { class: 'plain' })] : null);
}

/**
 * @param {import('./logmodel.js').Logs} logs
 * @param {import('./nodes.js').RaftGroup[]} groups the Regions to draw
 * @param {Controls} [controls]
 */
export function picture(logs, groups, controls) {
  const regions = groups.map((group) => regionOf(logs, group));
  const { bands, arrows, width } = layOut(regions, logs.messages, columnWidth, phone.matches ? 48 : 0);
  arrows.sort((a, b) => Number(isLabeled(a.to)) - Number(isLabeled(b.to))); // bookkeeping is drawn underneath

  let height = 0;
  const extents = regions.map(({ rows }, band) => {
    const top = height + (band ? channelHeight() : 8) + stripHeight;
    const bottom = top + (rows.length - 1) * rowHeight() + cellHeight();
    height = bottom + stripHeight;
    return { top, bottom, rows };
  });

  const sections = regions.map((region, band) => el('section', {
    key: region.name,
    style: pixels({ top: extents[band].top }),
    'data-region': region.name,
  },
  el('h2', null, region.name),
  partitionMark(logs.faults, region.name, regions.slice(0, band).map((r) => r.name)),
  region.rows.map((row) => nodeView(row, controls))));
  // A lesson is about its latest request, which its effects must not push off a phone's screen.
  const isRequest = (/** @type {Cell} */ { entry, replaced }) => (entry.request && !entry.earlier) || replaced?.request;
  const requests = bands.flat().filter((column) => column.cells.some(isRequest));
  const subject = controls ? undefined : requests.sort((a, b) => a.x - b.x).at(-1);
  const scrolling = {
    class: 'scroll',
    ref(/** @type {HTMLElement | null} */ scroller) { // a new function runs after each render
      if (!scroller) return;
      if (subject) reveal(scroller, subject, width);
      hideCutLabels(scroller);
    },
    onScroll: (/** @type {Event} */ event) => hideCutLabels(/** @type {HTMLElement} */ (event.currentTarget)),
  };
  const sizes = pixels({
    '--row': rowHeight(),
    '--cell': cellHeight(),
    '--between': stripHeight + channelHeight() / 2,
  });
  return el('div', { id: 'logs', class: controls ? 'controlled' : '', style: sizes },
    legend(bands.flat().some((column) => column.cells.some((cell) => cell.entry.earlier))),
    el('div', { class: 'sheet' },
      el('ul', { class: 'sentences' }, regions.map((region) => sentence(region, logs))),
      el('div', { class: 'labels' }, sections),
      el('div', scrolling,
        el('div', { class: 'canvas', style: pixels({ width, height }) },
          el('svg', { width, height, role: 'img', 'aria-label': 'NATS messages' }, arrows.map((a) => arrowView(a, extents))),
          regions.map(({ name }, band) => el('div', { key: name },
            bandView(bands[band], extents[band]),
            endNote(bands[band].at(-1), extents[band], arrows, width)))))),
    selection(regions));
}

/**
 * Draws the picture of a lesson, in which earlier entries are faded and have no arrows or sentences.
 * @param {import('./logmodel.js').Logs} logs
 * @param {import('./nodes.js').RaftGroup[]} groups the Regions to draw
 */
export const lessonPicture = (logs, groups) => picture(withinLesson(logs), groups);
