package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.net.URISyntaxException;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests the library in other JVMs, whose class path has neither JUnit nor an SDK. */
@Timeout(120)
class ProcessTest {
    /** Prints the endpoint and the account, and then waits for the end of its input. */
    static final class Child {
        private Child() {}

        public static void main(String[] regions) throws Exception {
            try (Meridian meridian = Meridian.options().regions(regions).start()) {
                System.out.println(meridian.setup(() -> meridian.endpoint() + " " + meridian.account()));
                meridian.setup(System.out::flush);
                meridian.callSetup(System.in::readAllBytes);
            }
        }
    }

    private static String location(Class<?> type) throws URISyntaxException {
        return Path.of(type.getProtectionDomain().getCodeSource().getLocation().toURI())
                .toString();
    }

    private static ProcessBuilder child(String... options) throws URISyntaxException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        String classPath = location(Meridian.class) + File.pathSeparator + location(Child.class);
        ProcessBuilder builder = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", classPath);
        builder.command().addAll(List.of(options));
        builder.command().add(Child.class.getName());
        return builder;
    }

    /** Runs the child to its end, and returns its output, or its errors if it fails. */
    private static String output(ProcessBuilder builder, Map<String, String> variables) throws Exception {
        builder.environment().putAll(variables);
        Process process = builder.start();
        process.getOutputStream().close();
        byte[] output = process.getInputStream().readAllBytes();
        return new String(
                        process.waitFor() == 0
                                ? output
                                : process.getErrorStream().readAllBytes())
                .strip();
    }

    private static boolean listens(URI endpoint) {
        try (Socket socket = new Socket(endpoint.getHost(), endpoint.getPort())) {
            return socket.isConnected();
        } catch (IOException e) {
            return false;
        }
    }

    @Test
    void serverEndsWithKilledJvm(@TempDir Path cache) throws Exception {
        Process jvm = child("-Dmeridian.cache=" + cache).start();
        URI endpoint = URI.create(jvm.inputReader().readLine().split(" ")[0]);
        ProcessHandle server = jvm.children().findFirst().orElseThrow();
        assertTrue(server.info()
                .command()
                .orElseThrow()
                .startsWith(cache.toRealPath().toString()));
        assertTrue(listens(endpoint));

        jvm.destroyForcibly();
        // An orphan that nobody reaps still counts as alive, but has no command.
        while (listens(endpoint) || server.info().command().isPresent()) {
            Thread.sleep(20);
        }
    }

    @Test
    void attachesUnlessRegionIsMissing() throws Exception {
        try (Meridian running = Meridian.start()) {
            var variables = Map.of("MERIDIAN_ENDPOINT", running.endpoint() + "/", "MERIDIAN_ACCOUNT_SEED", "a");
            String first = output(child(), variables);
            assertTrue(first.matches(running.endpoint() + " \\d{12}"), first);
            assertEquals(first, output(child(), variables));

            ProcessBuilder elsewhere = child();
            elsewhere.command().add("ca-west-1");
            String other = output(elsewhere, variables);
            assertTrue(other.startsWith("http://"), other);
            assertNotEquals(running.endpoint(), other.split(" ")[0]);
        }
    }

    @Test
    void marksSetupForExplore() throws Exception {
        List<String> marks = new CopyOnWriteArrayList<>();
        HttpServer explore = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        explore.createContext("/", exchange -> {
            marks.add(exchange.getRequestMethod() + " " + exchange.getRequestURI());
            exchange.sendResponseHeaders(204, -1);
        });
        explore.start();
        try (Meridian running = Meridian.start()) {
            String url = "http://127.0.0.1:" + explore.getAddress().getPort();
            var variables = Map.of("MERIDIAN_ENDPOINT", running.endpoint(), "MERIDIAN_EXPLORE_URL", url);
            String account = output(child(), variables).split(" ")[1];
            String begin = "POST /setup/begin?account=" + account;
            String end = "POST /setup/end?account=" + account;
            assertEquals(List.of(begin, end, begin, end, begin, end), marks);
        } finally {
            explore.stop(0);
        }
    }

    @Test
    void asksASearchForItsServer() throws Exception {
        List<String> requests = new CopyOnWriteArrayList<>();
        HttpServer search = HttpServer.create(new InetSocketAddress(InetAddress.getByName("127.0.0.1"), 0), 0);
        search.createContext("/", exchange -> {
            requests.add(Json.parse(new String(exchange.getRequestBody().readAllBytes()))
                    .get("test")
                    .text());
            exchange.sendResponseHeaders(200, 0);
            exchange.getResponseBody().write("{\"attach\":false}".getBytes());
            exchange.close();
        });
        search.start();
        try (Meridian running = Meridian.start()) {
            String url = "http://127.0.0.1:" + search.getAddress().getPort();
            var variables = Map.of("MERIDIAN_ENDPOINT", running.endpoint(), "MERIDIAN_ATTACH_URL", url);
            assertNotEquals(running.endpoint(), output(child(), variables).split(" ")[0]);
            assertTrue(requests.get(0).contains("ProcessTest"), requests.toString());
        } finally {
            search.stop(0);
        }
    }

    @Test
    void badSettingsNameTheCause() throws Exception {
        String errors = output(child(), Map.of("MERIDIAN_ENDPOINT", "127.0.0.1:1"));
        assertTrue(errors.contains("want a URL"), errors);
        errors = output(child("-Dos.arch=sparc"), Map.of());
        assertTrue(errors.matches("(?s).*no binary for \\w+-sparc.*"), errors);
        errors = output(child("-Dmeridian.cache=/dev/null"), Map.of());
        assertTrue(errors.contains("-Dmeridian.cache"), errors);
    }
}
