package io.github.meridiankms;

import java.util.Objects;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestInstanceFactoryContext;
import org.junit.jupiter.api.extension.TestInstancePreConstructCallback;

/**
 * A JUnit Jupiter extension for clients that outlive a test, such as the beans of a Spring context:
 *
 * <pre>
 * &#64;RegisterExtension
 * static final MeridianExtension MERIDIAN = MeridianExtension.of(Meridian.options().seedFile("classpath:keys.yaml"));
 * </pre>
 *
 * <p>The server starts at first use. The {@link #endpoint} and the {@link #account} then stay valid until the JVM ends.
 * Extensions with equal options have the same ones, unless they ask for a private server, so a cached client works in
 * every class that registers such an extension.
 *
 * <p>A test injects faults through a {@link Meridian} parameter, and they end with it. The tests share the account, so
 * they share its keys, and must not run in parallel if they add rules or count calls.
 */
public final class MeridianExtension
        implements ExecutionCondition,
                TestInstancePreConstructCallback,
                BeforeAllCallback,
                BeforeEachCallback,
                ParameterResolver {
    private final Options options;
    private final String defaultRegion; // null if the extension sets no system properties

    private MeridianExtension(Options options, String defaultRegion) {
        this.options = options;
        this.defaultRegion = defaultRegion;
    }

    /** Returns an extension with a copy of these options. */
    public static MeridianExtension of(Options options) {
        return new MeridianExtension(options.copy(), null);
    }

    /**
     * Returns an extension that also calls {@link Meridian#setSystemProperties} for each test class, before Spring
     * loads the class's context. This redirects beans that have no endpoint setting.
     */
    public MeridianExtension withSystemProperties(String defaultRegion) {
        return new MeridianExtension(options, Objects.requireNonNull(defaultRegion, "defaultRegion"));
    }

    /** Returns the URL of every Region. */
    public String endpoint() {
        return options.forJvm().endpoint();
    }

    /** Returns the tests' account, which is also their access key ID. */
    public String account() {
        return options.forJvm().account();
    }

    /** Sets the endpoint, Region and credentials of a client builder of either SDK, and returns it. */
    public <B> B configure(B builder, String region) {
        return options.forJvm().configure(builder, region);
    }

    // A client that is built before the system properties are set can reach AWS, so the extension opens the class's
    // scope in whichever callback comes first. With Lifecycle.PER_CLASS, Spring loads its context right after the
    // constructor, before the other two. Otherwise it may do so in its own beforeAll, which precedes this one's, but
    // follows the conditions.

    @Override
    public void preConstructTestInstance(TestInstanceFactoryContext factory, ExtensionContext context) {
        handle(context);
    }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (context.getTestMethod().isEmpty()) {
            handle(context);
        }
        return ConditionEvaluationResult.enabled("Meridian disables no tests");
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        handle(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        handle(context); // the test's list of calls starts here
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == Meridian.class;
    }

    @Override
    public Meridian resolveParameter(ParameterContext parameter, ExtensionContext context) {
        Scope.checkParameter(parameter);
        return handle(context);
    }

    /** Returns the handle that ends with this context, and creates it at first use. */
    private Meridian handle(ExtensionContext context) {
        ExtensionContext.Store store = context.getStore(ExtensionContext.Namespace.create(this));
        Scope closest = store.get(Scope.class, Scope.class); // falls back to the enclosing contexts
        if (closest != null && closest.isOwnedBy(context)) {
            return closest.meridian();
        }
        String name = context.getTestClass().map(Class::getName).orElse(context.getDisplayName());
        Meridian parent = closest == null ? options.forJvm(name) : closest.meridian();
        Meridian meridian = parent.child();
        if (closest == null && defaultRegion != null) {
            meridian.setSystemProperties(defaultRegion);
        }
        store.put(Scope.class, new Scope(meridian, context));
        return meridian;
    }
}
