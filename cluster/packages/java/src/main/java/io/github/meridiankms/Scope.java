package io.github.meridiankms;

import java.lang.reflect.Constructor;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;

/**
 * A handle in JUnit's store, with the context that owns it. JUnit closes the scope when that context ends, be it a
 * test, a class or a parameterized method. Before 5.13, it closes only a CloseableResource.
 */
record Scope(Meridian meridian, ExtensionContext owner)
        implements AutoCloseable, ExtensionContext.Store.CloseableResource {

    /** Rejects a constructor's parameter. JUnit does not tell a constructor its test, so no fault could end with it. */
    static void checkParameter(ParameterContext parameter) {
        if (parameter.getDeclaringExecutable() instanceof Constructor<?>) {
            throw new ParameterResolutionException(
                    "a constructor cannot take a Meridian: declare it in a @BeforeEach or test method");
        }
    }

    boolean isOwnedBy(ExtensionContext context) {
        return owner.getUniqueId().equals(context.getUniqueId());
    }

    @Override
    public void close() {
        // An unmatched rule would distract from the failure that caused it.
        meridian.close(owner.getExecutionException().isEmpty());
    }
}
