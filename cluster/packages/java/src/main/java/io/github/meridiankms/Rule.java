package io.github.meridiankms;

import static java.util.stream.Collectors.joining;

import java.time.Duration;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.StringJoiner;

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

    /** Matches only requests that name this key ID, key ARN, alias name or alias ARN. */
    public Rule key(String key) {
        return with("key", key);
    }

    /** Matches this account instead of the test's, or with "*" all accounts. */
    public Rule account(String account) {
        return with("account", account);
    }

    /** Matches this caller in any account: the ARN of a user, role or session, or an access key ID. */
    public Rule caller(String caller) {
        return with("caller", caller);
    }

    /** Lets this many matching requests pass first. */
    public Rule skip(int requests) {
        return with("skip", requests);
    }

    /** Hits a random share of the matching requests, above 0 and at most 1. */
    public Rule probability(double share) {
        return with("probability", share);
    }

    /** Seeds the random choices. */
    public Rule seed(long seed) {
        return with("seed", seed);
    }

    /** Expires after this much real time. */
    public Rule duration(Duration duration) {
        return with("for", duration);
    }

    /** Stops after this many hits. A count of 0 means no limit, which is the default. */
    public Rule count(int hits) {
        return with("count", hits);
    }

    /** Selects how retries are treated. */
    public Rule attempts(Attempts attempts) {
        return with("attempts", attempts.name().toLowerCase(Locale.ROOT));
    }

    /** Sets any field of the control API's rule, such as "message" or "after". */
    public Rule with(String field, Object value) {
        Map<String, Object> changed = new LinkedHashMap<>(fields);
        changed.put(field, value);
        return new Rule(changed, optional);
    }

    /** Allows the rule to match no request, which otherwise fails the test. */
    public Rule optional() {
        return new Rule(fields, true);
    }

    /** Returns text such as "throttle (operation Encrypt or Decrypt, count 2)". */
    @Override
    public String toString() {
        StringJoiner details = new StringJoiner(", ", " (", ")").setEmptyValue("");
        fields.forEach((name, value) -> {
            if (!name.equals("effect")) {
                details.add(name + " " + describe(value));
            }
        });
        if (optional) {
            details.add("optional");
        }
        return fields.get("effect") + details.toString();
    }

    private static String describe(Object value) {
        if (value instanceof Collection<?> alternatives) {
            return alternatives.stream().map(String::valueOf).collect(joining(" or "));
        }
        if (value instanceof Duration duration) {
            return duration.toString().replace("PT", "").toLowerCase(Locale.ROOT);
        }
        return String.valueOf(value);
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
