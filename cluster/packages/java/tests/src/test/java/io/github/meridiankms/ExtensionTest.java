package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.util.List;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsException;

/** Runs sample classes, in parallel with each other, and checks their outcomes. */
class ExtensionTest {
    /** Requires a number of passing tests, and returns the errors of the others. */
    static List<Throwable> run(int passing, Class<?>... samples) {
        var request = LauncherDiscoveryRequestBuilder.request()
                .configurationParameter("junit.jupiter.execution.parallel.enabled", "true")
                .configurationParameter("junit.jupiter.execution.parallel.mode.classes.default", "concurrent")
                .configurationParameter("junit.jupiter.execution.parallel.config.strategy", "fixed")
                .configurationParameter("junit.jupiter.execution.parallel.config.fixed.parallelism", "3");
        for (Class<?> sample : samples) {
            request.selectors(DiscoverySelectors.selectClass(sample));
        }
        var listener = new SummaryGeneratingListener();
        LauncherFactory.create().execute(request.build(), listener);
        TestExecutionSummary summary = listener.getSummary();
        List<Throwable> errors = summary.getFailures().stream()
                .map(TestExecutionSummary.Failure::getException)
                .toList();
        assertEquals(passing, summary.getTestsSucceededCount(), errors.toString());
        return errors;
    }

    @MeridianTest
    abstract static class Concurrent {
        private static final CyclicBarrier BOTH = new CyclicBarrier(2);

        abstract String failingOperation();

        @Test
        void seesOnlyItself(Meridian meridian) throws Exception {
            KmsClient kms = Kms.client(meridian);
            String key = Kms.createKey(kms);
            kms.createAlias(r -> r.aliasName("alias/same").targetKeyId(key));
            ActiveRule rule = meridian.addRule(Rule.throttle().operation(failingOperation()));
            BOTH.await(1, TimeUnit.MINUTES);

            assertEquals(
                    key,
                    kms.describeKey(r -> r.keyId("alias/same")).keyMetadata().keyId());
            assertEquals(1, kms.listKeys().keys().size());
            assertThrows(KmsException.class, () -> {
                kms.listGrants(r -> r.keyId(key));
                kms.listResourceTags(r -> r.keyId(key));
            });
            assertEquals(1, rule.hits());
            assertEquals(
                    "ThrottlingException",
                    meridian.calls(failingOperation()).get(0).error());
            assertEquals(1, meridian.calls("CreateKey").size());
            BOTH.await(1, TimeUnit.MINUTES);
        }
    }

    static class First extends Concurrent {
        @Override
        String failingOperation() {
            return "ListGrants";
        }
    }

    static class Second extends Concurrent {
        @Override
        String failingOperation() {
            return "ListResourceTags";
        }
    }

    @Test
    void parallelClassesShareNoKeysOrRules() {
        assertEquals(List.of(), run(2, First.class, Second.class));
    }

    @MeridianTest
    static class Fresh {
        private Meridian fromBeforeEach;

        @BeforeEach
        void keep(Meridian meridian) {
            fromBeforeEach = meridian;
        }

        @RepeatedTest(2)
        void startsEmpty(Meridian meridian) {
            assertSame(fromBeforeEach, meridian);
            assertEquals(List.of(), Kms.client(meridian).listKeys().keys());
            Kms.createKey(Kms.client(meridian));
        }
    }

    @Test
    void eachTestHasOneNewAccount() {
        assertEquals(List.of(), run(2, Fresh.class));
    }

    @MeridianTest
    static class WithClassKey {
        private static Meridian ofClass;
        private static String key;

        @BeforeAll
        static void createKey(Meridian meridian) {
            ofClass = meridian;
            key = meridian.setup(() -> Kms.createKey(Kms.client(meridian)));
        }

        @RepeatedTest(2)
        void usesKeyWithoutEarlierFaults(Meridian meridian) {
            assertEquals(List.of(), meridian.calls());
            Kms.client(meridian).describeKey(r -> r.keyId(key));
            meridian.addRule(Rule.throttle().optional());
        }

        @Test
        @MeridianTest(account = "111122223333", regions = "eu-west-1", privateServer = true)
        void closestAnnotationApplies(Meridian meridian) {
            assertEquals("111122223333", meridian.account());
            assertNotEquals(ofClass.endpoint(), meridian.endpoint());
        }

        @Nested
        class Inner {
            @Test
            void usesAccountOfOuterClass(Meridian meridian) {
                assertEquals(ofClass.account(), meridian.account());
            }
        }
    }

    @Test
    void beforeAllSharesItsAccountUntilTheClassEnds() {
        assertEquals(List.of(), run(4, WithClassKey.class));
        assertThrows(IllegalStateException.class, () -> WithClassKey.ofClass.addRule(Rule.throttle()));
    }

    @MeridianTest(privateServer = true, regions = "us-east-1")
    static class WithKeySource {
        private static Meridian ofSource;

        static List<String> keys(Meridian meridian) {
            ofSource = meridian;
            meridian.addRule(Rule.throttle().operation("Sign"));
            return List.of(Kms.createKey(Kms.client(meridian)));
        }

        @ParameterizedTest
        @MethodSource("keys")
        void usesKey(String key, Meridian meridian) {
            Kms.client(meridian).describeKey(r -> r.keyId(key));
        }
    }

    @Test
    void handleOfMethodSourceEndsWithItsTests() {
        List<Throwable> errors = run(1, WithKeySource.class);
        assertThrows(MeridianException.class, WithKeySource.ofSource::calls, "the private server still runs");
        assertTrue(errors.get(0).getMessage().startsWith("no request matched"));
    }

    static class Unmatched {
        @Test
        @MeridianTest
        void sendsNothing(Meridian meridian) {
            meridian.addRule(Rule.throttle());
        }
    }

    @Test
    void unmatchedRuleFailsTheTest() {
        assertTrue(run(0, Unmatched.class).get(0).getMessage().startsWith("no request matched"));
    }

    @MeridianTest
    static class Failing {
        @Test
        void failsEarly(Meridian meridian) {
            meridian.addRule(Rule.throttle());
            fail("the cause");
        }
    }

    @Test
    void unmatchedRuleDoesNotAddToAFailure() {
        Throwable error = run(0, Failing.class).get(0);
        assertEquals("the cause", error.getMessage());
        assertEquals(List.of(), List.of(error.getSuppressed()));
    }

    @MeridianTest
    static class WithConstructor {
        WithConstructor(Meridian meridian) {}

        @Test
        void neverRuns() {}
    }

    @Test
    void constructorIsRejected() {
        assertTrue(run(0, WithConstructor.class).get(0).getMessage().contains("@BeforeEach"));
    }
}
