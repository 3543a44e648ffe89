package io.github.meridiankms;

import com.amazonaws.Request;
import com.amazonaws.auth.AWSCredentials;
import com.amazonaws.handlers.HandlerBeforeAttemptContext;
import com.amazonaws.handlers.HandlerContextKey;
import com.amazonaws.handlers.RequestHandler2;
import java.net.URI;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import software.amazon.awssdk.core.interceptor.Context;
import software.amazon.awssdk.core.interceptor.ExecutionAttributes;
import software.amazon.awssdk.core.interceptor.ExecutionInterceptor;
import software.amazon.awssdk.http.SdkHttpRequest;

/**
 * Refuses the signed requests to AWS of both SDKs for Java while a test uses Meridian, whenever their client was built.
 * Each SDK adds its nested class to every client, because a resource of the jar names it. Either SDK may be missing
 * from the class path, so only that class names its types.
 */
final class AwsGuard {
    private static final String KEEP = "MERIDIAN_KEEP_CREDENTIALS";
    private static final Pattern AWS_HOST =
            Pattern.compile("\\.(amazonaws\\.(com|com\\.cn|eu)|amazonwebservices\\.(com\\.cn|eu)|aws)\\.?$");
    // EC2 instances and load balancers run the user's own servers, such as a Meridian or another emulator.
    private static final Pattern USERS_HOST =
            Pattern.compile("\\.(compute|compute-1|elb|elb\\.[a-z]+(-[a-z]+)+-\\d+)\\.amazonaws\\.");

    // The host of each holder's server, or "" if it has none. The guard is off while there is no holder.
    private static final Map<Object, String> HOLDERS = new ConcurrentHashMap<>();

    private AwsGuard() {}

    /** Turns the guard on until {@link #release}. The endpoint is that of the holder's server, or empty. */
    static synchronized void hold(Object holder, String endpoint) {
        if (!Set.of("1", "true").contains(System.getenv().getOrDefault(KEEP, ""))) {
            HOLDERS.put(holder, hostOf(URI.create(endpoint)));
            SystemProperties.hideKeyFromKotlin();
        }
    }

    static synchronized void release(Object holder) {
        HOLDERS.remove(holder);
        if (HOLDERS.isEmpty()) {
            SystemProperties.revealKey();
        }
    }

    private static String hostOf(URI uri) {
        String authority = Objects.toString(uri.getAuthority(), ""); // getHost rejects a bucket with an underscore
        return authority.replaceFirst(":\\d+$", "").toLowerCase(Locale.ROOT);
    }

    private static void refuseIfAws(String host) {
        boolean isAws =
                AWS_HOST.matcher(host).find() && !USERS_HOST.matcher(host).find();
        if (isAws && !HOLDERS.isEmpty() && !HOLDERS.containsValue(host)) {
            throw new IllegalStateException("Meridian refused a signed request to " + host + ", because a test must"
                    + " not reach your AWS account: create the client with configure(), or after"
                    + " setSystemProperties(). To allow AWS, set " + KEEP + "=1");
        }
    }

    private static boolean isPresigned(Map<String, ?> query) {
        return query.containsKey("X-Amz-Signature") || query.containsKey("Signature");
    }

    private static boolean isRead(Enum<?> method) {
        return Set.of("GET", "HEAD").contains(method.name());
    }

    /** The hook of the SDK for Java 2, which calls it after signing. */
    public static final class Sdk2 implements ExecutionInterceptor {
        @Override
        public void beforeTransmission(Context.BeforeTransmission context, ExecutionAttributes attributes) {
            SdkHttpRequest request = context.httpRequest();
            boolean isSigned =
                    request.firstMatchingHeader("Authorization").orElse("").startsWith("AWS");
            boolean isPresignedWrite = isPresigned(request.rawQueryParameters()) && !isRead(request.method());
            // The CRT-based S3 client signs later, in native code.
            boolean isCrt = request.firstMatchingHeader("User-Agent").orElse("").contains("s3crt");
            if (isSigned || isPresignedWrite || isCrt) {
                refuseIfAws(request.host().toLowerCase(Locale.ROOT));
            }
        }
    }

    /** The hook of the SDK for Java 1, which calls it before signing. */
    public static final class Sdk1 extends RequestHandler2 {
        @Override
        public void beforeAttempt(HandlerBeforeAttemptContext context) {
            Request<?> request = context.getRequest();
            AWSCredentials credentials = request.getHandlerContext(HandlerContextKey.AWS_CREDENTIALS);
            boolean hasKey = credentials != null && credentials.getAWSAccessKeyId() != null;
            boolean isRefused = isPresigned(request.getParameters()) ? !isRead(request.getHttpMethod()) : hasKey;
            if (isRefused) {
                refuseIfAws(hostOf(request.getEndpoint()));
            }
        }
    }
}
