package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.regions.Region;

class JsonTest {
    private static final String ALPHABET = "{}[]\",:\\/ \n\0$u0123e-.tn\u00e9\ud83d";

    @Test
    void readsWhatGoWrites() {
        Json json = Json.parse("{\"a\": [1.5e3, true, null, {}], \"b\": \"\\u003c\\n\\\"\\\\u0041\"}\n");
        assertEquals(
                Arrays.asList(new BigDecimal("1.5e3"), true, null, Map.of()),
                json.get("a").value());
        assertEquals("<\n\"\\u0041", json.get("b").text());
        assertEquals(List.of(), json.get("missing").get("too").items());
    }

    @Test
    void readsEveryEscapeAndSpace() {
        Json json = Json.parse(" {\t\"a\" : [ ] ,\r\n\"b\":\"\\/\\b\\f\\r\\t\\ud83d\\uDE00\", \"c\": false } ");
        assertEquals(Map.of("a", List.of(), "b", "/\b\f\r\t\ud83d\ude00", "c", false), json.value());
    }

    @Test
    void readsLongStrings() {
        String text = "a\"".repeat(100_000);
        assertEquals(text, Json.parse(new Json(text).toString()).text());
    }

    @Test
    void writesDurationsAsSeconds() {
        assertEquals("[\"86400.250s\"]", new Json(List.of(Duration.ofDays(1).plusMillis(250))).toString());
    }

    @Test
    void writesSetsAsArraysAndOtherObjectsAsText() {
        Json json = new Json(Arrays.asList(Set.of(Region.EU_WEST_1), 0.5, 2, true, null, new Json(1)));
        assertEquals("[[\"eu-west-1\"],0.5,2,true,null,1]", json.toString());
    }

    @Test
    void rejectsOtherText() {
        List<String> texts = new ArrayList<>(List.of("", "Not Found", "[1 2]", "\"\n\"", "[".repeat(100_000)));
        String words = """
            <html> {"a":[1 "open [1,] [,1] [1:2] [1} {"a"1} {"a",1} {"a":1,} {1:2} {"a":1"b":2} {}{} 1,
            01 +1 1. .5 1e - 1e99999999999 tru nulls "\\x" "\\0" "\\u12" "\\u+123"
            """;
        texts.addAll(List.of(words.split("\\s")));
        for (String text : texts) {
            assertThrows(IllegalArgumentException.class, () -> Json.parse(text), text);
        }
    }

    @Test
    void randomTextRoundTripsAndNeverCrashesTheParser() {
        Random random = new Random(1);
        int rejected = 0;
        for (int i = 0; i < 5000; i++) {
            StringBuilder builder = new StringBuilder();
            random.ints(random.nextInt(12), 0, ALPHABET.length()).forEach(n -> builder.append(ALPHABET.charAt(n)));
            String text = builder.toString();
            Json json = new Json(Map.of(text, List.of(text, BigDecimal.valueOf(random.nextLong()))));
            assertEquals(json, Json.parse(json.toString()));
            try {
                Json.parse(text);
            } catch (IllegalArgumentException e) {
                rejected++;
            }
        }
        assertTrue(rejected > 0);
    }
}
