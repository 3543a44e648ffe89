package io.github.meridiankms;

import static io.github.meridiankms.ControlApi.escape;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.Predicate;

/** Injects the faults of one test, and records how to end each without ending anyone else's. */
final class Faults {
    private final ControlApi api;
    private final List<ActiveRule> rules = new ArrayList<>();
    private final Deque<Runnable> undo = new ArrayDeque<>(); // each restores the state before one fault
    private final Map<String, Runnable> outages = new HashMap<>(); // the actions in undo that start a Region or node
    // These run first, because a node that starts is not ready until it reaches its leader.
    private final Deque<Runnable> undoNetwork = new ArrayDeque<>();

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
        if (a.equals(b)) {
            throw new MeridianException("a partition needs two different Regions, got " + a + " twice", 400);
        }
        if (isList(a) || isList(b)) { // it would inject several faults, and only one would be undone
            throw new MeridianException(
                    "a partition takes no list, got " + a + " and " + b + ": partition each link by itself", 400);
        }
        List<Json> before = api.send("GET", "/faults").get("faults").items();
        Json added = api.send("POST", "/faults", Map.of("kind", "partition", "a", a, "b", b, "oneWay", oneWay));
        String id = added.get("id").text();
        // An earlier partition remains, unless it had an expiry, which adding it again has removed.
        Predicate<Json> permanent = fault -> fault.get("until").text().isEmpty();
        if (before.stream().filter(permanent).noneMatch(fault -> fault.has("id", id))) {
            undoNetwork.push(() -> remove(id));
        }
    }

    private static boolean isList(String end) {
        return end.contains(",") || end.endsWith("/majority");
    }

    private void remove(String faultId) {
        try {
            api.send("DELETE", "/faults/" + escape(faultId));
        } catch (MeridianException e) {
            if (e.status != 404) { // already healed
                throw e;
            }
        }
    }

    /** Kills or pauses a node, or all nodes of a Region. */
    synchronized void takeDown(String action, String target) {
        Status before = Status.fetch(api);
        before.requireProcesses(action);
        for (String node : onNodes(action, target)) {
            if (before.node(node).has("state", "running")) { // an earlier fault is not this test's to end
                Runnable start = () -> bringBack("start", node); // also resumes
                outages.put(node, start);
                undo.push(start);
            }
        }
    }

    /** Starts or resumes a node, or all nodes of a Region. */
    synchronized void bringBack(String action, String target) {
        for (String node : onNodes(action, target)) {
            Runnable start = outages.remove(node);
            undo.remove(start);
        }
    }

    private List<String> onNodes(String action, String target) {
        Json affected = api.send("POST", "/nodes/" + action, Map.of("nodes", List.of(target)));
        return affected.get("nodes").items().stream().map(Json::text).toList();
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
        Deque<Runnable> next = undoNetwork.isEmpty() ? undo : undoNetwork;
        if (next.isEmpty()) {
            return;
        }
        try {
            next.pop().run();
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
