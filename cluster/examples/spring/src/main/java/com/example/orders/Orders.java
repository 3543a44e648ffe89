package com.example.orders;

import org.springframework.stereotype.Service;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kms.KmsClient;

@Service
class Orders {
    private final KmsClient kms;

    Orders(KmsClient kms) {
        this.kms = kms;
    }

    SdkBytes encrypt(String order) {
        SdkBytes plaintext = SdkBytes.fromUtf8String(order);
        return kms.encrypt(r -> r.keyId("alias/orders").plaintext(plaintext)).ciphertextBlob();
    }

    String decrypt(SdkBytes blob) {
        return kms.decrypt(r -> r.ciphertextBlob(blob)).plaintext().asUtf8String();
    }
}
