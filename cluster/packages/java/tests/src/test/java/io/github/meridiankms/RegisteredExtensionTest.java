package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsException;

/** Runs sample classes whose client outlives them, as a bean in Spring's cache does. */
class RegisteredExtensionTest {
    private static MeridianExtension seeded() {
        return MeridianExtension.of(Meridian.options().regions("us-east-1").seedFile("classpath:/keys.yaml"));
    }

    abstract static class WithCachedClient {
        static final KmsClient KMS =
                seeded().configure(KmsClient.builder(), "us-east-1").build();

        @BeforeEach
        void usesSeededKeyWithoutEarlierFaults() {
            KMS.describeKey(r -> r.keyId("alias/orders"));
        }

        @RepeatedTest(2)
        void injectsFault(Meridian meridian) {
            meridian.addRule(Rule.error("DisabledException"));
            assertThrows(KmsException.class, KMS::listKeys);
            assertEquals(2, meridian.calls().size());
        }
    }

    static class InStaticField extends WithCachedClient {
        @RegisterExtension
        static final MeridianExtension MERIDIAN = seeded();

        @Nested
        class Inner {
            @Test
            void hasTheSameAccount(Meridian meridian) {
                assertEquals(MERIDIAN.account(), meridian.account());
            }
        }
    }

    static class InInstanceField extends WithCachedClient {
        @RegisterExtension
        final MeridianExtension extension = seeded();
    }

    @Test
    void cachedClientWorksInLaterClasses() {
        assertEquals(List.of(), ExtensionTest.run(3, InStaticField.class));
        assertEquals(List.of(), ExtensionTest.run(2, InInstanceField.class));
    }

    static class Unmatched {
        @RegisterExtension
        static final MeridianExtension MERIDIAN = seeded();

        @Test
        void sendsNothing(Meridian meridian) {
            meridian.addRule(Rule.throttle());
        }
    }

    @Test
    void unmatchedRuleFailsTheTest() {
        assertTrue(ExtensionTest.run(0, Unmatched.class).get(0).getMessage().startsWith("no request matched"));
    }

    @Test
    void equalOptionsShareAnAccountUnlessPrivate() {
        Options options = Meridian.options();
        MeridianExtension first = MeridianExtension.of(options);
        MeridianExtension second = MeridianExtension.of(options);
        MeridianExtension alone = MeridianExtension.of(options.privateServer(true));
        assertEquals(first.account(), second.account());
        assertNotEquals(first.endpoint(), alone.endpoint());
        assertEquals(alone.endpoint(), alone.withSystemProperties("us-east-1").endpoint());
        assertEquals(
                "111122223333",
                MeridianExtension.of(Meridian.options().account("111122223333")).account());
    }

    @Test
    void readsResourceFromJar(@TempDir Path dir) throws IOException {
        Path jar = dir.resolve("my fixtures.jar");
        try (var zip = new ZipOutputStream(Files.newOutputStream(jar))) {
            zip.putNextEntry(new ZipEntry("kms/packed.yaml"));
            zip.write("keys: []".getBytes());
        }
        String location = "classpath:kms/packed.yaml";
        ClassLoader original = Thread.currentThread().getContextClassLoader();
        try (var loader = new URLClassLoader(new URL[] {jar.toUri().toURL()})) {
            Thread.currentThread().setContextClassLoader(loader);
            Path file = Locations.resolve(location);
            assertEquals("keys: []", Files.readString(file));
            assertEquals(file, Locations.resolve(location));
        } finally {
            Thread.currentThread().setContextClassLoader(original);
        }
        var error = assertThrows(
                IllegalArgumentException.class, () -> Meridian.options().seedFile(location));
        assertTrue(error.getMessage().contains("no kms/packed.yaml"));
    }
}
