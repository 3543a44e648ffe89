package io.github.meridiankms;

import static java.util.stream.Collectors.joining;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A JSON value. A JSON library would be a dependency that could clash with the user's. */
record Json(Object value) {
    // A bracket, a string or a literal. Commas and colons count as space, which suffices for valid input.
    private static final Pattern TOKEN =
            Pattern.compile("\\G[\\s,:]*+([\\[\\]{}]|\"(?:[^\"\\\\]|\\\\.)*+\"|[-+.\\w]+)");
    private static final Pattern ESCAPE = Pattern.compile("\\\\u(\\p{XDigit}{4})|\\\\.");

    /** Parses what the server has written. Other text may cause an IllegalArgumentException. */
    static Json parse(String text) {
        var tokens = TOKEN.matcher(text).results().map(token -> token.group(1));
        return new Json(read(new ArrayDeque<>(tokens.toList())));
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

    /** Removes the tokens of one value from the queue, and returns that value. */
    private static Object read(Queue<String> tokens) {
        String token = tokens.isEmpty() ? "" : tokens.remove();
        return switch (token) {
            case "{" -> readObject(tokens);
            case "[" -> readArray(tokens);
            case "true", "false" -> Boolean.valueOf(token);
            case "null" -> null;
            default -> token.startsWith("\"") ? unquote(token) : new BigDecimal(token);
        };
    }

    private static Map<Object, Object> readObject(Queue<String> tokens) {
        Map<Object, Object> fields = new LinkedHashMap<>();
        while (!"}".equals(tokens.peek())) {
            Object name = read(tokens);
            fields.put(name, read(tokens));
        }
        tokens.remove();
        return fields;
    }

    private static List<Object> readArray(Queue<String> tokens) {
        List<Object> items = new ArrayList<>();
        while (!"]".equals(tokens.peek())) {
            items.add(read(tokens));
        }
        tokens.remove();
        return items;
    }

    private static String unquote(String token) {
        Matcher escapes = ESCAPE.matcher(token.substring(1, token.length() - 1));
        return escapes.replaceAll(escape -> {
            String hex = escape.group(1);
            String text =
                    hex == null ? escape.group().translateEscapes() : Character.toString(Integer.parseInt(hex, 16));
            return Matcher.quoteReplacement(text);
        });
    }
}
