import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.meridiankms.Meridian;
import io.github.meridiankms.MeridianTest;
import io.github.meridiankms.OutageMode;
import io.github.meridiankms.Rule;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.core.exception.SdkClientException;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsInternalException;

@MeridianTest
class OrdersTest {
    /** The application. It knows nothing of Meridian. */
    record Orders(KmsClient primary, KmsClient replica, String key) {
        SdkBytes encrypt(String order) {
            SdkBytes plaintext = SdkBytes.fromUtf8String(order);
            return primary.encrypt(r -> r.keyId(key).plaintext(plaintext)).ciphertextBlob();
        }

        String decrypt(SdkBytes blob) {
            try {
                return decrypt(primary, blob);
            } catch (KmsInternalException | SdkClientException e) {
                return decrypt(replica, blob);
            }
        }

        private String decrypt(KmsClient kms, SdkBytes blob) {
            return kms.decrypt(r -> r.ciphertextBlob(blob)).plaintext().asUtf8String();
        }
    }

    @Test
    void failsOverToTheReplica(Meridian meridian) {
        KmsClient primary = meridian.configure(KmsClient.builder(), "us-east-1").build();
        KmsClient replica = meridian.configure(KmsClient.builder(), "eu-west-1").build();
        String key = meridian.setup(() -> createReplicatedKey(primary));
        meridian.waitConverged(); // as at AWS, a new replica is not usable at once
        Orders orders = new Orders(primary, replica, key);
        SdkBytes blob = orders.encrypt("a book");

        meridian.addRule(Rule.outage(OutageMode.FAIL).region("us-east-1"));
        assertEquals("a book", orders.decrypt(blob));
    }

    private static String createReplicatedKey(KmsClient kms) {
        String key = kms.createKey(r -> r.multiRegion(true)).keyMetadata().keyId();
        kms.replicateKey(r -> r.keyId(key).replicaRegion("eu-west-1"));
        return key;
    }
}
