// Creates the page's elements. Every view uses it, so that Region names never wrap at their hyphens.
import { h } from './preact.js';

const create = /** @type {(tag: string, props: object | null, ...children: unknown[]) => object} */ (h);

/** Matches and captures a Region's name, such as us-east-1, or a node's, such as us-east-1/2. */
const regionName = /\b([a-z]{2,4}(?:-[a-z]{2,12}){1,2}-\d\b(?:\/\d+)?)/;

/** The elements that cannot contain a span, and those whose text is preformatted. */
const plainText = new Set(['option', 'pre', 'text', 'textarea', 'title']);

/** @type {(child: unknown) => unknown} */
function keepNamesWhole(child) {
  if (Array.isArray(child)) return child.map(keepNamesWhole);
  if (typeof child !== 'string' || !regionName.test(child)) return child;
  // The outer span keeps the text one item of a flex or grid container.
  return create('span', null, child.split(regionName).map((part, i) => (i % 2 ? create('span', { class: 'whole' }, part) : part)));
}

/**
 * @param {string} tag
 * @param {object | null} [props]
 * @param {unknown[]} children Strings become text, never markup.
 * @returns {object} A Preact element.
 */
export const element = (tag, props = null, ...children) => create(tag, props, ...plainText.has(tag) ? children : children.map(keepNamesWhole));
