import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.amazonaws.encryptionsdk.AwsCrypto;
import io.github.meridiankms.Call;
import io.github.meridiankms.Meridian;
import io.github.meridiankms.MeridianTest;
import io.github.meridiankms.OutageMode;
import io.github.meridiankms.Rule;
import java.util.List;
import org.junit.jupiter.api.Test;
import software.amazon.awssdk.services.kms.KmsClient;
import software.amazon.awssdk.services.kms.model.KmsInternalException;
import software.amazon.cryptography.materialproviders.IKeyring;
import software.amazon.cryptography.materialproviders.MaterialProviders;
import software.amazon.cryptography.materialproviders.model.CreateAwsKmsMrkKeyringInput;
import software.amazon.cryptography.materialproviders.model.CreateMultiKeyringInput;
import software.amazon.cryptography.materialproviders.model.MaterialProvidersConfig;

/** A failover with the multi-Region keyrings of the AWS Encryption SDK. */
@MeridianTest
class EncryptionSdkTest {
    private final AwsCrypto crypto = AwsCrypto.standard();
    private final MaterialProviders providers = MaterialProviders.builder()
            .MaterialProvidersConfig(MaterialProvidersConfig.builder().build())
            .build();

    @Test
    void decryptsWithTheReplica(Meridian meridian) {
        KmsClient east = meridian.configure(KmsClient.builder(), "us-east-1").build();
        KmsClient west = meridian.configure(KmsClient.builder(), "eu-west-1").build();
        String primaryArn =
                east.createKey(r -> r.multiRegion(true)).keyMetadata().arn();
        String replicaArn = east.replicateKey(r -> r.keyId(primaryArn).replicaRegion("eu-west-1"))
                .replicaKeyMetadata()
                .arn();
        meridian.waitConverged();

        // Encrypt in one Region only: a keyring with both keys cannot encrypt while either Region is down.
        IKeyring primary = keyring(east, primaryArn);
        byte[] order = "a book".getBytes(UTF_8);
        byte[] message = crypto.encryptData(primary, order).getResult();

        meridian.addRule(Rule.outage(OutageMode.FAIL).region("us-east-1"));
        IKeyring both = providers.CreateMultiKeyring(CreateMultiKeyringInput.builder()
                .generator(primary)
                .childKeyrings(List.of(keyring(west, replicaArn)))
                .build());
        assertArrayEquals(order, crypto.decryptData(both, message).getResult());
        List<Call> decrypts = meridian.calls("Decrypt");
        assertEquals("eu-west-1", decrypts.get(decrypts.size() - 1).region());
        assertThrows(KmsInternalException.class, () -> crypto.encryptData(both, order));
    }

    private IKeyring keyring(KmsClient kms, String arn) {
        return providers.CreateAwsKmsMrkKeyring(CreateAwsKmsMrkKeyringInput.builder()
                .kmsClient(kms)
                .kmsKeyId(arn)
                .build());
    }
}
