// Draws each node's Raft log as a row of cells, and NATS messages as arrows between the Regions' entries.
import { breakable } from '../output.js';
import { draw } from '../state.js';
import { laneWidth, layOut } from './loglayout.js';
import { captionOf, cargoOf, describe, operationOf, regionOf, remarkOf, roleOf } from './logmodel.js';
import { button, el, href } from './ui.js';

/**
 * @typedef {import('./logmodel.js').Cell} Cell
 * @typedef {import('./logmodel.js').Row} Row
 * @typedef {import('./logmodel.js').Region} Region
 * @typedef {import('./loglayout.js').Column} Column
 * @typedef {import('./loglayout.js').Arrow} Arrow
 * @typedef {(row: Row) => unknown} Controls renders the buttons of a node
 * @typedef {{ top: number, bottom: number }} Extent the vertical extent of a Region's cells
 */

// Sizes in pixels. logs.css gets them as variables.
const rowHeight = 34;
const cellHeight = 30;
const footHeight = 18;
const minCellWidth = 24;
const maxNameWidth = 190;

const phone = matchMedia('(max-width: 600px)');
phone.addEventListener('change', () => draw());
document.fonts.addEventListener('loadingdone', () => draw());
const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));

/** The cell whose description is open. A cell that has a record links to it instead. */
let selected = '';
/** The node whose buttons are open, where the picture is too narrow to show those of all nodes. */
let expanded = '';

/** @type {(row: Row, cell: Cell) => string} */
const idOf = (row, cell) => `${row.name} ${cell.entry.index}`;

/** @type {(box: Record<string, number>) => Record<string, string>} */
const pixels = (box) => Object.fromEntries(Object.entries(box).map(([name, value]) => [name, `${value}px`]));

/** @type {(text: string) => number} */
function textWidth(text) {
  ruler.font = `600 ${phone.matches ? 11.5 : 13.5}px Atkinson, system-ui, sans-serif`;
  return Math.ceil(ruler.measureText(text).width);
}

/** @type {(name: string) => number} On a phone, a name takes two lines. */
function nameWidth(name) {
  if (!phone.matches) return textWidth(name);
  const words = name.split(/ |(?<=[a-z])(?=[A-Z])/);
  const brokenAt = (/** @type {number} */ i) => [words.slice(0, i), words.slice(i)].map((line) => textWidth(line.join(' ')));
  return Math.min(...words.map((_, i) => Math.max(...brokenAt(i))));
}

/** @type {(column: Column) => boolean} Whether the column shows more than bookkeeping. */
const isNamed = (column) => column.cells.some((c) => c.name || c.replaced);

/** @type {(cell: Cell) => string} The second line of a cell. */
function fateOf({ entry, name, doomed, replaced }) {
  if (replaced) return name ? `overwrote ${operationOf(replaced)}` : 'overwritten';
  if (!name) return '';
  if (doomed) return 'will be lost';
  return entry.rejected ? 'rejected' : '';
}

/** @type {(cell: Cell) => number} */
function cellWidth(cell) {
  const termWidth = Math.max(minCellWidth, 10 + 7 * String(cell.entry.term).length);
  const name = cell.name || (cell.replaced && operationOf(cell.replaced));
  if (!name) return termWidth;
  const fate = fateOf(cell);
  const text = fate ? Math.max(textWidth(name), textWidth(fate)) : nameWidth(name);
  return termWidth + Math.min(maxNameWidth, text) + (phone.matches ? 4 : 12);
}

/** @type {(column: Column) => number} How far from a column's left edge arrows end, which is beside its index. */
const landing = (column) => (isNamed(column) ? 18 + 7 * String(column.index).length : 8);

/** @type {(column: Column) => string} Names what the arrows to a column carried, unless that was bookkeeping. */
function arrowLabel(column) {
  if (!isNamed(column) || !column.incoming.length) return '';
  const cargo = cargoOf(column.incoming);
  return phone.matches ? cargo.replaceAll('key ', '') : `NATS: ${cargo}`;
}

/** @type {(column: Column) => number} */
function columnWidth(column) {
  if (!column.cells.length) return phone.matches ? 124 : 200;
  const label = arrowLabel(column);
  const labelWidth = label ? landing(column) + textWidth(label) + laneWidth : 0;
  return Math.max(labelWidth, ...column.cells.map(cellWidth));
}

/** @type {(cell: Cell, column: Column) => unknown} */
function cellText(cell, column) {
  const { entry, name, replaced } = cell;
  const fate = fateOf(cell);
  if (fate) return el('span', null, name || el('s', null, operationOf(replaced ?? entry)), el('small', null, fate));
  if (name) return el('span', null, phone.matches ? breakable(name) : name);
  return isNamed(column) && entry.kind === 'election' ? el('span', null, 'new leader') : null;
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
  const classes = ['entry', entry.kind, cell.name ? 'named' : 'minor', cell.doomed && 'doomed', cell.replaced && 'replaced'];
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
  const absence = row.log.unsupported ? 'This node’s release does not report its log.' : '';
  return el('div', {
    key: row.name,
    class: `log ${row.log.current ? '' : 'unseen'}`,
    style: pixels({ top, '--start': start, '--length': (own.at(-1)?.x ?? 0) - start }),
    role: 'group',
    'aria-label': `Log of ${row.name}`,
    'data-node': row.name,
    onKeyDown: moveFocus,
  }, absence ? el('small', null, absence) : row.cells.map((cell, i) => cellView(row, cell, own[i])));
}

/** @type {(column: Column, extent: Extent) => unknown} The index above a column, or the text of its pending messages. */
function columnLabel(column, { top, bottom }) {
  const { x: left, width } = column;
  if (!column.cells.length) {
    return el('div', { key: 'pending', class: 'undelivered', style: pixels({ left, top, width, height: bottom - top }) },
      el('b', null, 'NATS: not delivered'), cargoOf(column.incoming));
  }
  const digits = String(column.index);
  const text = isNamed(column) || digits.length <= 3 ? digits : `’${digits.slice(-2)}`;
  return el('span', { key: digits, class: `index ${column.skips ? 'skips' : ''}`, style: pixels({ left, top }) }, text);
}

/** @type {(region: Region, columns: Column[], extent: Extent, width: number) => unknown} */
function bandView({ name, rows }, columns, extent, width) {
  const last = columns.at(-1);
  const farLeft = last && last.x + last.width < width - 200; // it may be scrolled out of view
  return el('div', { key: name },
    columns.map((column) => columnLabel(column, extent)),
    rows.map((row, i) => rowView(row, columns, extent.top + i * rowHeight)),
    farLeft ? el('small', { class: 'earlier', style: pixels({ top: extent.top }) }, `← ends at entry ${last.index}`) : null);
}

/** @type {(arrow: Arrow, extents: Extent[]) => unknown} */
function arrowView({ from, fromBand, to, messages }, extents) {
  const down = fromBand < to.band;
  const sign = down ? 1 : -1;
  /** @type {(column: Column) => number} Above a narrow column, an arrow must clear the index. */
  const above = (column) => extents[column.band].top - (isNamed(column) || !column.cells.length ? 3 : 18);
  /** @type {(column: Column) => number} */
  const below = (column) => extents[column.band].bottom + 3;

  const x2 = to.x + (to.cells.length ? landing(to) : 40);
  const y2 = down ? above(to) : below(to);
  const x1 = from ? from.x + from.width - (isNamed(from) ? laneWidth / 2 : 6) : x2;
  const start = down ? below : above;
  const y1 = from ? start(from) : y2 - sign * 14;
  const bend = sign * Math.min(76, Math.abs(y2 - y1)); // it runs straight through any Region in between
  const titles = messages.map((m) => `NATS message from ${m.from} to ${m.to}: ${m.name}, ${m.reason ?? m.state}`);
  return el('g', { class: `arrow ${messages[0].state} ${isNamed(to) ? 'named' : 'minor'}` },
    el('title', null, titles.join('\n')),
    from ? el('circle', { cx: x1, cy: y1, r: 2.5 }) : null,
    el('path', { class: 'shaft', d: `M${x1} ${y1}V${y2 - bend}C${x1} ${y2 - bend * 0.35} ${x2} ${y2 - bend * 0.75} ${x2} ${y2}` }),
    el('path', { d: `M${x2 - 4.5} ${y2 - sign * 6}L${x2} ${y2}l4.5 ${-sign * 6}` }),
    el('text', { x: x2 + 8, y: y2 + (down ? -3 : 12) }, arrowLabel(to)));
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

function legend() {
  /** @type {(stage: string, classes: string, text: string) => unknown} */
  const item = (stage, classes, text) => el('li', null, el('span', { class: `entry ${classes}`, 'data-stage': stage }), text);
  const arrow = el('svg', { width: 22, height: 12, class: 'arrow', 'aria-hidden': true }, el('path', { d: 'M1 6H20M15 1l5 5l-5 5' }));
  return el('ul', { class: 'symbols', 'aria-label': 'Symbols' },
    item('appended', 'named', 'appended'),
    item('committed', 'named', 'committed'),
    item('applied', 'named', 'applied to Pebble'),
    item('applied', 'minor', 'bookkeeping'),
    item('committed', 'minor', 'Raft’s own'),
    item('committed', 'minor election', 'new leader'),
    el('li', null, arrow, 'NATS message'),
    el('li', null, 'index above, term inside'));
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
  const { bands, arrows, width } = layOut(regions, logs.messages, columnWidth);
  arrows.sort((a, b) => Number(isNamed(a.to)) - Number(isNamed(b.to))); // bookkeeping is drawn underneath

  // Heights do not depend on the captions, so that no button moves while a reader aims at it.
  const head = phone.matches ? 78 : 66;
  let height = 0;
  const extents = regions.map(({ rows }) => {
    const top = height + head;
    height = top + rows.length * rowHeight + footHeight;
    return { top, bottom: top + (rows.length - 1) * rowHeight + cellHeight };
  });

  const sections = regions.map((region, band) => {
    const { text, tone } = captionOf(region, logs);
    const crossed = arrows.some((a) => a.from && (a.fromBand < band) !== (a.to.band < band));
    return el('section', { key: region.name, 'data-region': region.name },
      el('div', { class: `caption ${tone} ${crossed && !tone ? 'crossed' : ''}` },
        el('h2', null, region.name), ' ', el('span', null, text)),
      region.rows.map((row) => nodeView(row, controls)));
  });
  const sizes = pixels({ '--head': head, '--row': rowHeight, '--cell': cellHeight, '--foot': footHeight });
  return el('div', { id: 'logs', class: controls ? 'controlled' : '', style: sizes },
    legend(),
    el('div', { class: 'sheet' },
      el('div', null, sections),
      el('div', { class: 'scroll' },
        el('div', { class: 'canvas', style: pixels({ width, height }) },
          el('svg', { width, height, role: 'img', 'aria-label': 'NATS messages' }, arrows.map((a) => arrowView(a, extents))),
          regions.map((region, band) => bandView(region, bands[band], extents[band], width))))),
    selection(regions));
}
