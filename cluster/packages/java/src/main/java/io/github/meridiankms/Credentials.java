package io.github.meridiankms;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Keeps the user's AWS account out of reach while any handle is open. */
final class Credentials {
    private static final String KEEP = "MERIDIAN_KEEP_CREDENTIALS";
    private static final Pattern KEY_OF_AWS = Pattern.compile("A[KS]IA[A-Z0-9]{16}");
    private static final Pattern SECTION = Pattern.compile("\\[(?:profile\\s+)?(.*?)\\s*].*");
    private static final Pattern REGION = Pattern.compile("region\\s*=\\s*([\\w-]+).*");

    private static final Set<Meridian> HOLDERS = new HashSet<>();
    // In both maps, null stands for a property that is not set.
    private static final Map<String, String> CHANGES = new HashMap<>();
    private static final Map<String, String> SAVED = new HashMap<>();

    private Credentials() {}

    /** Makes the test key the SDKs' default credentials, until every holder has called {@link #restore}. */
    static synchronized void hide(Meridian holder) {
        boolean keep = Set.of("1", "true").contains(System.getenv().getOrDefault(KEEP, ""));
        if (HOLDERS.isEmpty() && !keep) {
            checkSdk1();
            CHANGES.put("aws.accessKeyId", "test");
            CHANGES.put("aws.secretAccessKey", Meridian.SECRET_ACCESS_KEY);
            CHANGES.put("aws.secretKey", Meridian.SECRET_ACCESS_KEY); // the SDK for Java 1
            CHANGES.put("aws.sessionToken", null);
            CHANGES.put("aws.configFile", "/dev/null");
            CHANGES.put("aws.sharedCredentialsFile", "/dev/null");
            CHANGES.put("aws.disableEc2Metadata", "true");
            CHANGES.put("aws.region", setting("aws.region", "AWS_REGION", profileRegion()));
            CHANGES.forEach((name, value) -> SAVED.put(name, SystemProperties.swap(name, value)));
        }
        HOLDERS.add(holder);
    }

    static synchronized void restore(Meridian holder) {
        if (!HOLDERS.remove(holder) || !HOLDERS.isEmpty()) {
            return;
        }
        SAVED.forEach((name, value) -> {
            if (Objects.equals(System.getProperty(name), CHANGES.get(name))) { // or other code has set it since
                SystemProperties.swap(name, value);
            }
        });
        CHANGES.clear();
        SAVED.clear();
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
