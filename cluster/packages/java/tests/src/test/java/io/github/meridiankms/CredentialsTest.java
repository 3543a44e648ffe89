package io.github.meridiankms;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider;
import software.amazon.awssdk.services.kms.KmsClient;

class CredentialsTest {
    private Properties original;
    private HttpServer standIn;

    /** Selects a profile, and starts a stand-in for AWS that responds with the key and Region of each signature. */
    @BeforeEach
    void actAsDeveloper(@TempDir Path dir) throws IOException {
        original = (Properties) System.getProperties().clone();
        Path config = Files.writeString(dir.resolve("config"), "[profile dev]\nregion = eu-north-1\n");
        System.setProperty("aws.configFile", config.toString());
        System.setProperty("aws.profile", "dev");
        System.setProperty("aws.accessKeyId", "MINE");
        System.setProperty("aws.secretAccessKey", "x");

        standIn = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        standIn.createContext("/", exchange -> {
            String signature = exchange.getRequestHeaders().getFirst("Authorization");
            String[] scope = signature.split("Credential=")[1].split("/");
            byte[] body = "{\"NextMarker\": \"%s in %s\"}"
                    .formatted(scope[0], scope[2])
                    .getBytes(UTF_8);
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        standIn.start();
    }

    @AfterEach
    void restore() {
        standIn.stop(0);
        System.setProperties(original);
    }

    private String signer() {
        var builder = KmsClient.builder()
                .credentialsProvider(DefaultCredentialsProvider.builder().build())
                .endpointOverride(
                        URI.create("http://127.0.0.1:" + standIn.getAddress().getPort()));
        try (KmsClient kms = builder.build()) {
            return kms.listKeys().nextMarker();
        }
    }

    @Test
    void hiddenUntilTheLastHandleCloses() {
        Meridian first = Meridian.start();
        Meridian second = Meridian.start();
        try {
            first.close();
            assertEquals("test in " + System.getenv().getOrDefault("AWS_REGION", "eu-north-1"), signer());
            assertNull(System.getProperty("aws.endpointUrl"));
        } finally {
            second.close();
        }
        assertEquals("MINE", System.getProperty("aws.accessKeyId"));
        assertNull(System.getProperty("aws.region"));
    }

    @Test
    void everyHandleHidesThem() {
        try (Meridian first = Meridian.start()) {
            System.setProperty("aws.accessKeyId", "LATER");
            Meridian second = first.child();
            Meridian third = first.child();
            try {
                second.close();
                assertEquals("test in " + System.getenv().getOrDefault("AWS_REGION", "eu-north-1"), signer());
            } finally {
                third.close();
            }
            assertEquals("LATER", System.getProperty("aws.accessKeyId"));
        }
        assertEquals("x", System.getProperty("aws.secretAccessKey"));
    }

    static class WithExtension {
        @RegisterExtension
        static final MeridianExtension MERIDIAN = MeridianExtension.of(Meridian.options());

        private final String keyInConstructor = System.getProperty("aws.accessKeyId");

        @Test
        void hasTestKey() {
            assertEquals("test", keyInConstructor);
        }
    }

    @Test
    void extensionHidesThemWhileItsClassRuns() {
        assertEquals(List.of(), ExtensionTest.run(1, WithExtension.class));
        assertEquals("MINE", System.getProperty("aws.accessKeyId"));
    }
}
