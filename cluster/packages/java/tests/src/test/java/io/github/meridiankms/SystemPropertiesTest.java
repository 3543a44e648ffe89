package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.RegisterExtension;
import software.amazon.awssdk.core.interceptor.Context;
import software.amazon.awssdk.core.interceptor.ExecutionAttributes;
import software.amazon.awssdk.core.interceptor.ExecutionInterceptor;
import software.amazon.awssdk.services.kms.KmsClient;

class SystemPropertiesTest {
    private static final Map<String, String> USERS_SETTINGS = Map.of(
            "aws.endpointUrlKms", "http://127.0.0.1:1",
            "aws.endpointUrlS3", "http://127.0.0.1:1",
            "aws.region", "sa-east-1",
            "aws.profile", "production",
            "aws.accessKeyId", "AKIAEXAMPLE",
            "aws.sessionToken", "token",
            "aws.useFipsEndpoint", "true",
            "aws.ignoreConfiguredEndpointUrls", "true",
            "http.proxyHost", "127.0.0.1",
            "http.proxyPort", "1");

    /** Stops a request before it is sent, if the redirection has failed. */
    private static final class OnlyLoopback implements ExecutionInterceptor {
        @Override
        public void beforeTransmission(Context.BeforeTransmission context, ExecutionAttributes attributes) {
            assertEquals("127.0.0.1", context.httpRequest().host());
        }
    }

    private Properties original;

    @BeforeEach
    void applyUsersSettings() {
        original = (Properties) System.getProperties().clone();
        System.getProperties().putAll(USERS_SETTINGS);
    }

    @AfterEach
    void restore() {
        System.setProperties(original);
    }

    private static Map<Object, Object> sdkProperties() {
        Properties copy = (Properties) System.getProperties().clone();
        copy.keySet().removeIf(name -> !name.toString().matches("(aws|http)\\..*"));
        return copy;
    }

    @Test
    void redirectsUnchangedCodeUntilClosed() {
        Map<Object, Object> before = sdkProperties();
        try (Meridian meridian = Meridian.start()) {
            meridian.setSystemProperties("us-east-1");
            meridian.setSystemProperties("eu-west-1");
            assertEquals(null, System.getProperty("aws.endpointUrlS3"));
            var builder = KmsClient.builder().overrideConfiguration(c -> c.addExecutionInterceptor(new OnlyLoopback()));
            try (KmsClient kms = builder.build()) {
                kms.createKey();
            }
            assertEquals(
                    List.of("eu-west-1"),
                    meridian.calls().stream().map(Call::region).toList());
        }
        assertEquals(before, sdkProperties());
    }

    @Test
    void oneTestAtATimeOverridesThePropertiesOfItsClass() {
        Map<Object, Object> before = sdkProperties();
        try (Meridian ofClass = Meridian.start()) {
            ofClass.setSystemProperties("us-east-1");
            Map<Object, Object> between = sdkProperties();
            try (Meridian ofNestedClass = ofClass.child();
                    Meridian ofTest = ofNestedClass.child();
                    Meridian ofOtherTest = ofClass.child()) {
                ofTest.setSystemProperties("eu-west-1");
                assertThrows(IllegalStateException.class, () -> ofOtherTest.setSystemProperties("us-west-2"));
                assertEquals("eu-west-1", System.getProperty("aws.region"));
            }
            assertEquals(between, sdkProperties());
        }
        assertEquals(before, sdkProperties());
    }

    /** Like Spring's extension, this one is registered before those in fields. */
    static final class EarlierExtension implements BeforeAllCallback {
        @Override
        public void beforeAll(ExtensionContext context) {
            assertEquals("eu-west-1", System.getProperty("aws.region"));
        }
    }

    @ExtendWith(EarlierExtension.class)
    static class Redirected {
        @RegisterExtension
        static final MeridianExtension MERIDIAN =
                MeridianExtension.of(Meridian.options()).withSystemProperties("eu-west-1");

        private final String endpointInConstructor = System.getProperty("aws.endpointUrl");

        @Test
        void hasProperties(Meridian meridian) {
            assertEquals(meridian.endpoint(), endpointInConstructor);
            assertEquals(meridian.account(), System.getProperty("aws.accessKeyId"));
        }
    }

    @TestInstance(TestInstance.Lifecycle.PER_CLASS)
    static class RedirectedPerClass extends Redirected {}

    @Test
    void extensionRedirectsBeforeAnyClientIsBuilt() {
        Map<Object, Object> before = sdkProperties();
        assertEquals(List.of(), ExtensionTest.run(1, Redirected.class));
        assertEquals(List.of(), ExtensionTest.run(1, RedirectedPerClass.class));
        assertEquals(before, sdkProperties());
    }

    @Test
    void secondHandleIsRejectedAndChangesNothing() {
        try (Meridian first = Meridian.start()) {
            first.setSystemProperties("us-east-1");
            try (Meridian second = Meridian.start()) {
                var error = assertThrows(IllegalStateException.class, () -> second.setSystemProperties("us-east-1"));
                assertTrue(error.getMessage().contains("@ResourceLock"));
            }
            assertEquals(first.account(), System.getProperty("aws.accessKeyId"));
        }
    }
}
