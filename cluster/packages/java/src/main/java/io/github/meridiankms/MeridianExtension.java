package io.github.meridiankms;

import java.lang.reflect.Constructor;
import java.nio.file.Path;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolutionException;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** The JUnit Jupiter extension behind {@link MeridianTest}. */
final class MeridianExtension implements ParameterResolver, AfterEachCallback, AfterAllCallback {
    /** A handle, with the test or class that closes it and the annotation that configured it. */
    private record Entry(Meridian meridian, String owner, MeridianTest annotation) {}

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
        String owner = context.getUniqueId();
        Entry closest = closestEntry(context);
        if (closest != null && closest.owner().equals(owner)) {
            return closest.meridian();
        }
        MeridianTest annotation = closestAnnotation(context);
        boolean inherits = closest != null && closest.annotation().equals(annotation);
        Meridian meridian =
                inherits ? closest.meridian().child() : options(annotation).start(owner);
        store(context).put(Entry.class, new Entry(meridian, owner, annotation));
        return meridian;
    }

    @Override
    public void afterEach(ExtensionContext context) {
        Entry entry = closestEntry(context);
        if (entry != null && entry.owner().equals(context.getUniqueId())) {
            // An unmatched rule would distract from the failure that caused it.
            entry.meridian().close(context.getExecutionException().isEmpty());
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        afterEach(context);
    }

    private static ExtensionContext.Store store(ExtensionContext context) {
        return context.getStore(ExtensionContext.Namespace.create(MeridianExtension.class));
    }

    /** Returns the entry of this context or, as a store falls back to its parents, of a class. */
    private static Entry closestEntry(ExtensionContext context) {
        return store(context).get(Entry.class, Entry.class);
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
