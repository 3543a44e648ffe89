package io.github.meridiankms;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Nested;
import software.amazon.awssdk.awscore.exception.AwsServiceException;
import software.amazon.awssdk.core.exception.SdkClientException;
import software.amazon.awssdk.core.retry.RetryMode;
import software.amazon.awssdk.services.kms.KmsAsyncClient;
import software.amazon.awssdk.services.kms.KmsClient;

class Sdk2FaultsTest {
    private abstract static class Sdk2Client implements FaultChecks.Client {
        private final RetryMode mode;

        Sdk2Client(RetryMode mode) {
            this.mode = mode;
        }

        @Override
        public String errorCode(Exception e) {
            return e instanceof AwsServiceException error
                    ? error.awsErrorDetails().errorCode()
                    : "";
        }

        @Override
        public Class<? extends Exception> connectionError() {
            return SdkClientException.class;
        }

        @Override
        public int maxAttempts() {
            return mode == RetryMode.LEGACY ? 4 : 3;
        }
    }

    private static final class Sync extends Sdk2Client {
        private final KmsClient kms;

        Sync(Meridian meridian, RetryMode mode) {
            super(mode);
            kms = meridian.configure(KmsClient.builder(), "us-east-1")
                    .overrideConfiguration(c -> c.retryStrategy(mode))
                    .build();
        }

        @Override
        public String createKey() {
            return kms.createKey().keyMetadata().keyId();
        }

        @Override
        public void describeKey(String key) {
            kms.describeKey(r -> r.keyId(key));
        }

        @Override
        public void generateRandom(int bytes) {
            kms.generateRandom(r -> r.numberOfBytes(bytes));
        }

        @Override
        public void describeKeyWithTimeout(String key, Duration timeout) {
            kms.describeKey(r -> r.keyId(key).overrideConfiguration(c -> c.apiCallTimeout(timeout)));
        }

        @Override
        public int countKeys() {
            return (int) kms.listKeysPaginator().keys().stream().count();
        }

        @Override
        public void close() {
            kms.close();
        }
    }

    private static final class Async extends Sdk2Client {
        private final KmsAsyncClient kms;

        Async(Meridian meridian, RetryMode mode) {
            super(mode);
            kms = meridian.configure(KmsAsyncClient.builder(), "us-east-1")
                    .overrideConfiguration(c -> c.retryStrategy(mode))
                    .build();
        }

        private static <T> T await(CompletableFuture<T> future) {
            try {
                return future.join();
            } catch (CompletionException e) {
                throw (RuntimeException) e.getCause();
            }
        }

        @Override
        public String createKey() {
            return await(kms.createKey()).keyMetadata().keyId();
        }

        @Override
        public void describeKey(String key) {
            await(kms.describeKey(r -> r.keyId(key)));
        }

        @Override
        public void generateRandom(int bytes) {
            await(kms.generateRandom(r -> r.numberOfBytes(bytes)));
        }

        @Override
        public void describeKeyWithTimeout(String key, Duration timeout) {
            await(kms.describeKey(r -> r.keyId(key).overrideConfiguration(c -> c.apiCallTimeout(timeout))));
        }

        @Override
        public int countKeys() {
            AtomicInteger count = new AtomicInteger();
            await(kms.listKeysPaginator().keys().subscribe(key -> count.incrementAndGet()));
            return count.get();
        }

        @Override
        public void close() {
            CompletableFuture.runAsync(kms::close); // Netty waits two seconds for further work
        }
    }

    @Nested
    class Legacy extends FaultChecks {
        @Override
        Client connect(Meridian meridian) {
            return new Sync(meridian, RetryMode.LEGACY);
        }
    }

    @Nested
    class Standard extends FaultChecks {
        @Override
        Client connect(Meridian meridian) {
            return new Sync(meridian, RetryMode.STANDARD);
        }
    }

    @Nested
    class Asynchronous extends FaultChecks {
        @Override
        Client connect(Meridian meridian) {
            return new Async(meridian, RetryMode.STANDARD);
        }
    }
}
