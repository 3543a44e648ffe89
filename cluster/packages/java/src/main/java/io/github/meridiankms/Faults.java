package io.github.meridiankms;

import static io.github.meridiankms.ControlApi.escape;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Injects the faults of one test, and records how to end each without ending anyone else's. */
final class Faults {
    private final ControlApi api;
    private final List<ActiveRule> rules = new ArrayList<>();
    private final Deque<Runnable> undo = new ArrayDeque<>(); // each restores the state before one fault
    private final Map<String, Runnable> outages = new HashMap<>(); // the actions in undo that start a Region

    Faults(ControlApi api) {
        this.api = api;
    }

    synchronized ActiveRule addRule(Rule rule, String account) {
        Json added = api.send("POST", "/rules", rule.body(account));
        ActiveRule active = new ActiveRule(api, rule, added);
        rules.add(active);
        undo.push(active::remove);
        return active;
    }

    synchronized void stopRegion(String region, OutageMode mode) {
        String route = "/regions/" + escape(region);
        List<Json> regions = api.send("GET", "/regions").get("regions").items();
        boolean wasStopped = regions.stream().anyMatch(r -> r.has("name", region) && r.has("stopped", true));
        api.send("POST", route + "/stop", Map.of("mode", mode.name().toLowerCase(Locale.ROOT)));
        if (!wasStopped) {
            Runnable start = () -> startRegion(region);
            outages.put(region, start);
            undo.push(start);
        }
    }

    synchronized void startRegion(String region) {
        api.send("POST", "/regions/" + escape(region) + "/start");
        Runnable start = outages.remove(region);
        undo.remove(start); // the Region's next outage may be another test's
    }

    synchronized void partition(String a, String b, boolean oneWay) {
        List<Json> link = List.of(new Json(a), new Json(b));
        List<Json> before = api.send("GET", "/partitions").get("partitions").items().stream()
                .filter(partition -> partition.get("regions").items().containsAll(link))
                .toList();
        api.send("POST", "/partitions", Map.of("regions", link, "oneWay", oneWay));
        String route = "/partitions?regions=" + escape(a + "," + b);
        undo.push(() -> {
            api.send("DELETE", route);
            before.forEach(partition -> api.send("POST", "/partitions", partition));
        });
    }

    /** Changes the setting at a route. */
    synchronized void set(String route, Map<String, ?> value) {
        Json before = api.send("GET", route);
        api.send("PUT", route, value);
        undo.push(() -> {
            api.send("DELETE", route); // restores the value at start-up
            Json atStart = api.send("GET", route);
            if (!atStart.equals(before)) {
                api.send("PUT", route, before);
            }
        });
    }

    /** Ends all faults, newest first. A failure does not prevent the remaining actions. */
    synchronized void undo() {
        if (undo.isEmpty()) {
            return;
        }
        try {
            undo.pop().run();
        } finally {
            undo();
        }
    }

    /** Throws AssertionError if a required rule has no hits. */
    synchronized void check() {
        var unmatched = rules.stream().filter(ActiveRule::unmatched).toList();
        if (!unmatched.isEmpty()) {
            String message = "no request matched %s: check the operation, Region and account, or make it optional()";
            List<Json> states = unmatched.stream().map(ActiveRule::state).toList();
            throw new AssertionError(message.formatted(unmatched) + "\nOn the server: " + states);
        }
    }
}
