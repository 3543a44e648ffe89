import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.junit.jupiter.Container;
import org.testcontainers.junit.jupiter.Testcontainers;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsInternalException;

/**
 * Tests a Region outage with Testcontainers and the image of `make image`, without the library. It runs only if
 * MERIDIAN_IMAGE names that image, such as meridian:latest.
 */
@EnabledIfEnvironmentVariable(named = "MERIDIAN_IMAGE", matches = ".+")
@Testcontainers
class ContainerTest {
    @Container
    static final GenericContainer<?> MERIDIAN = new GenericContainer<>(System.getenv("MERIDIAN_IMAGE"))
            .withExposedPorts(4566)
            .waitingFor(Wait.forHttp("/_meridian/ready"));

    static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    @Test
    void survivesRegionOutage() throws Exception {
        try (KmsClient primary = client("us-east-1");
                KmsClient replica = client("eu-west-1")) {
            String key =
                    primary.createKey(r -> r.multiRegion(true)).keyMetadata().keyId();
            primary.replicateKey(r -> r.keyId(key).replicaRegion("eu-west-1"));
            post("/_meridian/v1/converge", "{\"timeout\": \"30s\"}"); // a new replica is not usable at once
            SdkBytes order = SdkBytes.fromUtf8String("a book");
            SdkBytes blob = primary.encrypt(r -> r.keyId(key).plaintext(order)).ciphertextBlob();

            post("/_meridian/v1/regions/us-east-1/stop", "{\"mode\": \"fail\"}");
            assertThrows(KmsInternalException.class, () -> primary.decrypt(r -> r.ciphertextBlob(blob)));
            assertEquals(order, replica.decrypt(r -> r.ciphertextBlob(blob)).plaintext());
        }
    }

    @AfterEach
    void deleteKeysAndFaults() throws Exception {
        post("/_meridian/v1/reset", "{}");
    }

    static URI endpoint() {
        return URI.create("http://" + MERIDIAN.getHost() + ":" + MERIDIAN.getMappedPort(4566));
    }

    static KmsClient client(String region) {
        return KmsClient.builder()
                .endpointOverride(endpoint())
                .region(Region.of(region))
                .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create("test", "test")))
                .build();
    }

    /** Sends a request to Meridian's control API. */
    static void post(String path, String json) throws Exception {
        HttpRequest request = HttpRequest.newBuilder(endpoint().resolve(path))
                .header("Content-Type", "application/json")
                .POST(HttpRequest.BodyPublishers.ofString(json))
                .build();
        HttpResponse<String> response = HTTP.send(request, HttpResponse.BodyHandlers.ofString());
        assertTrue(response.statusCode() < 300, response.body());
    }
}
