package io.github.meridiankms;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import com.amazonaws.auth.DefaultAWSCredentialsProviderChain;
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
import software.amazon.awssdk.auth.credentials.ProfileCredentialsProvider;
import software.amazon.awssdk.services.kms.KmsClient;

class CredentialsTest {
    private static final String USERS_KEY = "AKIAUSERSOWNKEY00001";
    private static final String REJECTED_KEY = "hidden-by-meridian";

    private Properties original;
    private HttpServer standIn;

    /** Selects a profile, and starts a stand-in for AWS that responds with the key and Region of each signature. */
    @BeforeEach
    void actAsDeveloper(@TempDir Path dir) throws IOException {
        original = (Properties) System.getProperties().clone();
        String profiles = """
            [profile dev]
            region = eu-north-1
            aws_access_key_id = %s
            aws_secret_access_key = x
            [profile local]
            aws_access_key_id = 222233334444
            aws_secret_access_key = test
            """;
        Path config = Files.writeString(dir.resolve("config"), profiles.formatted(USERS_KEY));
        System.setProperty("aws.configFile", config.toString());
        System.setProperty("aws.profile", "dev");
        System.setProperty("aws.accessKeyId", USERS_KEY);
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
            assertEquals(REJECTED_KEY + " in " + System.getenv().getOrDefault("AWS_REGION", "eu-north-1"), signer());
            assertNull(System.getProperty("aws.endpointUrl"));
        } finally {
            second.close();
        }
        assertEquals(USERS_KEY, System.getProperty("aws.accessKeyId"));
        assertNull(System.getProperty("aws.region"));
    }

    @Test
    void everyHandleHidesThem() {
        try (Meridian first = Meridian.start()) {
            System.setProperty("aws.accessKeyId", USERS_KEY);
            Meridian second = first.child();
            Meridian third = first.child();
            try {
                second.close();
                assertEquals(
                        REJECTED_KEY + " in " + System.getenv().getOrDefault("AWS_REGION", "eu-north-1"), signer());
            } finally {
                third.close();
            }
            assertEquals(USERS_KEY, System.getProperty("aws.accessKeyId"));
        }
        assertEquals("x", System.getProperty("aws.secretAccessKey"));
    }

    @Test
    void otherCredentialsStay() {
        System.setProperty("aws.accessKeyId", "444455556666");
        try (Meridian first = Meridian.start()) {
            assertEquals("444455556666", System.getProperty("aws.accessKeyId"));
            assertEquals("222233334444", keyOfProfile("local"));
            assertEquals(REJECTED_KEY, keyOfProfile("dev"));

            System.setProperty("aws.accessKeyId", "AKIAALICEEXAMPLE0001");
            Meridian second = first.child();
            String key = System.getProperty("aws.accessKeyId");
            second.close();
            assertEquals("AKIAALICEEXAMPLE0001", key);
        }
    }

    private static String keyOfProfile(String name) {
        try (var provider = ProfileCredentialsProvider.create(name)) {
            return provider.resolveCredentials().accessKeyId();
        }
    }

    /** Prints the key of the SDK for Java 1 before, while and after a handle is open. */
    static class Sdk1Program {
        public static void main(String[] args) {
            printKey();
            Meridian meridian = Meridian.start();
            printKey();
            meridian.close();
            printKey();
        }

        private static void printKey() {
            var chain = DefaultAWSCredentialsProviderChain.getInstance();
            System.out.println(chain.getCredentials().getAWSAccessKeyId());
        }
    }

    @Test
    void hiddenFromTheSharedChainOfSdk1(@TempDir Path dir) throws IOException, InterruptedException {
        String chain = "/com/amazonaws/auth/DefaultAWSCredentialsProviderChain.class";
        assumeTrue(getClass().getResource(chain) != null, "this Maven profile hides the SDK for Java 1");
        String profiles = "[default]\naws_access_key_id = " + USERS_KEY + "\naws_secret_access_key = x\n";
        Path file = Files.writeString(dir.resolve("credentials"), profiles);
        var builder = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Dmeridian.cache=" + System.getProperty("meridian.cache", dir.toString()),
                "-cp",
                System.getProperty("java.class.path"),
                Sdk1Program.class.getName());
        builder.environment().keySet().removeIf(name -> name.startsWith("AWS_"));
        builder.environment().put("AWS_CREDENTIAL_PROFILES_FILE", file.toString());
        builder.environment().put("AWS_EC2_METADATA_DISABLED", "true");

        Process process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8);
        assertEquals(0, process.waitFor());
        assertEquals(List.of(USERS_KEY, REJECTED_KEY, USERS_KEY), output.lines().toList());
    }

    static class WithExtension {
        @RegisterExtension
        static final MeridianExtension MERIDIAN = MeridianExtension.of(Meridian.options());

        private final String keyInConstructor = System.getProperty("aws.accessKeyId");

        @Test
        void hasRejectedKey() {
            assertEquals(REJECTED_KEY, keyInConstructor);
        }
    }

    @Test
    void extensionHidesThemWhileItsClassRuns() {
        assertEquals(List.of(), ExtensionTest.run(1, WithExtension.class));
        assertEquals(USERS_KEY, System.getProperty("aws.accessKeyId"));
    }
}
