import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.meridiankms.Meridian;
import io.github.meridiankms.MeridianTest;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KeyState;

@MeridianTest(nodes = 3, regions = "us-east-1")
class ClusterTest {
    @Test
    void writeSurvivesItsLeadersCrash(Meridian meridian) {
        KmsClient kms = meridian.configure(KmsClient.builder(), "us-east-1").build();
        meridian.checkConsistency(() -> {
            String key = kms.createKey().keyMetadata().keyId();
            kms.disableKey(r -> r.keyId(key));
            meridian.kill(meridian.leader("us-east-1"));
            KeyState state = kms.describeKey(r -> r.keyId(key)).keyMetadata().keyState();
            assertEquals(KeyState.DISABLED, state);
        });
    }
}
