package io.github.meridiankms;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;

/** The leader of a Region, which is empty unless a majority confirms it, and its followers. */
record Leadership(String leader, List<String> followers) {
    private static final Duration TIMEOUT = Duration.ofSeconds(30);
    private static final Duration POLL_INTERVAL = Duration.ofMillis(50);

    static Leadership await(ControlApi api, String region) {
        long start = System.nanoTime();
        while (System.nanoTime() - start < TIMEOUT.toNanos()) {
            Leadership leadership = fetch(api, region);
            if (!leadership.leader.isEmpty()) {
                return leadership;
            }
            try {
                Thread.sleep(POLL_INTERVAL.toMillis());
            } catch (InterruptedException e) {
                throw new MeridianException("stopped waiting for a leader of " + region, e);
            }
        }
        String message = "%s has no leader after %ds: a majority must be running and connected";
        throw new MeridianException(message.formatted(region, TIMEOUT.toSeconds()), 0);
    }

    private static Leadership fetch(ControlApi api, String region) {
        Json json = api.send("GET", "/regions/" + URLEncoder.encode(region, StandardCharsets.UTF_8) + "/leader");
        return new Leadership(
                json.get("leader").text(),
                json.get("followers").items().stream().map(Json::text).toList());
    }
}
