package io.github.meridiankms;

import java.lang.reflect.Constructor;
import java.nio.file.Path;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** The JUnit Jupiter extension behind {@link MeridianTest}. */
final class MeridianExtension implements ParameterResolver {
    /**
     * A handle, with the context that owns it and the annotation that configured it. JUnit closes the entry when that
     * context ends, be it a test, a class or a parameterized method. Before 5.13, it closes only a CloseableResource.
     */
    private record Entry(Meridian meridian, ExtensionContext owner, MeridianTest annotation)
            implements AutoCloseable, ExtensionContext.Store.CloseableResource {
        @Override
        public void close() {
            // An unmatched rule would distract from the failure that caused it.
            meridian.close(owner.getExecutionException().isEmpty());
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Meridian.class;
    }

    @Override
    public Meridian resolveParameter(ParameterContext parameter, ExtensionContext context) {
        if (parameter.getDeclaringExecutable() instanceof Constructor<?>) {
            // JUnit does not tell a constructor its test, so the faults could not end with that.
            throw new ParameterResolutionException(
                    "a constructor cannot take a Meridian: declare it in a @BeforeEach or test method");
        }
        ExtensionContext.Store store = context.getStore(ExtensionContext.Namespace.create(MeridianExtension.class));
        Entry closest = store.get(Entry.class, Entry.class); // falls back to the enclosing contexts
        String id = context.getUniqueId();
        if (closest != null && closest.owner().getUniqueId().equals(id)) {
            return closest.meridian();
        }
        MeridianTest annotation = closestAnnotation(context);
        boolean inherits = closest != null && closest.annotation().equals(annotation);
        Meridian meridian =
                inherits ? closest.meridian().child() : options(annotation).start(id);
        store.put(Entry.class, new Entry(meridian, context, annotation));
        return meridian;
    }

    private static MeridianTest closestAnnotation(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), MeridianTest.class)
                .orElseGet(() -> closestAnnotation(context.getParent().orElseThrow()));
    }

    private static Options options(MeridianTest annotation) {
        Options options = new Options().regions(annotation.regions()).flags(annotation.flags());
        if (!annotation.seedFile().isEmpty()) {
            options.seedFile(Path.of(annotation.seedFile()));
        }
        if (!annotation.identityFile().isEmpty()) {
            options.identityFile(Path.of(annotation.identityFile()));
        }
        if (!annotation.account().isEmpty()) {
            options.account(annotation.account());
        }
        return options.privateServer(annotation.privateServer());
    }
}
