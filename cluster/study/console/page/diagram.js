// Draws a sequence diagram in SVG: a lane for the client and one for each Region, with time running down.
import { elements } from './output.js';
import { draw } from './state.js';

const { button, div, g, path, rect, svg, text, title: svgTitle } = elements;

/**
 * @typedef {import('./output.js').VNode} VNode
 * @typedef {{state: string, role?: string}} KeyState The state is empty if the Region has no such key.
 * @typedef {object} Row
 * @property {'request' | 'response' | 'message' | 'commit' | 'fault'} kind
 * @property {string} region The Region that serves the request, receives the message or commits; empty for a fault.
 * @property {string} label
 * @property {string} [from] The Region that sends the message.
 * @property {'delivered' | 'delayed' | 'pending' | 'lost' | 'failed'} [fate] Of an arrow; delivered by default.
 * @property {string} [note] Follows an arrow's label.
 * @property {string[]} [headings] Of the commands in a commit.
 * @property {string[]} [events] Of a commit.
 * @property {string} [ownChoice] Of a commit that is not known of AWS: a line that says so.
 * @property {boolean} [other] Whether the commit has another cause than the request.
 * @property {KeyState} [state] After a commit.
 * @property {string} [time] Of a commit, since the request.
 * @typedef {object} Sequence
 * @property {string} title
 * @property {string[]} summary Sentences that state the result.
 * @property {string[]} regions
 * @property {Record<string, KeyState | undefined>} initial By Region; undefined if unknown.
 * @property {Row[]} rows
 */

// Dimensions in pixels. Text is wrapped by its number of characters, so these leave room for a fallback font.
const wideLayout = { margin: 20, clientX: 96, firstLaneX: 316, laneWidth: 272, boxWidth: 232, boxColumns: 34 };
/** Fits two Regions on a phone. */
const narrowLayout = { margin: 8, clientX: 10, firstLaneX: 36, laneWidth: 159, boxWidth: 138, boxColumns: 19 };
const bandWidth = 12;
const maxBoldColumns = 28;
const lineHeight = 16;

const narrowScreen = matchMedia('(max-width: 700px)');
narrowScreen.addEventListener('change', () => draw());

/** @type {(key: KeyState) => boolean} Whether the key can encrypt and decrypt. */
export const usable = ({ state }) => state === 'Enabled' || state === 'Updating';

/** @type {(key: KeyState) => string} */
export function stateName({ state, role }) {
  if (!state || state === 'None' || state === 'Deleted') return 'no key';
  return role === 'PRIMARY' || role === 'REPLICA' ? `${state} ${role.toLowerCase()}` : state;
}

/** @type {(key: KeyState) => string} The class that colors a state's band. */
function tone(key) {
  if (stateName(key) === 'no key') return 'absent';
  if (key.state === 'Enabled') return 'usable';
  return key.state === 'Creating' || key.state === 'Updating' ? 'wait' : 'fail';
}

/**
 * Breaks text into lines at spaces, and within words that are longer than a line.
 * @param {string} content
 * @param {number} columns
 * @returns {string[]}
 */
const wrap = (content, columns) => content.match(new RegExp(`\\S.{0,${columns - 1}}(?=\\s|$)|\\S{${columns}}`, 'gu')) ?? [];

/** Draws the rows of a sequence from top to bottom. */
class Drawing {
  /**
   * @param {Sequence} sequence
   * @param {boolean} narrow Whether to draw for a phone, which has no room for idle Regions.
   */
  constructor({ title, summary, regions, initial, rows }, narrow) {
    this.narrow = narrow;
    this.layout = narrow ? narrowLayout : wideLayout;
    const { margin, clientX, firstLaneX, laneWidth } = this.layout;
    const involved = rows.flatMap((row) => [row.region, row.from]);
    this.regions = narrow ? regions.filter((region) => involved.includes(region)) : regions;
    this.width = firstLaneX + Math.max(this.regions.length, narrow ? 2 : 1) * laneWidth;
    /** Sentences stay on a phone's screen, even if further Regions must be scrolled into view. */
    this.textWidth = narrow ? firstLaneX + 2 * laneWidth : this.width;
    this.y = 12;
    /** @type {VNode[]} Behind the shapes. */
    this.bands = [];
    /** @type {VNode[]} */
    this.shapes = [];
    /** @type {Map<string, {top: number, key: KeyState}>} The band that is open in each Region. */
    this.open = new Map();

    for (const line of wrap(title, Math.floor(this.textWidth / 11))) this.line(line, 'heading', 24);
    for (const line of summary.flatMap((s) => wrap(s, Math.floor(this.textWidth / 7.8)))) this.line(line, 'summary', 21);
    this.y += 26;
    const clientLabel = narrow ? { x: margin } : { x: clientX, 'text-anchor': 'middle' };
    this.shapes.push(text({ ...clientLabel, y: this.y, class: 'lane' }, 'Client'));
    this.clientTop = this.y + 10;
    if (narrow) this.y += 22;
    this.shapes.push(this.regions.map((region) => text({ x: this.x(region) - bandWidth / 2, y: this.y, class: 'lane' }, region)));
    this.y += 10;
    this.top = this.y;
    this.y += Math.max(0, ...this.regions.map((region) => this.changeState(region, initial[region])));
  }

  /** @type {(region: string) => number} */
  x(region) { return this.layout.firstLaneX + this.regions.indexOf(region) * this.layout.laneWidth; }

  /** @type {(content: string, style: string, height: number) => void} Adds a line of text across the drawing. */
  line(content, style, height) {
    this.y += height;
    this.shapes.push(text({ x: this.layout.margin, y: this.y - 6, class: style }, content));
  }

  /** @param {string} region */
  closeBand(region) {
    const band = this.open.get(region);
    if (!band || tone(band.key) === 'absent') return;
    const box = { x: this.x(region) - bandWidth / 2, y: band.top, height: this.y - band.top };
    const tintWidth = this.layout.laneWidth - (this.narrow ? 0 : 12);
    this.bands.push(g({ class: tone(band.key) }, rect({ ...box, width: tintWidth, class: 'tint' }), rect({ ...box, width: bandWidth })));
  }

  /**
   * Starts a new band if the key's state differs from the open one.
   * @param {string} region
   * @param {KeyState | undefined} key
   * @returns {number} The height of the new band's label, or 0.
   */
  changeState(region, key) {
    const before = this.open.get(region)?.key;
    if (!key || (before && stateName(before) === stateName(key))) return 0;
    this.closeBand(region);
    this.open.set(region, { top: this.y, key });
    const label = tone(key) === 'absent' ? stateName(key) : `${stateName(key)}: ${usable(key) ? 'usable' : 'not usable'}`;
    const lines = wrap(label, Math.max(this.layout.boxColumns, 'PendingReplicaDeletion'.length));
    const style = { x: this.x(region) + (this.narrow ? 10 : 16), class: `state ${tone(key)}` };
    this.shapes.push(lines.map((line, i) => text({ ...style, y: this.y + 18 + i * lineHeight }, line)));
    return lines.length * lineHeight + 10;
  }

  /** @param {Row} row */
  commit({ region, label, headings = [], events = [], ownChoice = '', other, state, time }) {
    const { margin, boxWidth, boxColumns } = this.layout;
    const labels = this.narrow && time ? [label, `+${time}`] : [label];
    const padding = this.narrow ? 5 : 9;
    const x = this.x(region) + padding + 5;
    /** @type {(texts: string[], style: string, columns?: number) => {line: string, style: string}[]} */
    const styledLines = (texts, style, columns = boxColumns) => texts.flatMap((t) => wrap(t, columns)).map((line) => ({ line, style }));
    const headingLines = styledLines(headings, 'state', Math.min(boxColumns, maxBoldColumns));
    const notes = [...styledLines(other ? ['Not caused by this request'] : [], 'soft'), ...styledLines([ownChoice], 'fail')];
    const lines = [...styledLines(labels, 'soft'), ...headingLines, ...styledLines(events, ''), ...notes];
    const height = lines.length * lineHeight + 10;
    this.shapes.push(g({ class: other ? 'commit other' : 'commit' },
      time && !this.narrow ? text({ x: margin, y: this.y + 17, class: 'soft' }, `+${time}`) : null,
      rect({ x, y: this.y, width: boxWidth, height, rx: 7 }),
      lines.map(({ line, style }, i) => text({ x: x + padding, y: this.y + 17 + i * lineHeight, class: style }, line))));
    this.y += height + 6;
    this.y += this.changeState(region, state);
  }

  /** @param {Row} row The beginning or the end of a fault, which is drawn across the lanes. */
  fault({ label }) {
    const { margin } = this.layout;
    const lines = wrap(label, Math.floor((this.textWidth - 2 * margin) / 7.4));
    const height = lines.length * lineHeight + 8;
    this.shapes.push(g({ class: 'fault' },
      rect({ x: margin, y: this.y + 4, width: this.width - 2 * margin, height, rx: 4 }),
      lines.map((line, i) => text({ x: margin + 8, y: this.y + 20 + i * lineHeight }, line))));
    this.y += height + 8;
  }

  /**
   * @param {Row} row
   * @param {Row | undefined} next
   */
  arrow({ kind, region, from = '', label, note, fate = 'delivered' }, next) {
    const { clientX, boxColumns } = this.layout;
    const other = kind === 'message' ? this.x(from) : clientX;
    const [start, end] = kind === 'response' ? [this.x(region), other] : [other, this.x(region)];
    const way = Math.sign(end - start);
    const arrives = fate !== 'lost' && fate !== 'pending';
    const tip = end - way * (arrives ? bandWidth / 2 + 1 : Math.abs(end - start) / 5);
    const columns = kind === 'message' ? boxColumns + 3 : 30;
    const joined = note ? `${label}, ${note}` : label;
    const lines = joined.length <= columns ? [joined] : [label, note ?? ''].flatMap((part) => wrap(part, columns));
    const y = this.y + lines.length * lineHeight + 9;
    const besideBand = kind === 'message' ? Math.min(start, end) : this.layout.firstLaneX;
    const x = this.narrow || kind === 'message' ? besideBand + 12 : clientX + 10;
    const head = fate === 'lost' ? `M${tip - 6} ${y - 6}l12 12m0 -12l-12 12` : `M${tip - way * 9} ${y - 5}L${tip} ${y}l${-way * 9} 5`;
    this.shapes.push(g({ class: `arrow ${kind} ${fate}` },
      lines.map((line, i) => text({ x, y: this.y + 15 + i * lineHeight }, line)),
      path({ class: 'shaft', d: `M${start + way * (kind === 'request' ? 0 : bandWidth / 2)} ${y}H${tip}` }),
      path({ d: head })));
    // An arrow from the left points at the commit that it causes, so the two share a row.
    const causesNext = arrives && way > 0 && next?.kind === 'commit' && next.region === region;
    this.y = causesNext && !this.narrow ? y - 25 : y + 10;
  }

  /** @returns {VNode[]} All shapes, after which y is the height of the drawing. */
  finish() {
    this.y += 8;
    for (const region of this.regions) this.closeBand(region);
    const lifelines = [[this.layout.clientX, this.clientTop], ...this.regions.map((r) => [this.x(r), this.top])]
      .map(([x, top]) => path({ class: 'lifeline', d: `M${x} ${top}V${this.y}` }));
    this.y += 10;
    const legend = "Time runs down, counted from the request's arrival. Bands show the key's state. "
      + "Arrows between Regions are NATS messages.";
    for (const line of wrap(legend, Math.floor(this.textWidth / 6.8))) this.line(line, 'soft', 18);
    this.y += 10;
    return [rect({ class: 'paper', width: this.width, height: this.y, rx: 12 }), ...lifelines, ...this.bands, ...this.shapes];
  }
}

/** The CSS properties that console.css sets in a diagram, by element. */
const styled = new Map([
  ['text', ['fill', 'font-size', 'font-weight']],
  ['rect', ['fill', 'fill-opacity', 'stroke']],
  ['path', ['fill', 'stroke', 'stroke-width', 'stroke-dasharray']],
]);

/**
 * Serializes a diagram as an SVG file that needs no style sheet, in the page's current colors.
 * @param {Element} drawn
 * @returns {string}
 */
export function toFile(drawn) {
  const copy = /** @type {Element} */ (drawn.cloneNode(true));
  const originals = drawn.querySelectorAll('*');
  copy.querySelectorAll('*').forEach((element, i) => {
    const style = getComputedStyle(originals[i]);
    for (const name of styled.get(element.localName) ?? []) element.setAttribute(name, style.getPropertyValue(name));
    element.removeAttribute('class');
  });
  copy.setAttribute('font-family', 'Helvetica, Arial, sans-serif');
  return `${new XMLSerializer().serializeToString(copy).replace(/<(g|text|rect|path)\b/g, '\n$&')}\n`;
}

/** @type {(drawn: Element | null | undefined, title: string) => void} */
function save(drawn, title) {
  if (!drawn) return;
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([toFile(drawn)], { type: 'image/svg+xml' }));
  link.download = `${title.replace(/[^\w-]+/g, '-')}.svg`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000); // the download starts asynchronously
}

/**
 * Renders a diagram with a button that saves it. Show a table or text beside it as the accessible form.
 * @param {Sequence} sequence
 * @returns {VNode}
 */
export function diagram(sequence) {
  const drawing = new Drawing(sequence, narrowScreen.matches);
  for (const [i, row] of sequence.rows.entries()) {
    if (row.kind === 'commit') drawing.commit(row);
    else if (row.kind === 'fault') drawing.fault(row);
    else drawing.arrow(row, sequence.rows[i + 1]);
  }
  const shapes = drawing.finish();
  const { width, y: height } = drawing;
  const description = [`Sequence diagram: ${sequence.title}.`, ...sequence.summary].join(' ');
  const onClick = (/** @type {Event} */ event) => {
    save(/** @type {Element} */ (event.currentTarget).parentElement?.querySelector('svg'), sequence.title);
  };
  return div({ class: drawing.narrow ? 'diagram narrow' : 'diagram' },
    div({ class: 'wide', tabindex: 0, role: 'group', 'aria-label': sequence.title },
      svg({ width, height, viewBox: `0 0 ${width} ${height}`, role: 'img' }, svgTitle(description), shapes)),
    button({ type: 'button', class: 'plain save', onClick }, 'Save as SVG'));
}
