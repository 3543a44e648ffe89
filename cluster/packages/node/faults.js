// Tracks the faults that one test has set, so that they end with the test.
"use strict";

const { ControlError, request } = require("./api.js");

class Rule {
  #url;
  #fields;
  #optional;
  #removed = false;
  #hitsKnown = true;

  /**
   * @param {string} url
   * @param {{id: string, hits?: number}} fields
   * @param {boolean} optional
   */
  constructor(url, fields, optional) {
    this.id = String(fields.id);
    this.#url = url;
    this.#fields = fields;
    this.#optional = optional;
  }

  async hits() {
    await this.#sync("GET");
    if (!this.#hitsKnown) {
      throw new Error(
        `the hits of the removed rule ${this.id} are unknown: ` +
          "the server keeps them only for its last 2,000 rules",
      );
    }
    return this.#fields.hits ?? 0;
  }

  async remove() {
    await this.#sync("DELETE");
    this.#removed = true;
  }

  async unmatched() {
    return !this.#optional && (await this.hits()) === 0;
  }

  toString() {
    return JSON.stringify(this.#fields);
  }

  /** @param {string} method */
  async #sync(method) {
    if (this.#removed) return;
    if (await this.#fetch(method, "rules")) return;
    this.#hitsKnown = await this.#fetch("GET", "removed-rules"); // a heal, a reset or a command has removed it
    this.#removed = true;
  }

  /**
   * Updates the fields, and resolves to whether the collection has the rule.
   * @param {string} method
   * @param {string} collection
   */
  async #fetch(method, collection) {
    try {
      this.#fields = await request(this.#url, method, `/v1/${collection}/${this.id}`);
      return true;
    } catch (error) {
      if (!(error instanceof ControlError && error.status === 404)) throw error;
      return false;
    }
  }
}

/** The rules of one test, and an undo action for each of its faults. */
class Faults {
  /** @type {Rule[]} */
  #rules = [];
  /** @type {Map<string, () => Promise<unknown>>} */
  #undo = new Map();
  /** @type {(() => Promise<unknown>)[]} */
  #undoNetwork = [];

  /**
   * Records how to end a fault. The first action for a name wins: it restores the oldest state.
   * @param {string} name
   * @param {() => Promise<unknown>} undo
   */
  add(name, undo) {
    if (!this.#undo.has(name)) this.#undo.set(name, undo);
  }

  /**
   * Records how to end a network fault. These end first, because a node is not ready until it reaches its leader.
   * @param {() => Promise<unknown>} undo
   */
  addNetwork(undo) {
    this.#undoNetwork.push(undo);
  }

  /** @param {Rule} rule */
  addRule(rule) {
    this.#rules.push(rule);
    this.add(`rule ${rule.id}`, () => rule.remove());
  }

  /** @param {string} name */
  forget(name) {
    this.#undo.delete(name);
  }

  /** Ends all faults, newest first. A failure does not prevent the remaining actions. */
  async undo() {
    const actions = [...this.#undo.values(), ...this.#undoNetwork].reverse();
    this.#undoNetwork = [];
    this.#undo.clear();
    /** @type {unknown[]} */
    const errors = [];
    for (const undo of actions) await undo().catch((error) => errors.push(error));
    if (errors.length > 0) throw new AggregateError(errors, `cannot end the test's faults: ${errors.join("; ")}`);
  }

  /** Rejects if a required rule has no hits. */
  async check() {
    const unmatched = [];
    for (const rule of this.#rules) if (await rule.unmatched()) unmatched.push(rule);
    if (unmatched.length > 0) {
      throw new Error(`no request matched the rule ${unmatched.join(", ")}: check the operation, Region and account, or pass optional: true`);
    }
  }
}

module.exports = { Faults, Rule };
