package io.github.meridiankms;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Keeps the user's AWS account out of reach: every new handle finds the credentials hidden.
 *
 * <p>Other code can set them while a handle is open, so each handle adds a layer of changes. Layers are undone newest
 * first, so a handle that closes never exposes a later one.
 */
final class Credentials {
    private static final String KEEP = "MERIDIAN_KEEP_CREDENTIALS";
    private static final Pattern KEY_OF_AWS = Pattern.compile("A[KS]IA[A-Z0-9]{16}");
    private static final Pattern SECTION = Pattern.compile("\\[(?:profile\\s+)?(.*?)\\s*].*");
    private static final Pattern REGION = Pattern.compile("region\\s*=\\s*([\\w-]+).*");

    private static final Deque<Layer> LAYERS = new ArrayDeque<>(); // newest first
    private static final Set<Meridian> HOLDERS = new HashSet<>();

    /** What one call of {@link #hide} changed. In both maps, null stands for a property that is not set. */
    private record Layer(Meridian holder, Map<String, String> changes, Map<String, String> saved) {
        void undo() {
            saved.forEach((name, value) -> {
                if (Objects.equals(System.getProperty(name), changes.get(name))) { // or other code has set it since
                    SystemProperties.swap(name, value);
                }
            });
        }
    }

    private Credentials() {}

    /** Makes the test key the SDKs' default credentials, until the holder calls {@link #restore}. */
    static synchronized void hide(Meridian holder) {
        if (Set.of("1", "true").contains(System.getenv().getOrDefault(KEEP, ""))) {
            return;
        }
        checkSdk1();

        Map<String, String> changes = new HashMap<>();
        changes.put("aws.accessKeyId", SystemProperties.account().orElse("test"));
        changes.put("aws.secretAccessKey", Meridian.SECRET_ACCESS_KEY);
        changes.put("aws.secretKey", Meridian.SECRET_ACCESS_KEY); // the SDK for Java 1
        changes.put("aws.sessionToken", null);
        changes.put("aws.configFile", "/dev/null");
        changes.put("aws.sharedCredentialsFile", "/dev/null");
        changes.put("aws.disableEc2Metadata", "true");
        changes.put("aws.region", setting("aws.region", "AWS_REGION", profileRegion()));

        Map<String, String> saved = new HashMap<>();
        changes.forEach((name, value) -> saved.put(name, SystemProperties.swap(name, value)));
        LAYERS.push(new Layer(holder, changes, saved));
        HOLDERS.add(holder);
    }

    static synchronized void restore(Meridian holder) {
        HOLDERS.remove(holder);
        while (!LAYERS.isEmpty() && !HOLDERS.contains(LAYERS.peek().holder())) {
            LAYERS.pop().undo();
        }
    }

    /** The SDK for Java 1 prefers the environment, which a JVM cannot change, to system properties. */
    private static void checkSdk1() {
        boolean hasKey = Stream.of("AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY")
                .anyMatch(name -> KEY_OF_AWS
                        .matcher(System.getenv().getOrDefault(name, ""))
                        .matches());
        if (hasKey
                && !SystemProperties.classFile("com/amazonaws/auth/AWSCredentials")
                        .isEmpty()) {
            throw new IllegalStateException("the class path has the SDK for Java 1, whose clients would call AWS with"
                    + " the access key in the environment: run the tests without AWS_ACCESS_KEY_ID and AWS_ACCESS_KEY,"
                    + " or allow it with " + KEEP + "=1");
        }
    }

    /** Returns the Region of the selected profile, which clients still need once the profile is hidden, or null. */
    private static String profileRegion() {
        String profile = setting("aws.profile", "AWS_PROFILE", "default");
        String file = setting("aws.configFile", "AWS_CONFIG_FILE", System.getProperty("user.home") + "/.aws/config");
        boolean inProfile = false;
        try {
            for (String line : Files.readAllLines(Path.of(file))) {
                Matcher section = SECTION.matcher(line);
                Matcher region = REGION.matcher(line);
                if (section.matches()) {
                    inProfile = section.group(1).equals(profile);
                } else if (inProfile && region.matches()) {
                    return region.group(1);
                }
            }
            return null;
        } catch (IOException e) {
            return null; // many users have no such file
        }
    }

    private static String setting(String property, String variable, String fallback) {
        return System.getProperty(property, System.getenv().getOrDefault(variable, fallback));
    }
}
