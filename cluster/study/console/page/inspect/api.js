// The inspector's HTTP client, and the types of the responses in cluster/study/console/inspect*.go.
import { ask } from '../acts.js';

/**
 * @template T
 * @typedef {{ rows: T[], offset: number, total: number, gaps?: string[] }} Page
 */
/** @typedef {{ region: string, seq: number, time: string, index?: number }} EventRef */
/**
 * @typedef {object} Message
 * @property {string} from
 * @property {string} to
 * @property {string} key
 * @property {string} name such as "record 1.2"
 * @property {'record' | 'status' | 'material'} kind
 * @property {'proposal' | 'consent' | 'offer' | 'completion'} [handoff] its step in a move of the primary
 * @property {boolean} [paused] it is pending because replication is paused
 * @property {'pending' | 'delivered' | 'dropped' | 'superseded'} state
 * @property {string} [reason]
 * @property {EventRef} [sent]
 * @property {EventRef} [received]
 * @property {string} [sender] on the Raft page, the node that sent it, if that is known
 * @property {string} [time]
 * @property {string} [subject] the NATS subject, if a node remembers sending the message
 * @property {number} [failures] the number of failed attempts to send it
 * @property {boolean} [partitioned] a partition blocked its link while it was in flight
 * @property {number} [attempt] set if the row is one failed attempt
 */
/**
 * @typedef {EventRef & {
 *   i: number, type: string, text: string, says?: string, key?: string, requestId?: string, term?: number, index?: number, data: unknown,
 *   from?: { region: string, message: string, seq?: number, time?: string }, fromIndex?: number,
 *   follows?: EventRef, sends?: Message[],
 *   command?: { i: number, heading: string, key?: string, brief: boolean, ownChoice?: string },
 * }} LogEvent
 */

/**
 * Sends a request to the console.
 * @param {string} method
 * @param {string} path relative to /_meridian/console/
 * @param {unknown} [body]
 * @returns {Promise<any>}
 */
export const send = (method, path, body) => ask(path, body, method);

/**
 * Reads one of the inspector's routes.
 * @param {string} route
 * @param {Record<string, string>} [params]
 */
export const get = (route, params = {}) => send('GET', `inspect/api/${route}?${new URLSearchParams(params)}`);
