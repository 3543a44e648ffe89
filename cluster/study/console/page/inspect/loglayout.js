// Places the columns of the Raft picture. It has no DOM.
//
// Regions share no clock, so the only order between two logs is that a message is sent before it is applied. Each
// entry therefore stands as far to the right as its arrows allow, which keeps the newest entries in view.

/**
 * @typedef {import('./logmodel.js').Cell} Cell
 * @typedef {import('./logmodel.js').Message} Message
 * @typedef {import('./logmodel.js').Region} Region
 *
 * @typedef {object} Column One index of one Region's logs, or the place after them where pending messages end.
 * @property {number} band the Region's position in the picture
 * @property {number} index Infinity for pending messages
 * @property {Cell[]} cells
 * @property {Message[]} incoming
 * @property {boolean} skips the indexes just before it are not drawn
 * @property {boolean} sends arrows leave from the gutter to its right
 * @property {number} width without the gutter
 * @property {number} x
 *
 * @typedef {{ from?: Column, fromBand: number, to: Column, messages: Message[] }} Arrow from is absent if not drawn
 */

const gap = 4;
const skipWidth = 24;
/** The space that an arrow gets beside the cells of its own Region, and between those of a Region that it crosses. */
const gutter = 12;
/** The space between a lesson's entries and earlier ones. */
const lessonGap = 20;

/** @type {(column: Column) => number} Where a column's arrows run past the other rows of its Region. */
export const exitOf = (column) => column.x + column.width + 8;

/** @type {(column: Column) => number} */
const outerWidth = (column) => column.width + (column.sends ? gutter : 0);

/** @type {(cells: Cell[], end?: import('./api.js').EventRef) => boolean} */
export function hasRecord(cells, end) {
  return cells.some(({ record }) => record && record.region === end?.region && record.seq === end.seq);
}

/** @type {(region: Region, band: number, messages: Message[]) => Column[]} */
function columnsOf({ name, rows }, band, messages) {
  const all = rows.flatMap((row) => row.cells);
  const indexes = [...new Set(all.map((c) => c.entry.index))].sort((a, b) => a - b);
  const addressed = messages.filter((m) => m.to === name);
  const columns = indexes.map((index, i) => {
    const cells = all.filter((c) => c.entry.index === index);
    const incoming = addressed.filter((m) => hasRecord(cells, m.received));
    const skips = i > 0 && indexes[i - 1] < index - 1;
    return { band, index, cells, incoming, skips, sends: false, width: 0, x: 0 };
  });
  const incoming = addressed.filter((m) => m.state === 'pending');
  if (incoming.length) columns.push({ band, index: Infinity, cells: [], incoming, skips: false, sends: false, width: 0, x: 0 });
  return columns;
}

/** @type {(regions: Region[], bands: Column[][]) => Arrow[]} One arrow for a node's messages between two columns. */
function arrowsOf(regions, bands) {
  /** @type {Arrow[]} */
  const arrows = [];
  for (const to of bands.flat()) {
    for (const message of to.incoming) {
      const fromBand = regions.findIndex((r) => r.name === message.from);
      const from = bands[fromBand]?.find((c) => hasRecord(c.cells, message.sent));
      if (from) from.sends = true;
      const same = arrows.find((a) => a.from === from && a.to === to && a.messages[0].sender === message.sender);
      if (same) same.messages.push(message);
      else arrows.push({ from, fromBand, to, messages: [message] });
    }
  }
  return arrows;
}

/**
 * Sets each column's x, in a sweep from the right edge to the left.
 * @type {(bands: Column[][], arrows: Arrow[], edge: number, overlap: number) => void}
 */
function sweep(bands, arrows, edge, overlap) {
  const queues = bands.map((columns) => ({ waiting: [...columns], edge }));
  const placed = new Set();
  while (queues.some((q) => q.waiting.length)) {
    const candidates = queues.flatMap((queue) => queue.waiting.slice(-1).map((column) => {
      const targets = arrows.filter((a) => a.from === column).map((a) => a.to);
      const crossed = queues.filter((_, band) => targets.some((to) => (band - column.band) * (band - to.band) < 0));
      const limits = [...targets.map((to) => to.x + gutter + gap + overlap), ...crossed.map((q) => q.edge)];
      const right = Math.min(queue.edge, ...limits);
      return { queue, column, crossed, right, ready: targets.every((to) => placed.has(to)) };
    }));
    candidates.sort((a, b) => Number(b.ready) - Number(a.ready) || b.right - a.right || b.crossed.length - a.crossed.length);

    const { queue, column, crossed, right } = candidates[0];
    column.x = right - outerWidth(column);
    placed.add(column);
    queue.waiting.pop();
    queue.edge = column.x - (column.skips ? skipWidth : gap);
    for (const other of crossed) other.edge = right - gutter;
  }
}

/**
 * Moves each election next to the entry before it. At the far end of that entry's arrows, it would suggest that the old
 * leader had sent them. The newest entries stay at the right edge, and the lanes of crossing arrows stay open.
 * @type {(columns: Column[], arrows: Arrow[]) => void}
 */
function closeUpElections(columns, arrows) {
  const lastReceiver = columns.findLastIndex((c) => c.incoming.length > 0);
  for (let i = 1; i < lastReceiver; i++) {
    const column = columns[i];
    const isElection = column.cells.every(({ entry }) => entry.kind === 'election' || entry.kind === 'barrier');
    const crossed = arrows.some((a) => a.from && (column.band - a.fromBand) * (column.band - a.to.band) < 0);
    if (isElection && !crossed && !column.skips) column.x = columns[i - 1].x + outerWidth(columns[i - 1]) + gap;
  }
}

/** @type {(columns: Column[]) => Column[]} The columns from the first one that belongs to the lesson. */
function withoutEarlier(columns) {
  const first = columns.findIndex((c) => c.incoming.length > 0 || c.cells.some((cell) => !cell.entry.earlier));
  return first < 0 ? [] : columns.slice(first);
}

/**
 * @param {Region[]} regions from top to bottom
 * @param {Message[]} messages
 * @param {(column: Column) => number} widthOf
 * @param {number} overlap how far an arrow may point back to the left, which makes the picture narrower
 * @returns {{ bands: Column[][], arrows: Arrow[], width: number }} bands has each Region's columns
 */
export function layOut(regions, messages, widthOf, overlap) {
  const bands = regions.map((region, band) => columnsOf(region, band, messages));
  const columns = bands.flat();
  for (const column of columns) column.width = widthOf(column);
  const arrows = arrowsOf(regions, bands);

  // What precedes a lesson stands to the left of all its entries, in every Region.
  const recent = bands.map(withoutEarlier);
  sweep(recent, arrows, 0, overlap);
  for (const band of recent) closeUpElections(band, arrows);
  const earlier = bands.map((band, i) => band.slice(0, band.length - recent[i].length));
  sweep(earlier, [], Math.min(lessonGap, ...recent.flat().map((c) => c.x)) - lessonGap, 0);

  const width = Math.max(0, ...columns.map((c) => -c.x));
  for (const column of columns) column.x += width;
  return { bands, arrows, width };
}
