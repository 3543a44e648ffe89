package io.github.meridiankms;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Passes a {@link Meridian} to the test methods and lifecycle methods that declare one. Each test gets a new account,
 * and its faults end with it. If a {@code BeforeAll} method takes a Meridian, the tests of its class share that one's
 * account instead, so that they can use its keys.
 *
 * <p>The annotation closest to a test applies, with all of its options.
 */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(MeridianExtension.class)
public @interface MeridianTest {
    /** See {@link Options#regions}. */
    String[] regions() default {};

    /** A path from the working directory; see {@link Options#seedFile}. */
    String seedFile() default "";

    /** A path from the working directory; see {@link Options#identityFile}. */
    String identityFile() default "";

    /** See {@link Options#flags}. */
    String[] flags() default {};

    /** See {@link Options#privateServer}. */
    boolean privateServer() default false;

    /** See {@link Options#account}. */
    String account() default "";
}
