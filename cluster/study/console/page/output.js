// Renders what commands print. Lessons, console actions and the scenario editor share it.
import { tags } from './state.js';

/** The element constructors of state.js, with types. */
export const elements = /** @type {Record<string, (...args: unknown[]) => VNode>} */ (tags);

const { code, details, pre, small, summary, wbr } = elements;

/** @typedef {object} VNode A Preact element. */

/**
 * Labels a command that has no equivalent in AWS KMS.
 * @param {string} command
 * @returns {VNode | null}
 */
export const meridianOnly = (command) => (command.startsWith('meridian ') ? small({ class: 'only' }, 'Meridian only') : null);

/**
 * Renders one of Meridian's own messages, which put commands between backticks.
 * @param {string} message
 * @returns {Array<string | VNode>}
 */
export const withCode = (message) => message.split(/`([^`]+)`/).map((part, i) => (i % 2 ? code(part) : part));

/**
 * Lets names such as PendingReplicaDeletion wrap between their words.
 * @param {string} text
 * @returns {Array<string | VNode>}
 */
export const breakable = (text) => text.split(/(?<=[a-z])(?=[A-Z])/).flatMap((word, i) => (i ? [wbr({}), word] : [word]));

/**
 * Decodes a base64 blob that holds printable UTF-8 text.
 * @param {string | undefined} blob
 * @returns {string} The text, or '' for binary data.
 */
function decodeText(blob) {
  const text = new TextDecoder().decode(Uint8Array.from(atob(blob ?? ''), (c) => c.charCodeAt(0)));
  return /[\p{Cc}\uFFFD]/u.test(text) ? '' : text;
}

/**
 * Renders an excerpt of a command's output, with the complete response one click away.
 * @param {string | undefined} excerpt The error, or the response fields of interest.
 * @param {unknown} failed Truthy if the excerpt is an error.
 * @param {{Plaintext?: string} | undefined} output The JSON response of a successful KMS request.
 * @returns {Array<VNode | null>}
 */
export function commandOutput(excerpt, failed, output) {
  const plaintext = decodeText(output?.Plaintext);
  return [
    excerpt ? code({ class: failed ? 'fail' : 'answer' }, excerpt) : null,
    plaintext ? small(`Plaintext is base64 for “${plaintext}”.`) : null,
    Object.keys(output ?? {}).length ? details(summary('Full response'), pre({ tabindex: 0 }, JSON.stringify(output, null, 2))) : null,
  ];
}

/**
 * Renders the nodes that the roles in a scenario's step meant.
 * @type {(roles?: Record<string, string[]>) => VNode[]}
 */
export const roleNotes = (roles) => Object.entries(roles ?? {}).map(([role, nodes]) => code({ class: 'answer' }, `${role} was ${nodes.join(' and ')}`));
