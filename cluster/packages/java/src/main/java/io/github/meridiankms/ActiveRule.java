package io.github.meridiankms;

/** A fault rule on the server. */
public final class ActiveRule {
    private final ControlApi api;
    private final Rule rule;
    private Json state;
    private boolean optional;
    private boolean removed;

    ActiveRule(ControlApi api, Rule rule, Json state) {
        this.api = api;
        this.state = state;
        this.rule = rule;
        this.optional = rule.optional;
    }

    /** Returns the number of requests that the rule has affected. */
    public synchronized int hits() {
        refresh("GET");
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
        return hits() == 0 && !optional;
    }

    private void refresh(String method) {
        if (removed) {
            return;
        }
        try {
            state = api.send(method, "/rules/" + state.get("id").text());
        } catch (MeridianException e) {
            if (e.status != 404) {
                throw e;
            }
            // A reset or `meridian heal` removed the rule, so its final count is unknown.
            removed = true;
            optional = true;
        }
    }
}
