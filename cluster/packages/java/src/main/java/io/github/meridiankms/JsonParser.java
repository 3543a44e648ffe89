package io.github.meridiankms;

import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A recursive-descent parser for JSON (RFC 8259). */
final class JsonParser {
    private static final int MAX_DEPTH = 200; // deeper input could overflow the stack
    private static final Pattern NUMBER = Pattern.compile("-?(0|[1-9][0-9]*)(\\.[0-9]+)?([eE][-+]?[0-9]+)?");
    private static final Pattern CODE_UNIT = Pattern.compile("\\p{XDigit}{4}");
    private static final Map<Character, Character> ESCAPES =
            Map.of('"', '"', '\\', '\\', '/', '/', 'b', '\b', 'f', '\f', 'n', '\n', 'r', '\r', 't', '\t');

    private final String text;
    private int position;

    private JsonParser(String text) {
        this.text = text;
    }

    /** Returns a Map, List, String, BigDecimal, Boolean or null. Throws IllegalArgumentException for invalid text. */
    static Object parse(String text) {
        JsonParser parser = new JsonParser(text);
        Object value = parser.readValue(0);
        if (parser.position < text.length()) {
            throw parser.error("the end of the text");
        }
        return value;
    }

    /** Reads a value and the space around it. */
    private Object readValue(int depth) {
        if (depth > MAX_DEPTH) {
            throw error("at most " + MAX_DEPTH + " levels of nesting");
        }
        skipSpace();
        Object value = switch (peek()) {
            case '{' -> readObject(depth);
            case '[' -> readArray(depth);
            case '"' -> readString();
            case 't' -> readLiteral(true);
            case 'f' -> readLiteral(false);
            case 'n' -> readLiteral(null);
            default -> new BigDecimal(readMatch(NUMBER, "a value"));
        };
        skipSpace();
        return value;
    }

    private Map<String, Object> readObject(int depth) {
        Map<String, Object> fields = new LinkedHashMap<>();
        expect("{");
        skipSpace();
        while (peek() != '}') {
            if (!fields.isEmpty()) {
                expect(",");
                skipSpace();
            }
            String name = readString();
            skipSpace();
            expect(":");
            fields.put(name, readValue(depth + 1));
        }
        expect("}");
        return fields;
    }

    private List<Object> readArray(int depth) {
        List<Object> items = new ArrayList<>();
        expect("[");
        skipSpace();
        while (peek() != ']') {
            if (!items.isEmpty()) {
                expect(",");
            }
            items.add(readValue(depth + 1));
        }
        expect("]");
        return items;
    }

    private String readString() {
        StringBuilder string = new StringBuilder();
        expect("\"");
        while (peek() != '"') {
            if (peek() < ' ') {
                throw error("an escape in place of the control character");
            }
            char c = next();
            string.append(c == '\\' ? readEscape() : c);
        }
        expect("\"");
        return string.toString();
    }

    private char readEscape() {
        char c = next();
        if (c == 'u') {
            return (char) Integer.parseInt(readMatch(CODE_UNIT, "four hexadecimal digits"), 16);
        }
        if (!ESCAPES.containsKey(c)) {
            throw error("a valid escape");
        }
        return ESCAPES.get(c);
    }

    private Boolean readLiteral(Boolean value) {
        expect(String.valueOf(value));
        return value;
    }

    private String readMatch(Pattern pattern, String description) {
        Matcher matcher = pattern.matcher(text).region(position, text.length());
        if (!matcher.lookingAt()) {
            throw error(description);
        }
        position = matcher.end();
        return matcher.group();
    }

    private void expect(String token) {
        if (!text.startsWith(token, position)) {
            throw error("'" + token + "'");
        }
        position += token.length();
    }

    private void skipSpace() {
        while (position < text.length() && " \t\r\n".indexOf(peek()) >= 0) {
            position++;
        }
    }

    private char next() {
        char c = peek();
        position++;
        return c;
    }

    private char peek() {
        if (position == text.length()) {
            throw error("more text");
        }
        return text.charAt(position);
    }

    private IllegalArgumentException error(String wanted) {
        return new IllegalArgumentException("invalid JSON at offset " + position + ": want " + wanted);
    }
}
