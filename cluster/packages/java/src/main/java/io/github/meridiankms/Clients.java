package io.github.meridiankms;

import com.amazonaws.auth.AWSStaticCredentialsProvider;
import com.amazonaws.auth.BasicAWSCredentials;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import java.net.URI;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.awscore.client.builder.AwsClientBuilder;
import software.amazon.awssdk.regions.Region;

/**
 * Configures the client builders of both SDKs. Either may be missing from the class path, so only its own nested class
 * names its types, and the JVM loads that class on first use.
 */
final class Clients {
    private Clients() {}

    static void configure(Object builder, String endpoint, String account, String region) {
        if (isA(builder, "software.amazon.awssdk.awscore.client.builder.AwsClientBuilder")) {
            Sdk2.configure(builder, endpoint, account, region);
        } else if (isA(builder, "com.amazonaws.client.builder.AwsClientBuilder")) {
            Sdk1.configure(builder, endpoint, account, region);
        } else {
            throw new IllegalArgumentException("want a builder such as KmsClient.builder(), got " + builder.getClass());
        }
    }

    private static boolean isA(Object object, String className) {
        try {
            return Class.forName(className).isInstance(object);
        } catch (ClassNotFoundException e) {
            return false;
        }
    }

    private static final class Sdk2 {
        static void configure(Object object, String endpoint, String account, String region) {
            var builder = (AwsClientBuilder<?, ?>) object;
            var credentials = AwsBasicCredentials.create(account, Meridian.SECRET_ACCESS_KEY);
            builder.endpointOverride(URI.create(endpoint));
            builder.region(Region.of(region));
            builder.credentialsProvider(StaticCredentialsProvider.create(credentials));
            // The SDK rejects a custom endpoint if the user's settings turn on either of these.
            builder.fipsEnabled(false);
            builder.dualstackEnabled(false);
        }
    }

    private static final class Sdk1 {
        static void configure(Object object, String endpoint, String account, String region) {
            var builder = (com.amazonaws.client.builder.AwsClientBuilder<?, ?>) object;
            var credentials = new BasicAWSCredentials(account, Meridian.SECRET_ACCESS_KEY);
            builder.setEndpointConfiguration(new EndpointConfiguration(endpoint, region));
            builder.setCredentials(new AWSStaticCredentialsProvider(credentials));
        }
    }
}
