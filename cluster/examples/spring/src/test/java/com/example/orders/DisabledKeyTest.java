package com.example.orders;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.github.meridiankms.Meridian;
import io.github.meridiankms.Rule;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import software.amazon.awssdk.core.SdkBytes;
import software.amazon.awssdk.services.kms.model.DisabledException;

class DisabledKeyTest extends KmsTestBase {
    @Test
    void doesNotRetryWithDisabledKey(@Autowired Orders orders, Meridian meridian) {
        SdkBytes blob = orders.encrypt("a book");

        meridian.addRule(Rule.error("DisabledException").operation("Decrypt"));
        assertThrows(DisabledException.class, () -> orders.decrypt(blob));
        assertEquals(1, meridian.calls("Decrypt").size());
    }
}
