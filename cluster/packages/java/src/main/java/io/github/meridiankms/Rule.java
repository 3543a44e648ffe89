package io.github.meridiankms;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/**
 * A fault rule for {@link Meridian#addRule}. Start from an effect, and narrow it down: {@code
 * Rule.throttle().operation("Encrypt").count(2)}. Each method returns a new rule.
 */
public final class Rule {
    /** How a rule treats an SDK's retries. */
    public enum Attempts {
        /** Matches each attempt separately. This is the default. */
        ONE,
        /** Also hits the retries of a request that it has hit. */
        ALL,
        /** Never hits a retry. */
        FIRST,
        /** Like FIRST, but stays within the SDK's retry quota. */
        FAIR
    }

    private final Map<String, Object> fields;
    final boolean optional;

    private Rule(Map<String, Object> fields, boolean optional) {
        this.fields = fields;
        this.optional = optional;
    }

    private static Rule of(String effect) {
        return new Rule(Map.of("effect", effect), false);
    }

    /** Responds with an API error, such as "KMSInternalException" or "ServiceUnavailable". */
    public static Rule error(String code) {
        return of("error").with("error", code);
    }

    /** Responds with ThrottlingException. */
    public static Rule throttle() {
        return of("throttle");
    }

    /** Delays requests before they are executed. */
    public static Rule latency(Duration delay) {
        return of("latency").with("latency", delay);
    }

    /** Executes requests, and then closes the connection without a response. */
    public static Rule lostResponse() {
        return of("lost-response");
    }

    /** Responds from an earlier state of the keys. */
    public static Rule staleRead() {
        return of("stale-read");
    }

    /** Makes the Region unavailable, for matching requests only. */
    public static Rule outage(OutageMode mode) {
        return of("outage").with("mode", mode.name().toLowerCase(Locale.ROOT));
    }

    /** Returns an empty first page of a list, with a marker that leads to all items. */
    public static Rule shortPage() {
        return of("short-page");
    }

    /** Matches only these operations, such as "Decrypt". */
    public Rule operation(String... operations) {
        return with("operation", List.of(operations));
    }

    /** Matches only requests to these Regions. */
    public Rule region(String... regions) {
        return with("region", List.of(regions));
    }

    /** Stops after this many hits. */
    public Rule count(int hits) {
        return with("count", hits);
    }

    /** Selects how retries are treated. */
    public Rule attempts(Attempts attempts) {
        return with("attempts", attempts.name().toLowerCase(Locale.ROOT));
    }

    /** Sets any field of the control API's rule, such as "key" or "skip". The account "*" matches all. */
    public Rule with(String field, Object value) {
        Map<String, Object> changed = new LinkedHashMap<>(fields);
        changed.put(field, value);
        return new Rule(changed, optional);
    }

    /** Allows the rule to match no request, which otherwise fails the test. */
    public Rule optional() {
        return new Rule(fields, true);
    }

    /** Returns the body of the request that adds the rule for a test with this account. */
    Map<String, Object> body(String testAccount) {
        Map<String, Object> body = new LinkedHashMap<>(fields);
        if (!body.containsKey("caller")) {
            body.putIfAbsent("account", testAccount);
        }
        body.remove("account", "*");
        return body;
    }
}
