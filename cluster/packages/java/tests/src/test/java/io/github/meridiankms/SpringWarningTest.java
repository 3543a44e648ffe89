package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.List;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.Extension;

/** Checks the warning for a Spring test with MeridianTest. Stubs stand in for Spring. */
class SpringWarningTest {
    static class SpringExtension implements Extension {}

    @Retention(RetentionPolicy.RUNTIME)
    @ExtendWith(SpringExtension.class)
    @interface SpringBootTest {}

    @MeridianTest
    static class Plain {
        @RepeatedTest(2)
        void passes() {}
    }

    @SpringBootTest
    static class WithSpring extends Plain {}

    @Test
    void warnsOncePerSpringClass() {
        PrintStream original = System.err;
        var output = new ByteArrayOutputStream();
        System.setErr(new PrintStream(output, true));
        try {
            ExtensionTest.run(4, Plain.class, WithSpring.class);
        } finally {
            System.setErr(original);
        }
        List<String> warnings = output.toString()
                .lines()
                .filter(line -> line.contains("@MeridianTest"))
                .toList();
        assertEquals(1, warnings.size(), output.toString());
        assertTrue(warnings.get(0).contains("WithSpring"), warnings.get(0));
    }
}
