package com.example.orders;

import io.github.meridiankms.Meridian;
import io.github.meridiankms.MeridianExtension;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

/** The subclasses share one Spring context, one server and the keys of the seed file. */
@SpringBootTest
abstract class KmsTestBase {
    @RegisterExtension
    static final MeridianExtension MERIDIAN =
            MeridianExtension.of(Meridian.options().seedFile("classpath:keys.yaml"));

    @DynamicPropertySource
    static void kmsProperties(DynamicPropertyRegistry registry) {
        registry.add("kms.endpoint", MERIDIAN::endpoint);
        registry.add("kms.access-key", MERIDIAN::account);
        registry.add("kms.secret-key", () -> Meridian.SECRET_ACCESS_KEY);
    }
}
