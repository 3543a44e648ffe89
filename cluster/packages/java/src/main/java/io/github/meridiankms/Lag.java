package io.github.meridiankms;

import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Replication delays for {@link Meridian#setLag(Lag)}: a profile, or a latency such as {@code
 * Lag.latency(Duration.ofHours(1)).to("eu-west-1")}. Each method returns a new value.
 */
public final class Lag {
    final Map<String, Object> fields;

    private Lag(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** Replaces the active lag profile with a built-in one, such as "aws-like". */
    public static Lag profile(String name) {
        return new Lag(Map.of("profile", name));
    }

    /** Adds a fixed delay, in Region time, to the active lag profile. */
    public static Lag latency(Duration delay) {
        return new Lag(Map.of("latency", delay));
    }

    /** Restricts the latency to one class of messages, such as "creation". */
    public Lag messageClass(String name) {
        return with("class", name);
    }

    /** Restricts the latency to messages from this Region. */
    public Lag from(String region) {
        return with("from", region);
    }

    /** Restricts the latency to messages to this Region. */
    public Lag to(String region) {
        return with("to", region);
    }

    @Override
    public String toString() {
        return "Lag" + fields;
    }

    private Lag with(String field, String value) {
        Map<String, Object> changed = new LinkedHashMap<>(fields);
        changed.put(field, value);
        return new Lag(changed);
    }
}
