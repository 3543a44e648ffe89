package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.amazonaws.ClientConfiguration;
import com.amazonaws.auth.AWSCredentials;
import com.amazonaws.auth.AWSStaticCredentialsProvider;
import com.amazonaws.auth.AnonymousAWSCredentials;
import com.amazonaws.auth.BasicAWSCredentials;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.kms.AWSKMS;
import com.amazonaws.services.kms.AWSKMSClientBuilder;
import java.io.IOException;
import org.junit.jupiter.api.Test;

@SuppressWarnings("try") // a handle only has to be open
class OldSdk1GuardTest {
    private static AWSKMS client(AwsStandIn aws, AWSCredentials credentials) {
        var proxy = new ClientConfiguration().withProxyHost("127.0.0.1").withProxyPort(aws.port());
        return AWSKMSClientBuilder.standard()
                .withEndpointConfiguration(new EndpointConfiguration("http://" + AwsStandIn.HOST, "us-east-1"))
                .withClientConfiguration(proxy.withNonProxyHosts("127.0.0.1"))
                .withCredentials(new AWSStaticCredentialsProvider(credentials))
                .build();
    }

    @Test
    void onlySignedRequestsAreRefused() throws IOException {
        try (AwsStandIn aws = new AwsStandIn()) {
            AWSKMS kms = client(aws, new BasicAWSCredentials(AwsStandIn.USERS_KEY, "x"));
            try (Meridian meridian = Meridian.start()) {
                AwsStandIn.assertRefused(kms::listKeys);
                assertEquals(0, aws.requests());
                client(aws, new AnonymousAWSCredentials()).listKeys();
            }
            kms.listKeys();
            assertEquals(2, aws.requests());
        }
    }
}
