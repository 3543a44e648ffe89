package io.github.meridiankms;

import com.amazonaws.AmazonServiceException;
import com.amazonaws.SdkClientException;
import com.amazonaws.services.kms.AWSKMS;
import com.amazonaws.services.kms.AWSKMSClientBuilder;
import com.amazonaws.services.kms.model.DescribeKeyRequest;
import com.amazonaws.services.kms.model.GenerateRandomRequest;
import com.amazonaws.services.kms.model.ListKeysRequest;
import com.amazonaws.services.kms.model.ListKeysResult;
import java.time.Duration;

class OldSdk1FaultsTest extends FaultChecks {
    @Override
    Client connect(Meridian meridian) {
        return new Sdk1(
                meridian.configure(AWSKMSClientBuilder.standard(), "us-east-1").build());
    }

    private record Sdk1(AWSKMS kms) implements Client {
        @Override
        public String createKey() {
            return kms.createKey().getKeyMetadata().getKeyId();
        }

        @Override
        public void describeKey(String key) {
            kms.describeKey(new DescribeKeyRequest().withKeyId(key));
        }

        @Override
        public void generateRandom(int bytes) {
            kms.generateRandom(new GenerateRandomRequest().withNumberOfBytes(bytes));
        }

        @Override
        public void describeKeyWithTimeout(String key, Duration timeout) {
            int millis = (int) timeout.toMillis();
            kms.describeKey(new DescribeKeyRequest().withKeyId(key).withSdkClientExecutionTimeout(millis));
        }

        @Override
        public int countKeys() {
            ListKeysResult page = kms.listKeys();
            int count = page.getKeys().size();
            while (page.isTruncated()) {
                page = kms.listKeys(new ListKeysRequest().withMarker(page.getNextMarker()));
                count += page.getKeys().size();
            }
            return count;
        }

        @Override
        public String errorCode(Exception e) {
            return e instanceof AmazonServiceException error ? error.getErrorCode() : "";
        }

        @Override
        public Class<? extends Exception> connectionError() {
            return SdkClientException.class;
        }

        @Override
        public int maxAttempts() {
            return 4;
        }

        @Override
        public void close() {
            kms.shutdown();
        }
    }
}
