package io.github.meridiankms;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A Meridian server. It has a process if this JVM started it with {@code serve}, a clusterDir if with {@code up}, and
 * neither if it is the one at MERIDIAN_ENDPOINT.
 */
record Server(String endpoint, String accessCode, Process process, String clusterDir) {
    private static final OnceMap<List<String>, Server> SHARED = new OnceMap<>();
    // How long a server whose start is abandoned gets to remove its temporary files.
    private static final Duration KILL_DELAY = Duration.ofSeconds(3);

    /** Returns the server at MERIDIAN_ENDPOINT, or null if that is not set. */
    static Server attach() {
        String endpoint = System.getenv().getOrDefault("MERIDIAN_ENDPOINT", "").replaceAll("/+$", "");
        if (endpoint.isEmpty()) {
            return null;
        }
        if (!endpoint.matches("https?://\\S+")) {
            String message = "MERIDIAN_ENDPOINT is \"%s\": want a URL such as http://127.0.0.1:4566";
            throw new MeridianException(message.formatted(endpoint), 0);
        }
        return new Server(endpoint, System.getenv().getOrDefault("MERIDIAN_ACCESS_CODE", ""), null, null);
    }

    /**
     * Returns the JVM's one server with these flags, which starts at first use. One that has died is not replaced,
     * because existing clients have its endpoint, and its keys are gone.
     */
    static Server shared(List<String> flags) {
        return SHARED.get(flags, () -> start(flags));
    }

    /** Runs a server on a free port, until {@link #stop} or the end of the JVM. */
    static Server start(List<String> flags) {
        List<String> command = new ArrayList<>(List.of(Binary.path(), "serve", "--listen=127.0.0.1:0"));
        command.add("--exit-with=" + ProcessHandle.current().pid());
        command.addAll(flags);
        // As one argument, this could become the value of the last flag, and awaitReady would never return.
        command.addAll(List.of("-o", "json"));
        try {
            return connect(new ProcessBuilder(command).redirectErrorStream(true).start(), flags);
        } catch (IOException e) {
            throw new MeridianException("cannot run the meridian binary", e);
        }
    }

    /** Like {@link #start}, for a cluster with this many nodes per Region, each in its own process. */
    static Server startCluster(int nodes, List<String> flags) {
        List<String> command = new ArrayList<>(List.of("up", "--detach", "--port=0", "--output=json"));
        command.add("--exit-with=" + ProcessHandle.current().pid());
        command.add("--nodes=" + nodes);
        command.addAll(flags);
        try {
            Json ready = awaitReady(Command.run(command).lines().iterator());
            String accessCode = flags.isEmpty() ? "" : readAccessCode(ready);
            String dir = ready.get("folder").text();
            return new Server(ready.get("endpoint").text(), accessCode, null, dir);
        } catch (IOException e) {
            throw new MeridianException("meridian up did not start with the flags " + flags, e);
        }
    }

    /** Waits until a new process is ready, or else ends it. */
    private static Server connect(Process process, List<String> flags) {
        FutureTask<Server> startup = new FutureTask<>(() -> {
            Json ready = awaitReady(process.inputReader(UTF_8).lines().iterator());
            // Only flags, such as an identity file, can close the control API.
            String accessCode = flags.isEmpty() ? "" : readAccessCode(ready);
            return new Server(ready.get("endpoint").text(), accessCode, process, null);
        });
        startDaemon("meridian-start", startup); // a thread that reads from a pipe ignores interrupts
        try {
            return startup.get();
        } catch (InterruptedException e) {
            abandon(process);
            throw new MeridianException("stopped waiting for the server to start", e);
        } catch (ExecutionException e) {
            abandon(process);
            String message = "meridian serve did not start with the flags " + flags + ":\n";
            throw new MeridianException(message + e.getCause().getMessage(), 0);
        }
    }

    private static void abandon(Process process) {
        process.toHandle().destroy();
        process.onExit()
                .completeOnTimeout(process, KILL_DELAY.toMillis(), TimeUnit.MILLISECONDS)
                .join();
        process.toHandle().destroyForcibly();
        process.onExit().join();
    }

    private static void startDaemon(String name, Runnable task) {
        Thread thread = new Thread(task, name);
        thread.setDaemon(true);
        thread.start();
    }

    private static String readAccessCode(Json ready) throws IOException {
        String folder = ready.get("folder").text();
        Process console = new ProcessBuilder(Binary.path(), "--data", folder, "console", "--output=json").start();
        String address = new String(console.getInputStream().readAllBytes(), UTF_8);
        Matcher code = Pattern.compile("#code=(\\w+)").matcher(address);
        return code.find() ? code.group(1) : "";
    }

    /** Returns the JSON object that a ready server prints. Its log goes to System.err, for test runners to capture. */
    private static Json awaitReady(Iterator<String> output) throws IOException {
        List<String> lines = new ArrayList<>();
        while (!lines.contains("}")) {
            if (!output.hasNext()) {
                throw new IOException(String.join("\n", lines));
            }
            lines.add(output.next());
        }
        int start = lines.indexOf("{");
        lines.subList(0, start).forEach(System.err::println);
        startDaemon("meridian-log", () -> output.forEachRemaining(System.err::println));
        return Json.parse(String.join("\n", lines.subList(start, lines.size())));
    }

    ControlApi api() {
        return new ControlApi(endpoint + "/_meridian/v1", accessCode, process);
    }

    /** Returns the names of the Regions that have started. */
    List<String> regions() {
        List<Json> names = api().send("GET", "/summary").get("regions").items();
        return names.stream().map(Json::text).toList();
    }

    /** Returns the path of the data directory, on the server's machine. */
    String fetchDataDir() {
        return fetchOverview().get("folder").text();
    }

    private Json fetchOverview() {
        return new ControlApi(endpoint + "/_meridian", accessCode, process).send("GET", "/");
    }

    void stop() {
        if (clusterDir != null) {
            Command.run(List.of("down", "--data", clusterDir));
            return;
        }
        process.toHandle().destroy(); // Process.destroy would close the pipe that the server logs to
        process.onExit().join();
    }
}
