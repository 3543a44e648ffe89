import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.exception.SdkClientException;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.EncryptRequest;
import software.amazon.awssdk.services.kms.model.KmsException;

/** A program for `meridian chaos`. It encrypts orders until the faults end, and fails over to eu-west-1. */
public final class Worker {
    private Worker() {}

    public static void main(String[] args) throws InterruptedException {
        Path faultsEnded = Path.of(System.getenv("MERIDIAN_CHAOS_DIR"), "faults-ended");
        EncryptRequest request = EncryptRequest.builder()
                .keyId("alias/orders")
                .plaintext(SdkBytes.fromUtf8String("order"))
                .build();
        try (KmsClient primary = client(Region.US_EAST_1, Duration.ofSeconds(2));
                KmsClient replica = client(Region.EU_WEST_1, Duration.ofSeconds(30))) {
            while (!Files.exists(faultsEnded)) {
                try {
                    primary.encrypt(request);
                } catch (KmsException | SdkClientException e) { // the second covers timeouts and closed connections
                    replica.encrypt(request);
                }
                Thread.sleep(50);
            }
        }
    }

    private static KmsClient client(Region region, Duration timeout) {
        return KmsClient.builder()
                .endpointOverride(URI.create(System.getenv("AWS_ENDPOINT_URL"))) // SDKs before 2.28.1 need this
                .region(region)
                .overrideConfiguration(c -> c.apiCallTimeout(timeout))
                .build();
    }
}
