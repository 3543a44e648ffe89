package io.github.meridiankms;

import java.util.List;

/** The state of a server's Regions and nodes at one moment. */
record Status(Json json) {
    static Status fetch(ControlApi api) {
        return new Status(api.send("GET", "/status"));
    }

    static String regionOf(String node) {
        return node.split("/", 2)[0];
    }

    Json node(String name) {
        return nodes(regionOf(name)).stream()
                .filter(node -> node.has("name", name))
                .findAny()
                .orElseThrow(() -> new MeridianException("there is no node " + name + ": see the option nodes", 0));
    }

    /** Returns the node that the server means by REGION/follower, which may be isolated. */
    Json follower(String region, String leader) {
        return nodes(region).stream()
                .filter(node -> node.has("state", "running") && !node.has("readReplica", true))
                .filter(node -> !node.has("name", leader))
                .findFirst()
                .orElseThrow(() -> new MeridianException(region + " has no running follower: see the option nodes", 0));
    }

    void requireProcesses(String method) {
        if (json.get("frontPid").equals(json.get("supervisorPid"))) {
            String message = "%s needs a process for each node, but this server has only one: use the option nodes = 3";
            throw new MeridianException(message.formatted(method), 0);
        }
    }

    void requirePeers(String region, String method) {
        if (nodes(region).size() == 1) {
            String message = "%s needs several nodes, but %s has only one: use the option nodes = 3";
            throw new MeridianException(message.formatted(method, region), 0);
        }
    }

    private Json region(String name) {
        return json.get("regions").items().stream()
                .filter(region -> region.has("region", name))
                .findAny()
                .orElseThrow(() -> new MeridianException("there is no Region " + name + ": see the option regions", 0));
    }

    private List<Json> nodes(String region) {
        return region(region).get("nodes").items();
    }
}
