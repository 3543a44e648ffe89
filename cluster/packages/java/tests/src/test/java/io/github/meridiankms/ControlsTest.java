package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsException;

@MeridianTest(regions = {ControlsTest.EAST, ControlsTest.WEST})
class ControlsTest {
    static final String EAST = "us-east-1";
    static final String WEST = "eu-west-1";

    private static Json get(Meridian meridian, String route) {
        return new ControlApi(meridian.endpoint() + "/_meridian/v1", "").send("GET", route);
    }

    @Test
    void startRegionEndsOnlyThatOutage(Meridian meridian) {
        try (Meridian other = meridian.child()) {
            other.stopRegion(EAST, OutageMode.FAIL);
            other.stopRegion(WEST, OutageMode.FAIL);
            other.startRegion(WEST);
            Kms.client(meridian, WEST).listKeys();
            assertThrows(KmsException.class, Kms.client(meridian, EAST)::listKeys);
            meridian.stopRegion(WEST, OutageMode.FAIL);
        }
        Kms.client(meridian, EAST).listKeys();
        assertThrows(KmsException.class, Kms.client(meridian, WEST)::listKeys);
    }

    @Test
    void settingsEndWithTheTest(Meridian meridian) {
        meridian.setThrottle("aws");
        assertEquals("aws", get(meridian, "/throttle").get("profile").text());
        meridian.setThrottle(Map.of("ListKeys", 0));
        assertThrows(KmsException.class, Kms.client(meridian)::listKeys);
        meridian.setEventualConsistency(Duration.ofSeconds(2), 7);
        assertEquals(Json.parse("{\"window\": \"2s\", \"seed\": 7}"), get(meridian, "/consistency"));
        meridian.setLag(Lag.profile("aws-like"));
        assertEquals(3, get(meridian, "/faults").get("faults").items().size());

        meridian.heal();
        assertEquals(List.of(), get(meridian, "/faults").get("faults").items());
    }

    @Test
    void lagHasADirection(Meridian meridian) {
        meridian.setLag(Lag.latency(Duration.ofHours(1))
                .messageClass("creation")
                .from(EAST)
                .to(WEST));
        replicate(meridian, WEST, EAST);
        meridian.waitConvergedWithin(Duration.ofMinutes(5));

        replicate(meridian, EAST, WEST);
        var error = assertThrows(MeridianException.class, () -> meridian.waitConvergedWithin(Duration.ofMillis(200)));
        assertEquals(504, error.status);
        Instant advanced = meridian.advanceClock(Duration.ofHours(2));
        assertTrue(meridian.now().isAfter(advanced.minus(Duration.ofHours(1))));
    }

    private static void replicate(Meridian meridian, String from, String to) {
        KmsClient kms = Kms.client(meridian, from);
        String key = kms.createKey(r -> r.multiRegion(true)).keyMetadata().keyId();
        kms.replicateKey(r -> r.keyId(key).replicaRegion(to));
    }

    @Test
    void partitionHasADirection(Meridian meridian) {
        meridian.partitionOneWay(WEST, EAST);
        try (Meridian other = meridian.child()) {
            other.partitionOneWay(EAST, WEST);
        }
        Json expected = new Json(List.of(Map.of("regions", List.of(WEST, EAST), "oneWay", true)));
        assertEquals(expected, get(meridian, "/partitions").get("partitions"));
    }

    @Test
    void callsHaveRegionAndTime(Meridian meridian) {
        Duration delay = Duration.ofMillis(50);
        meridian.addRule(Rule.latency(delay).count(0));
        Kms.client(meridian, EAST).listKeys();
        Kms.client(meridian, WEST).listKeys();
        Kms.client(meridian, WEST).listAliases();

        assertEquals(2, meridian.calls(null, WEST).size());
        List<TimedCall> calls = meridian.timedCalls("ListKeys");
        assertEquals(List.of(calls.get(1).call()), meridian.calls("ListKeys", WEST));
        assertTrue(calls.get(1).time().isAfter(calls.get(0).time().plus(delay)));
        assertTrue(calls.get(1).latency().compareTo(delay) >= 0);
    }

    @Test
    void ruleFieldsHaveNames(Meridian meridian) {
        KmsClient kms = Kms.client(meridian);
        String key = Kms.createKey(kms);
        meridian.addRule(Rule.throttle()
                .key(key)
                .skip(1)
                .probability(1)
                .seed(3)
                .duration(Duration.ofHours(1))
                .account("*")
                .caller("arn:aws:iam::" + meridian.account() + ":root"));
        kms.describeKey(r -> r.keyId(key));
        kms.listKeys();
        assertThrows(KmsException.class, () -> kms.describeKey(r -> r.keyId(key)));
        assertThrows(
                MeridianException.class, () -> meridian.addRule(Rule.throttle().probability(0)));
    }

    @Test
    void rulesAreReadable(Meridian meridian) {
        assertEquals("lost-response", Rule.lostResponse().toString());
        Rule rule = Rule.throttle()
                .operation("Sign", "Verify")
                .duration(Duration.ofSeconds(90))
                .optional();
        assertEquals("throttle (operation Sign or Verify, for 1m30s, optional)", rule.toString());
        assertTrue(meridian.addRule(rule).toString().endsWith(": " + rule));
    }

    @Test
    void setupTakesEveryKindOfCode(Meridian meridian, @TempDir Path dir) throws Exception {
        KmsClient kms = Kms.client(meridian);
        String key = meridian.setup(kms::createKey).keyMetadata().keyId();
        Path file = dir.resolve("key");
        meridian.setup(() -> {
            Files.writeString(file, key);
        });
        assertEquals(key, meridian.callSetup(() -> Files.readString(file)));
        meridian.setup(meridian::heal);
        meridian.setup(() -> Files.delete(file));
        assertThrows(IOException.class, () -> meridian.setup(() -> Files.delete(file)));
    }
}
