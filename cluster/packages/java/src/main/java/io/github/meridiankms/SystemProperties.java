package io.github.meridiankms;

import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;

/** Points new clients of the SDK for Java 2 at a server. One handle at a time may do so. */
final class SystemProperties {
    private static final Deque<Runnable> UNDO = new ArrayDeque<>();
    private static final Map<String, String> HIDDEN_KEY =
            Map.of("aws.accessKeyId", "hidden-by-meridian", "aws.secretAccessKey", "hidden-by-meridian");
    private static final Map<String, String> USERS_KEY = new HashMap<>(); // what HIDDEN_KEY has replaced
    private static Meridian owner;

    private SystemProperties() {}

    static synchronized void set(Meridian meridian, String region) {
        checkSdks();
        if (owner != null && !meridian.isWithin(owner)) { // a test may override its class, since it ends first
            throw new IllegalStateException("another open Meridian has set the JVM's system properties: close it first,"
                    + " or give parallel tests @ResourceLock(Resources.SYSTEM_PROPERTIES)");
        }
        Meridian previous = owner;
        UNDO.push(() -> owner = previous);
        owner = meridian;
        for (String name : System.getProperties().stringPropertyNames()) {
            if (name.startsWith("aws.endpointUrl") || name.equals("aws.sessionToken")) {
                put(name, null);
            }
        }
        put("aws.endpointUrl", meridian.endpoint()); // other services fail instead of reaching AWS
        put("aws.region", region);
        put("aws.accountId", meridian.account());
        put("aws.accessKeyId", meridian.account());
        put("aws.secretAccessKey", Meridian.SECRET_ACCESS_KEY);
        put("aws.configFile", "/dev/null");
        put("aws.sharedCredentialsFile", "/dev/null");
        put("aws.disableEc2Metadata", "true");
        put("aws.ignoreConfiguredEndpointUrls", "false");
        put("aws.useFipsEndpoint", "false");
        put("aws.useDualstackEndpoint", "false");
        String direct = System.getProperty("http.nonProxyHosts", "localhost|127.*");
        put("http.nonProxyHosts", direct + "|" + URI.create(meridian.endpoint()).getHost());
    }

    static synchronized void restore(Meridian meridian) {
        while (owner == meridian) { // a handle's oldest action restores the previous owner
            UNDO.pop().run();
        }
    }

    /**
     * The SDK for Kotlin has no global hook for {@link AwsGuard}, so it gets a key that AWS rejects, in the properties
     * that come first in its credential chain. A development key stays.
     */
    static synchronized void hideKeyFromKotlin() {
        String key = System.getProperty("aws.accessKeyId");
        if (key == null || System.getProperty("aws.secretAccessKey") == null) { // the chain skips half a pair
            key = System.getenv("AWS_SECRET_ACCESS_KEY") == null ? null : System.getenv("AWS_ACCESS_KEY_ID");
        }
        boolean isHarmless = key != null && key.matches("test|\\d{12}|hidden-by-meridian");
        String chain = "aws/sdk/kotlin/runtime/auth/credentials/DefaultChainCredentialsProvider";
        if (!isHarmless && !classFile(chain).isEmpty()) {
            HIDDEN_KEY.forEach((name, value) -> USERS_KEY.put(name, swap(name, value)));
        }
    }

    /** Undoes {@link #hideKeyFromKotlin}, except in the properties that other code has set since. */
    static synchronized void revealKey() {
        USERS_KEY.forEach((name, value) -> {
            if (HIDDEN_KEY.get(name).equals(System.getProperty(name))) {
                swap(name, value);
            }
        });
        USERS_KEY.clear();
    }

    private static void put(String name, String value) {
        String previous = swap(name, value);
        UNDO.push(() -> swap(name, previous));
    }

    /** Sets a property and returns its previous value. Null stands for a property that is not set. */
    private static String swap(String name, String value) {
        return value == null ? System.clearProperty(name) : System.setProperty(name, value);
    }

    private static void checkSdks() {
        boolean hasSdk1 = !classFile("com/amazonaws/services/kms/AWSKMS").isEmpty();
        // The KMS jar names the property itself, and can be older than the rest of the SDK.
        String builder = classFile("software/amazon/awssdk/services/kms/DefaultKmsBaseClientBuilder");
        boolean hasOldSdk2 = !builder.isEmpty() && !builder.contains("aws.endpointUrlKms");
        if (hasSdk1 || hasOldSdk2) {
            String jar = hasOldSdk2 ? "software.amazon.awssdk:kms before 2.28.1" : "com.amazonaws:aws-java-sdk-kms";
            throw new IllegalStateException("the class path has " + jar + ", which ignores aws.endpointUrl and would"
                    + " call AWS: use only the SDK for Java 2.28.1 or later, or pass each builder to configure()");
        }
    }

    /** Returns the bytes of a class as text, or "" if the class path does not have it. */
    private static String classFile(String name) {
        try (InputStream file = Thread.currentThread().getContextClassLoader().getResourceAsStream(name + ".class")) {
            return file == null ? "" : new String(file.readAllBytes(), StandardCharsets.ISO_8859_1);
        } catch (IOException e) {
            throw new MeridianException("cannot read the class " + name, e);
        }
    }
}
