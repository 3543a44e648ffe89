import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;

import io.github.meridiankms.ActiveRule;
import io.github.meridiankms.Meridian;
import io.github.meridiankms.MeridianTest;
import io.github.meridiankms.OutageMode;
import io.github.meridiankms.Rule;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.exception.SdkClientException;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.DataKeySpec;
import software.amazon.awssdk.services.kms.model.KeyListEntry;
import software.amazon.awssdk.services.kms.model.KeyState;
import software.amazon.awssdk.services.kms.model.KmsInternalException;
import software.amazon.awssdk.services.kms.model.NotFoundException;

/** The recipes of docs/testing.md. */
@MeridianTest
class RecipesTest {
    private static final SdkBytes ORDER = SdkBytes.fromUtf8String("order");

    @Test
    void survivesRegionOutage(Meridian meridian) {
        KmsClient primary = client(meridian, "us-east-1", 1);
        KmsClient replica = client(meridian, "eu-west-1", 1);
        String key = createReplicatedKey(primary, "eu-west-1");
        meridian.waitConverged();
        SdkBytes blob = encrypt(primary, key);

        meridian.stopRegion("us-east-1", OutageMode.FAIL);
        SdkBytes plaintext;
        try {
            plaintext = decrypt(primary, blob);
        } catch (KmsInternalException e) {
            plaintext = decrypt(replica, blob); // without handling: throw e;
        }
        assertEquals(ORDER, plaintext);
    }

    @Test
    void retriesAfterThrottling(Meridian meridian) {
        int attempts = 3; // without handling: int attempts = 1;
        KmsClient kms = client(meridian, "us-east-1", attempts);
        String key = kms.createKey().keyMetadata().keyId();

        ActiveRule rule =
                meridian.addRule(Rule.throttle().operation("GenerateDataKey").count(2));
        assertEquals(32, dataKey(kms, key, "a").asByteArray().length);
        assertEquals(2, rule.hits());
    }

    @Test
    void survivesLostCreateKeyResponse(Meridian meridian) {
        int attempts = 1; // without handling: int attempts = 3;
        KmsClient kms = client(meridian, "us-east-1", attempts);

        meridian.addRule(Rule.lostResponse().operation("CreateKey").count(1));
        String key;
        try {
            key = kms.createKey(r -> r.description("orders")).keyMetadata().keyId();
        } catch (SdkClientException e) { // CreateKey is not idempotent, so look before retrying
            key = findKeys(kms, "orders").get(0);
        }
        assertEquals(List.of(key), findKeys(kms, "orders"), "the retry created a second key");
    }

    @Test
    void waitsForReplica(Meridian meridian) {
        KmsClient primary = client(meridian, "us-east-1", 3);
        KmsClient replica = client(meridian, "eu-west-1", 3);

        meridian.setLag(Duration.ofHours(1), "creation");
        String key = createReplicatedKey(primary, "eu-west-1");
        while (!isEnabled(replica, key)) { // without handling: if (false) {
            meridian.advanceClock(Duration.ofMinutes(10)); // in production: sleep, up to a deadline
        }
        assertNotNull(encrypt(replica, key));
    }

    @Test
    @MeridianTest(regions = {"us-west-2", "eu-central-1"})
    void usesOtherRegions(Meridian meridian) {
        KmsClient oregon = client(meridian, "us-west-2", 3);
        KmsClient frankfurt = client(meridian, "eu-central-1", 3);
        String key = createReplicatedKey(oregon, "eu-central-1");
        meridian.waitConverged();

        assertEquals(ORDER, decrypt(frankfurt, encrypt(oregon, key)));
    }

    @Test
    void cachesTheDataKey(Meridian meridian) {
        KmsClient kms = client(meridian, "us-east-1", 3);
        String key = kms.createKey().keyMetadata().keyId();

        Map<String, SdkBytes> cache = new HashMap<>();
        for (String tenant : List.of("a", "b", "a", "a", "b")) {
            cache.computeIfAbsent(tenant, missing -> dataKey(kms, key, missing));
        }
        assertEquals(2, meridian.calls("GenerateDataKey").size());
    }

    private static KmsClient client(Meridian meridian, String region, int attempts) {
        return meridian.configure(KmsClient.builder(), region)
                .overrideConfiguration(c -> c.retryStrategy(retries -> retries.maxAttempts(attempts)))
                .build();
    }

    private static String createReplicatedKey(KmsClient kms, String replicaRegion) {
        String key = kms.createKey(r -> r.multiRegion(true)).keyMetadata().keyId();
        kms.replicateKey(r -> r.keyId(key).replicaRegion(replicaRegion));
        return key;
    }

    private static SdkBytes encrypt(KmsClient kms, String key) {
        return kms.encrypt(r -> r.keyId(key).plaintext(ORDER)).ciphertextBlob();
    }

    private static SdkBytes decrypt(KmsClient kms, SdkBytes blob) {
        return kms.decrypt(r -> r.ciphertextBlob(blob)).plaintext();
    }

    private static SdkBytes dataKey(KmsClient kms, String key, String tenant) {
        Map<String, String> context = Map.of("tenant", tenant);
        return kms.generateDataKey(
                        r -> r.keyId(key).keySpec(DataKeySpec.AES_256).encryptionContext(context))
                .plaintext();
    }

    private static List<String> findKeys(KmsClient kms, String description) {
        return kms.listKeysPaginator().keys().stream()
                .map(KeyListEntry::keyId)
                .filter(key -> kms.describeKey(r -> r.keyId(key))
                        .keyMetadata()
                        .description()
                        .equals(description))
                .toList();
    }

    private static boolean isEnabled(KmsClient kms, String key) {
        try {
            return kms.describeKey(r -> r.keyId(key)).keyMetadata().keyState() == KeyState.ENABLED;
        } catch (NotFoundException e) { // a new replica is first missing, then Creating
            return false;
        }
    }
}
