package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsException;
import software.amazon.awssdk.services.kms.model.KmsInternalException;

/** Tests the plain API, without the extension. */
class HandleTest {
    private static ControlApi api(Meridian meridian) {
        return new ControlApi(meridian.endpoint() + "/_meridian/v1", "");
    }

    private static List<String> injected(Meridian meridian) {
        List<Json> faults = api(meridian).send("GET", "/faults").get("faults").items();
        return faults.stream().map(fault -> fault.get("text").text()).sorted().toList();
    }

    private static void assertFails(Class<? extends Throwable> type, String part, Executable code) {
        String message = assertThrows(type, code).getMessage();
        assertTrue(message.contains(part), message);
    }

    @Test
    void rulesAndCallsBelongToOneAccount() {
        try (Meridian a = Meridian.start();
                Meridian b = Meridian.start()) {
            assertEquals(a.endpoint(), b.endpoint());
            ActiveRule rule = a.addRule(
                    Rule.throttle().operation("ListKeys").region("us-east-1").with("skip", 1));
            Kms.client(b).listKeys();
            Kms.client(a, "eu-west-1").listKeys();
            Kms.client(a).listKeys();
            assertThrows(KmsException.class, () -> Kms.client(a).listKeys());
            rule.remove();
            Kms.client(a).listAliases();

            assertEquals(1, rule.hits());
            assertEquals(1, b.calls().size());
            assertEquals(4, a.calls().size());
            assertEquals(3, a.calls("ListKeys").size());
            Call call = a.calls("ListKeys").get(2);
            assertEquals(
                    new Call("us-east-1", "ListKeys", "", 400, "ThrottlingException", "throttle", call.invocationId()),
                    call);
        }
    }

    @Test
    void ruleCanMatchAllAccounts() {
        try (Meridian a = Meridian.start();
                Meridian b = Meridian.start()) {
            a.addRule(Rule.throttle().with("account", "*"));
            assertThrows(KmsException.class, () -> Kms.client(b).listKeys());
        }
    }

    @Test
    void unmatchedRuleFailsAndIsStillRemoved() {
        Meridian meridian = Meridian.start();
        meridian.addRule(Rule.throttle().operation("Sign"));
        assertFails(AssertionError.class, "\"operation\":\"Sign\"", meridian::close);
        assertEquals(List.of(), injected(meridian));
        meridian.close();
        assertFails(IllegalStateException.class, "closed", () -> meridian.addRule(Rule.throttle()));
    }

    @Test
    void onlyAnOptionalRuleMayStayUnmatchedAfterAHeal() {
        try (Meridian meridian = Meridian.start()) {
            ActiveRule optional = meridian.addRule(Rule.throttle().optional().count(1));
            api(meridian).send("POST", "/heal");
            assertEquals(0, optional.hits());
        }
        Meridian meridian = Meridian.start();
        meridian.addRule(Rule.throttle());
        api(meridian).send("POST", "/heal");
        assertFails(AssertionError.class, "no request matched", meridian::close);
    }

    @Test
    void closeEndsOwnFaultsAndKeepsOthers() {
        try (Meridian outer = Meridian.start()) {
            outer.stopRegion("ap-southeast-2", OutageMode.FAIL);
            outer.partition("us-east-1", "eu-west-1");
            outer.setLag(Duration.ofHours(1), "creation");
            List<String> before = injected(outer);
            assertEquals(3, before.size(), before.toString());

            Meridian inner = Meridian.start();
            inner.stopRegion("ap-southeast-2", OutageMode.FAIL);
            inner.stopRegion("eu-west-1", OutageMode.FAIL);
            inner.partition("eu-west-1", "us-east-1");
            inner.partition("us-east-1", "ap-southeast-2");
            inner.setLag(Duration.ofHours(2));
            inner.setLag(Duration.ofHours(3));
            assertThrows(
                    KmsInternalException.class,
                    () -> Kms.client(inner, "eu-west-1").listKeys());
            Thread.currentThread().interrupt(); // as after a timeout
            inner.close();
            assertTrue(Thread.interrupted());
            assertEquals(before, injected(outer));

            outer.heal();
            Kms.client(outer, "ap-southeast-2").listKeys();
            assertEquals(List.of(), injected(outer));
        }
    }

    @Test
    void privateServerHasOwnClockAndStops() {
        Options options = Meridian.options().regions("us-west-2").flags("--fixed-clock", "2030-01-31");
        Meridian meridian = options.privateServer(true).start();
        try (meridian) {
            assertEquals(Instant.parse("2030-02-01T00:00:00Z"), meridian.advanceClock(Duration.ofDays(1)));
            assertThrows(
                    KmsException.class, () -> Kms.client(meridian, "us-east-1").listKeys());
        }
        assertFails(MeridianException.class, "no response from a Meridian server", meridian::calls);
    }

    @Test
    void seedFileGivesPrivateServerAndDefaultAccount(@TempDir Path dir) throws IOException {
        String key = "mrk-0123456789abcdef0123456789abcdef";
        Path file = Files.writeString(dir.resolve("my keys.yaml"), "keys: [{keyId: " + key + "}]");
        Options options = Meridian.options().regions("us-east-1").seedFile(file);
        try (Meridian a = options.start();
                Meridian b = options.start();
                KmsClient kms = Kms.client(a)) {
            assertEquals(key, kms.listKeys().keys().get(0).keyId());
            assertNotEquals(a.endpoint(), b.endpoint());
        }
    }

    @Test
    void controlsServerWithoutDevelopmentKeys(@TempDir Path dir) throws IOException {
        Path file = Files.writeString(dir.resolve("identity.yaml"), "developmentKeys: false");
        try (Meridian meridian =
                Meridian.options().identityFile(file).privateServer(true).start()) {
            assertEquals(401, assertThrows(MeridianException.class, () -> injected(meridian)).status);
            assertEquals(List.of(), meridian.calls());
        }
    }

    @Test
    @Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
    void flagWithoutValueFails() {
        assertFails(MeridianException.class, "--fixed-ids", Meridian.options().flags("--fixed-ids")::start);
    }

    @Test
    void badInputNamesTheCause() {
        assertFails(
                MeridianException.class, "--no-such-flag", Meridian.options().flags("--no-such-flag")::start);
        assertFails(
                MeridianException.class, "missing.yaml", Meridian.options().seedFile(Path.of("missing.yaml"))::start);
        assertFails(
                IllegalArgumentException.class,
                "12 digits",
                () -> Meridian.options().account("123"));
        try (Meridian meridian = Meridian.start()) {
            assertFails(
                    MeridianException.class,
                    "Encrpyt",
                    () -> meridian.addRule(Rule.throttle().operation("Encrpyt")));
            assertFails(MeridianException.class, "nowhere", () -> meridian.stopRegion("nowhere", OutageMode.FAIL));
            assertFails(IllegalArgumentException.class, "builder", () -> meridian.configure("kms", "us-east-1"));
        }
    }
}
