package io.github.meridiankms;

import static java.util.stream.Collectors.joining;

import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.Collection;
import java.util.List;
import java.util.Map;

/** A JSON value. A JSON library would be a dependency that could clash with the user's. */
record Json(Object value) {
    /** Throws IllegalArgumentException unless the text is one valid JSON value. */
    static Json parse(String text) {
        return new Json(JsonParser.parse(text));
    }

    /** Returns a field. Go omits empty fields, so a missing one reads as "", 0 or an empty list. */
    Json get(String name) {
        return new Json(value instanceof Map<?, ?> fields ? fields.get(name) : null);
    }

    boolean has(String name, Object expected) {
        return expected.equals(get(name).value);
    }

    String text() {
        return value instanceof String text ? text : "";
    }

    BigDecimal number() {
        return value instanceof BigDecimal number ? number : BigDecimal.ZERO;
    }

    Instant instant() {
        return OffsetDateTime.parse(text()).toInstant();
    }

    List<Json> items() {
        return value instanceof Collection<?> items
                ? items.stream().map(Json::new).toList()
                : List.of();
    }

    @Override
    public String toString() {
        if (value instanceof Map<?, ?> fields) {
            return fields.keySet().stream()
                    .map(name -> new Json(name) + ":" + new Json(fields.get(name)))
                    .collect(joining(",", "{", "}"));
        }
        if (value instanceof Collection<?>) {
            return items().stream().map(Json::toString).collect(joining(",", "[", "]"));
        }
        if (value instanceof Duration duration) {
            return quote(BigDecimal.valueOf(duration.toMillis(), 3) + "s");
        }
        boolean isJson = value == null || value instanceof Number || value instanceof Boolean || value instanceof Json;
        return isJson ? String.valueOf(value) : quote(value.toString());
    }

    private static String quote(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            boolean special = c < ' ' || c == '"' || c == '\\';
            quoted.append(special ? String.format("\\u%04x", (int) c) : c);
        }
        return quoted.append('"').toString();
    }
}
