package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.services.kms.AWSKMS;
import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.services.kms.KmsClient;

/** Runs with SDKs that would ignore the system properties, and therefore creates no client. */
@MeridianTest
class OldSdksTest {
    /** Requires redirection to fail if the application's class path has only the jar of this client. */
    private static void assertRejected(Meridian meridian, Class<?> client, String jarName) throws IOException {
        URL[] jar = {client.getProtectionDomain().getCodeSource().getLocation()};
        ClassLoader original = Thread.currentThread().getContextClassLoader();
        try (URLClassLoader loader = new URLClassLoader(jar, null)) {
            Thread.currentThread().setContextClassLoader(loader);
            var error = assertThrows(IllegalStateException.class, () -> meridian.setSystemProperties("us-east-1"));
            assertTrue(error.getMessage().contains(jarName), error.getMessage());
        } finally {
            Thread.currentThread().setContextClassLoader(original);
        }
        assertNull(System.getProperty("aws.endpointUrl"));
    }

    @Test
    void redirectionFailsWithSdk1(Meridian meridian) throws IOException {
        assertRejected(meridian, AWSKMS.class, "aws-java-sdk-kms");
    }

    @Test
    void redirectionFailsWithOldSdk2(Meridian meridian) throws IOException {
        assertRejected(meridian, KmsClient.class, "before 2.28.1");
    }
}
