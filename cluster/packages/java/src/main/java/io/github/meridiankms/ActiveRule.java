package io.github.meridiankms;

/** A fault rule on the server. */
public final class ActiveRule {
    private final ControlApi api;
    private final Rule rule;
    private Json state;
    private boolean removed;
    private boolean hitsKnown = true;

    ActiveRule(ControlApi api, Rule rule, Json state) {
        this.api = api;
        this.state = state;
        this.rule = rule;
    }

    /** Returns the number of requests that the rule has affected. */
    public synchronized int hits() {
        refresh("GET");
        if (!hitsKnown) {
            throw new IllegalStateException("the hits of the removed rule " + this + " are unknown:"
                    + " the server keeps them only for its last 2,000 rules");
        }
        return state.get("hits").number().intValue();
    }

    /** Removes the rule. {@link #hits} keeps its final value. */
    public synchronized void remove() {
        refresh("DELETE");
        removed = true;
    }

    @Override
    public synchronized String toString() {
        return state.get("id").text() + ": " + rule;
    }

    /** Returns the rule as the server last reported it, which includes its account. */
    synchronized Json state() {
        return state;
    }

    synchronized boolean unmatched() {
        refresh("GET"); // the server may stop before the test reads the hits
        return !rule.optional && hits() == 0;
    }

    private void refresh(String method) {
        if (removed) {
            return;
        }
        if (!fetch(method, "/rules/")) { // a heal, a reset or a command has removed it
            hitsKnown = fetch("GET", "/removed-rules/");
            removed = true;
        }
    }

    /** Updates the state, and returns whether the collection has the rule. */
    private boolean fetch(String method, String collection) {
        try {
            state = api.send(method, collection + state.get("id").text());
            return true;
        } catch (MeridianException e) {
            if (e.status != 404) {
                throw e;
            }
            return false;
        }
    }
}
