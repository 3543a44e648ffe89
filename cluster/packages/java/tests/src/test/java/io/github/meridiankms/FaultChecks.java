package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.meridiankms.Rule.Attempts;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Checks each effect and each mode of attempts against a real client, which a subclass provides. */
@MeridianTest
abstract class FaultChecks {
    /** The operations that the checks use. Failures are the SDK's own exceptions. */
    interface Client {
        String createKey();

        void describeKey(String key);

        void generateRandom(int bytes);

        /** Fails with the SDK's exception for a call timeout, if there is no response. */
        void describeKeyWithTimeout(String key, Duration timeout);

        /** Follows the markers of all pages. */
        int countKeys();

        /** Returns the code of an API error, or "" for any other exception. */
        String errorCode(Exception e);

        /** Returns the type of exception that the manual says to catch for a closed connection. */
        Class<? extends Exception> connectionError();

        int maxAttempts();

        void close();
    }

    private Meridian meridian;
    private Client client;
    private String key;

    abstract Client connect(Meridian meridian);

    @BeforeEach
    void createKey(Meridian handle) {
        meridian = handle;
        client = connect(meridian);
        key = client.createKey();
    }

    @AfterEach
    void closeClient() {
        client.close();
    }

    private List<String> errors() {
        return meridian.calls("DescribeKey").stream().map(Call::error).toList();
    }

    private Exception describeFails() {
        return assertThrows(Exception.class, () -> client.describeKey(key));
    }

    @Test
    void throttleAndErrorAreRetried() {
        meridian.addRule(Rule.throttle().count(1));
        meridian.addRule(Rule.error("KMSInternalException").count(1));
        client.describeKey(key);
        assertEquals(List.of("ThrottlingException", "KMSInternalException", ""), errors());
    }

    @Test
    void clientErrorIsNotRetried() {
        meridian.addRule(Rule.error("DisabledException"));
        assertEquals("DisabledException", client.errorCode(describeFails()));
        assertEquals(1, errors().size());
    }

    @Test
    void latencyCausesNoRetry() {
        meridian.addRule(Rule.latency(Duration.ofMillis(20)));
        client.describeKey(key);
        assertEquals(List.of(""), errors());
    }

    @Test
    void lostResponseCreatesSecondKey() {
        meridian.addRule(Rule.lostResponse().count(1));
        client.createKey();
        assertEquals(3, client.countKeys());
    }

    @Test
    void staleReadHidesNewKey() {
        meridian.addRule(Rule.staleRead().operation("DescribeKey").count(1));
        String newKey = client.createKey();
        assertEquals(
                "NotFoundException", client.errorCode(assertThrows(Exception.class, () -> client.describeKey(newKey))));
        client.describeKey(newKey);
    }

    @Test
    void shortPageLeadsToAllKeys() {
        meridian.addRule(Rule.shortPage().count(1));
        assertEquals(1, client.countKeys());
        assertEquals(2, meridian.calls("ListKeys").size());
    }

    @Test
    void failingOutageUsesAllAttempts() {
        meridian.addRule(Rule.outage(OutageMode.FAIL));
        assertEquals("KMSInternalException", client.errorCode(describeFails()));
        assertEquals(client.maxAttempts(), errors().size());
    }

    @Test
    void refusingOutageIsConnectionError() {
        ActiveRule rule = meridian.addRule(Rule.outage(OutageMode.REFUSE));
        Exception error = describeFails();
        assertInstanceOf(client.connectionError(), error);
        assertEquals("", client.errorCode(error));
        assertEquals(client.maxAttempts(), rule.hits());
    }

    @Test
    void hangingOutageEndsWithTimeout() {
        meridian.addRule(Rule.outage(OutageMode.HANG).optional()); // a busy machine may time out before sending
        var error = assertThrows(Exception.class, () -> client.describeKeyWithTimeout(key, Duration.ofMillis(300)));
        assertTrue(error.getClass().getName().endsWith("TimeoutException"), error.toString());
        assertInstanceOf(client.connectionError(), error);
    }

    @Test
    void allAttemptsFailOneCall() {
        ActiveRule rule =
                meridian.addRule(Rule.error("KMSInternalException").count(1).attempts(Attempts.ALL));
        describeFails();
        client.describeKey(key);
        assertEquals(client.maxAttempts() + 1, errors().size());
        assertEquals(1, rule.hits());
    }

    @ParameterizedTest
    @EnumSource(names = {"FIRST", "FAIR"})
    void retriesAreSpared(Attempts attempts) {
        meridian.addRule(Rule.error("KMSInternalException").count(2).attempts(attempts));
        client.describeKey(key);
        client.describeKey(key);
        assertEquals(List.of("KMSInternalException", "", "KMSInternalException", ""), errors());
    }

    @Test
    void fairStaysWithinRetryQuota() {
        meridian.addRule(Rule.error("KMSInternalException").attempts(Attempts.FAIR));
        ExecutorService threads = Executors.newFixedThreadPool(48);
        try {
            // Requests differ, because the rule would take identical ones for the application's retries.
            List<CompletableFuture<Void>> calls = IntStream.rangeClosed(1, 120)
                    .mapToObj(n -> CompletableFuture.runAsync(() -> client.generateRandom(n), threads))
                    .toList();
            calls.forEach(CompletableFuture::join);
        } finally {
            threads.shutdown();
        }
    }
}
