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
 * <p>The annotation closest to a test applies, with all of its options. For clients that outlive a test class, such as
 * Spring beans, use {@link MeridianExtension} instead.
 */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(MeridianTestResolver.class)
public @interface MeridianTest {
    /** See {@link Options#regions}. */
    String[] regions() default {};

    /** See {@link Options#seedFile(String)}. */
    String seedFile() default "";

    /** See {@link Options#identityFile(String)}. */
    String identityFile() default "";

    /** See {@link Options#flags}. */
    String[] flags() default {};

    /** See {@link Options#privateServer}. */
    boolean privateServer() default false;

    /** See {@link Options#nodes}. By default, all Regions run in one process. */
    int nodes() default 0;

    /** See {@link Options#account}. */
    String account() default "";
}
