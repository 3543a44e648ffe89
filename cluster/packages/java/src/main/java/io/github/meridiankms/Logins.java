package io.github.meridiankms;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The system properties that disable the JVM's logins: sources of credentials that may reach an AWS account. Nothing
 * else changes, so a request either keeps its caller and endpoint, or fails.
 */
final class Logins {
    // Both AWS and Meridian reject this key. A development key would run a test of an identity file's user, whose key
    // can look like one of AWS, as the root user.
    private static final String REJECTED_KEY = "hidden-by-meridian";

    // A test compares these with cluster/internal/awsenv.
    private static final Pattern KEY_OF_AWS = Pattern.compile("A[KS]IA[A-Z0-9]{16}");
    private static final Pattern LOGIN_LINE = Pattern.compile("(?im)^\\s*(aws_access_key_id\\W+A[KS]IA[A-Z0-9]{16}"
            + "|sso_|login_session|credential_process|credential_source\\W+Ec[2s]|web_identity_)");
    private static final Pattern CREDENTIAL_LINE = Pattern.compile(
            "(?im)^[ \\t]*(aws_|sso_|login_session|credential_|web_identity_|role_arn|source_profile).*");
    private static final Pattern SECTION_START = Pattern.compile("(?m)^(?=[ \\t]*\\[)");

    private final List<Change> changes = new ArrayList<>();
    private final List<File> copies = new ArrayList<>();

    /** Replaces the user's value of a property, which is null if the property is not set. */
    record Change(String name, String user, String test) {}

    Logins() {
        boolean hasSdk1 =
                !SystemProperties.classFile("com/amazonaws/auth/AWSCredentials").isEmpty();
        if (hasSdk1 && hasKeyOfAwsInEnvironment()) { // that SDK prefers the environment to system properties
            throw new IllegalStateException("the class path has the SDK for Java 1, whose clients would call AWS with"
                    + " the access key in the environment: run the tests without AWS_ACCESS_KEY_ID and AWS_ACCESS_KEY,"
                    + " or allow it with " + Credentials.KEEP + "=1");
        }

        String key = System.getProperty("aws.accessKeyId", "");
        if (KEY_OF_AWS.matcher(key).find()) {
            changes.add(new Change("aws.accessKeyId", key, REJECTED_KEY));
        }
        if (hasFixedLogin(hasSdk1)) {
            changes.add(new Change("aws.accessKeyId", null, REJECTED_KEY));
            changes.add(new Change("aws.secretAccessKey", null, Meridian.SECRET_ACCESS_KEY));
            changes.add(new Change("aws.secretKey", null, Meridian.SECRET_ACCESS_KEY)); // the SDK for Java 1
            if (hasSdk1) {
                searchSdk1ChainEveryTime();
            }
        }

        for (String name : List.of("aws.disableEc2Metadata", "com.amazonaws.sdk.disableEc2Metadata")) {
            valuesOf(name).forEach(user -> changes.add(new Change(name, user, "true")));
        }
        disableProfiles("aws.configFile", variable("AWS_CONFIG_FILE", "~/.aws/config"));
        disableProfiles("aws.sharedCredentialsFile", variable("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials"));
    }

    List<Change> changes() {
        return changes;
    }

    void deleteCopies() {
        copies.forEach(File::delete);
    }

    private static boolean hasKeyOfAwsInEnvironment() {
        return Stream.of("AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY")
                .anyMatch(name -> KEY_OF_AWS.matcher(variable(name, "")).find());
    }

    /**
     * Returns whether clients may find a login that no property disables, so that a rejected key must come before it. A
     * JVM cannot change its environment, or the files that the SDK for Java 1 reads.
     */
    private static boolean hasFixedLogin(boolean hasSdk1) {
        if (hasKeyOfAwsInEnvironment()) {
            return true;
        }
        if (isSet("AWS_ACCESS_KEY_ID") && isSet("AWS_SECRET_ACCESS_KEY")) {
            return false; // they come before the other sources
        }

        boolean hasToken =
                isSet("AWS_WEB_IDENTITY_TOKEN_FILE") || System.getProperty("aws.webIdentityTokenFile") != null;
        boolean inContainer =
                isSet("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") || isSet("AWS_CONTAINER_CREDENTIALS_FULL_URI");
        String dir = System.getProperty("user.home") + "/.aws/";
        Stream<String> sdk1Files =
                Stream.of(variable("AWS_CREDENTIAL_PROFILES_FILE", dir + "credentials"), dir + "config");
        boolean inSdk1Files = hasSdk1 && sdk1Files.map(Logins::read).anyMatch(LOGIN_LINE.asPredicate());
        return hasToken || inContainer || inSdk1Files;
    }

    /**
     * Keeps the shared default chain of the SDK for Java 1 from reusing the source that it found last. That stays so:
     * otherwise the chain would insist on the system properties after they are cleared.
     */
    private static void searchSdk1ChainEveryTime() {
        ClassLoader loader = Thread.currentThread().getContextClassLoader();
        try {
            Class<?> type = Class.forName("com.amazonaws.auth.DefaultAWSCredentialsProviderChain", true, loader);
            Object chain = type.getMethod("getInstance").invoke(null);
            type.getMethod("setReuseLastProvider", boolean.class).invoke(chain, false);
        } catch (ReflectiveOperationException e) {
            throw new MeridianException("cannot hide the credentials of the SDK for Java 1", e);
        }
    }

    /** Points a property at a temporary copy of its file of profiles, if that has a login. */
    private void disableProfiles(String name, String defaultFile) {
        for (String user : valuesOf(name)) {
            String text = read(user == null ? defaultFile : user);
            if (!LOGIN_LINE.matcher(text).find()) {
                continue;
            }
            String disabled =
                    SECTION_START.splitAsStream(text).map(Logins::disableLogin).collect(Collectors.joining());
            try {
                File copy = Files.createTempFile("meridian-profiles-", "").toFile();
                copy.deleteOnExit();
                copies.add(copy);
                Files.writeString(copy.toPath(), disabled, ISO_8859_1);
                changes.add(new Change(name, user, copy.getPath()));
            } catch (IOException e) {
                throw new MeridianException("cannot write a copy of the AWS profiles", e);
            }
        }
    }

    private static String disableLogin(String section) {
        if (!LOGIN_LINE.matcher(section).find()) {
            return section;
        }
        String settings = CREDENTIAL_LINE.matcher(section).replaceAll("");
        return settings + "\naws_access_key_id = " + REJECTED_KEY + "\naws_secret_access_key = test\n";
    }

    /** Returns a property's value, and null, because a test that has set the property may clear it. */
    private static Iterable<String> valuesOf(String name) {
        return new HashSet<>(Arrays.asList(System.getProperty(name), null));
    }

    private static String read(String file) {
        String home = variable("HOME", System.getProperty("user.home")); // as in the SDK for Java 2
        Path path = file.startsWith("~/") ? Path.of(home, file.substring(2)) : Path.of(file);
        try {
            return Files.readString(path, ISO_8859_1); // keeps the bytes of any encoding
        } catch (IOException e) {
            return ""; // many users have no such file
        }
    }

    private static boolean isSet(String name) {
        return !System.getenv().getOrDefault(name, "").isBlank();
    }

    private static String variable(String name, String fallback) {
        return isSet(name) ? System.getenv(name).trim() : fallback;
    }
}
