package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** One class file stands in for the SDK for Kotlin, which would change the credentials of all other tests. */
@SuppressWarnings("try") // a handle only has to be open
class KotlinTest {
    private static final String KEY = "aws.accessKeyId";
    private static final String SECRET = "aws.secretAccessKey";
    private static final String HIDDEN = "hidden-by-meridian";

    private final ClassLoader withoutKotlin = Thread.currentThread().getContextClassLoader();
    private final Properties original = (Properties) System.getProperties().clone();

    @BeforeEach
    void addKotlin(@TempDir Path classes) throws IOException {
        Path chain = classes.resolve("aws/sdk/kotlin/runtime/auth/credentials/DefaultChainCredentialsProvider.class");
        Files.createDirectories(chain.getParent());
        Files.writeString(chain, "class");
        URL[] path = {classes.toUri().toURL()};
        Thread.currentThread().setContextClassLoader(new URLClassLoader(path, withoutKotlin));
    }

    @AfterEach
    void restore() {
        Thread.currentThread().setContextClassLoader(withoutKotlin);
        System.setProperties(original);
    }

    @Test
    void keyIsHiddenUntilTheLastHandleCloses() {
        Meridian first = Meridian.start();
        try (Meridian second = Meridian.start()) {
            first.close();
            assertEquals(HIDDEN, System.getProperty(KEY));
            assertEquals(HIDDEN, System.getProperty(SECRET));
        }
        assertNull(System.getProperty(KEY));
        assertNull(System.getProperty(SECRET));
    }

    @Test
    void keyInThePropertiesIsRestored() {
        System.setProperty(KEY, AwsStandIn.USERS_KEY);
        System.setProperty(SECRET, "x");
        try (Meridian meridian = Meridian.start()) {
            assertEquals(HIDDEN, System.getProperty(KEY));
        }
        assertEquals(AwsStandIn.USERS_KEY, System.getProperty(KEY));
        assertEquals("x", System.getProperty(SECRET));
    }

    @Test
    void redirectOutlastsANewHandle() {
        try (Meridian outer = Meridian.start()) {
            try (Meridian meridian = Meridian.start()) {
                meridian.setSystemProperties("us-east-1");
                Meridian.start().close();
                assertEquals(meridian.account(), System.getProperty(KEY));
            }
            assertEquals(HIDDEN, System.getProperty(KEY));
        }
        assertNull(System.getProperty(KEY));
    }

    @Test
    void developmentKeyStays() {
        System.setProperty(KEY, "test");
        System.setProperty(SECRET, "test");
        try (Meridian meridian = Meridian.start()) {
            assertEquals("test", System.getProperty(KEY));
        }
    }

    @Test
    void nothingIsHiddenWithoutKotlin() {
        Thread.currentThread().setContextClassLoader(withoutKotlin);
        try (Meridian meridian = Meridian.start()) {
            assertNull(System.getProperty(KEY));
        }
    }
}
