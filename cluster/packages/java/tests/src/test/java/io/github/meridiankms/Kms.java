package io.github.meridiankms;

import software.amazon.awssdk.awscore.retry.AwsRetryStrategy;
import software.amazon.awssdk.services.kms.KmsClient;

/** Helpers for tests that need some client. */
final class Kms {
    private Kms() {}

    /** Returns a client that does not retry. */
    static KmsClient client(Meridian meridian, String region) {
        return meridian.configure(KmsClient.builder(), region)
                .overrideConfiguration(c -> c.retryStrategy(AwsRetryStrategy.doNotRetry()))
                .build();
    }

    static KmsClient client(Meridian meridian) {
        return client(meridian, "us-east-1");
    }

    static String createKey(KmsClient kms) {
        return kms.createKey().keyMetadata().keyId();
    }
}
