package io.github.meridiankms;

import static io.github.meridiankms.AwsStandIn.HOST;
import static io.github.meridiankms.AwsStandIn.assertRefused;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Path;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import software.amazon.awssdk.auth.credentials.AnonymousCredentialsProvider;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.KmsClientBuilder;

@SuppressWarnings("try") // a handle only has to be open
class AwsGuardTest {
    private Properties original;
    private AwsStandIn aws;

    @BeforeEach
    void startStandIn() throws IOException {
        original = (Properties) System.getProperties().clone();
        aws = new AwsStandIn();
        System.setProperty("http.proxyHost", "127.0.0.1");
        System.setProperty("http.proxyPort", String.valueOf(aws.port()));
        System.setProperty("http.nonProxyHosts", "127.0.0.1");
    }

    @AfterEach
    void restore() {
        aws.close();
        System.setProperties(original);
    }

    private static KmsClientBuilder builder(String host) {
        var key = AwsBasicCredentials.create(AwsStandIn.USERS_KEY, "x");
        return KmsClient.builder()
                .region(Region.US_EAST_1)
                .endpointOverride(URI.create("http://" + host))
                .credentialsProvider(StaticCredentialsProvider.create(key));
    }

    private static void listKeys(KmsClientBuilder builder) {
        try (KmsClient kms = builder.build()) {
            kms.listKeys();
        }
    }

    @Test
    void earlierClientIsRefusedWhileAHandleIsOpen() {
        var attempts = new AtomicInteger();
        var key = AwsBasicCredentials.create(AwsStandIn.USERS_KEY, "x");
        var counting = builder(HOST).credentialsProvider(() -> {
            attempts.incrementAndGet();
            return key;
        });
        try (KmsClient kms = counting.build()) {
            kms.listKeys();
            int perRequest = attempts.getAndSet(0);
            try (Meridian meridian = Meridian.start()) {
                meridian.child().close();
                assertRefused(kms::listKeys);
            }
            assertEquals(perRequest, attempts.get());
            assertEquals(1, aws.requests());
            kms.listKeys();
            assertEquals(2, aws.requests());
        }
    }

    @Test
    void unsignedRequestsAndPresignedDownloadsWork() throws IOException {
        try (Meridian meridian = Meridian.start()) {
            listKeys(builder(HOST).credentialsProvider(AnonymousCredentialsProvider.create()));
            URI presigned = URI.create("http://" + HOST + "/a?X-Amz-Signature=0");
            presigned.toURL().openStream().close();
        }
        assertEquals(2, aws.requests());
    }

    @Test
    void otherEmulatorsAndMocksWork() {
        List<String> hosts =
                List.of("wiremock:8080", "ec2-192-0-2-1.compute-1.amazonaws.com", "a.elb.eu-west-1.amazonaws.com");
        try (Meridian meridian = Meridian.start()) {
            hosts.forEach(host -> listKeys(builder(host)));
        }
        assertEquals(hosts.size(), aws.requests());
    }

    @Test
    void meridianOnAHostNameOfAwsWorks() {
        String host = "a1.execute-api.us-east-1.amazonaws.com";
        AwsGuard.hold(this, "http://" + host + ":4566");
        try {
            listKeys(builder(host));
            assertRefused(() -> listKeys(builder(HOST)));
        } finally {
            AwsGuard.release(this);
        }
        assertEquals(1, aws.requests());
    }

    static class Program {
        public static void main(String[] args) {
            AwsGuard.hold(args, ""); // as each handle does
            listKeys(builder(HOST));
        }
    }

    @Test
    void settingAllowsAws() throws IOException, InterruptedException {
        var builder = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Dhttp.proxyHost=127.0.0.1",
                "-Dhttp.proxyPort=" + aws.port(),
                "-Dhttp.nonProxyHosts=127.0.0.1",
                "-cp",
                System.getProperty("java.class.path"),
                Program.class.getName());
        builder.environment().put("MERIDIAN_KEEP_CREDENTIALS", "1");
        Process process = builder.redirectError(ProcessBuilder.Redirect.INHERIT).start();
        assertEquals(0, process.waitFor());
        assertEquals(1, aws.requests());
    }

    @MeridianTest
    static class WithAnnotation {
        @Test
        void isGuardedWithoutAHandle() {
            assertRefused(() -> listKeys(builder(HOST)));
        }
    }

    static class WithExtension {
        @RegisterExtension
        static final MeridianExtension MERIDIAN = MeridianExtension.of(Meridian.options());

        WithExtension() {
            assertRefused(() -> listKeys(builder(HOST)));
        }

        @Test
        void isGuardedInItsConstructor() {
            assertRefused(() -> listKeys(builder(HOST)));
        }
    }

    @Test
    void classesAreGuardedWhileTheyRun() {
        assertEquals(List.of(), ExtensionTest.run(1, WithAnnotation.class));
        assertEquals(List.of(), ExtensionTest.run(1, WithExtension.class));
        listKeys(builder(HOST));
        assertEquals(1, aws.requests());
    }
}
