package io.github.meridiankms;

import java.time.Duration;
import java.time.Instant;

/**
 * A {@link Call} with the {@code time} of its arrival on the machine's clock, the {@code latency} of its response, and
 * its request ID. These differ in every run, so they are not part of Call, which tests compare with expected values.
 */
public record TimedCall(Call call, Instant time, Duration latency, String requestId) {
    static TimedCall from(Json call) {
        long nanos = call.get("latencyMs").number().movePointRight(6).longValue();
        return new TimedCall(
                Call.from(call),
                call.get("time").instant(),
                Duration.ofNanos(nanos),
                call.get("requestId").text());
    }
}
