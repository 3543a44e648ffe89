package com.example.orders;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.meridiankms.Meridian;
import io.github.meridiankms.Rule;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;

class ThrottlingTest extends KmsTestBase {
    @Test
    void retriesAfterThrottling(@Autowired Orders orders, Meridian meridian) {
        meridian.addRule(Rule.throttle().operation("Encrypt").count(1));
        assertEquals("a book", orders.decrypt(orders.encrypt("a book")));
        assertEquals(2, meridian.calls("Encrypt").size());
    }
}
