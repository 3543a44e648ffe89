package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.function.Executable;

/** A proxy on loopback that stands in for AWS, and forwards nothing. */
final class AwsStandIn implements AutoCloseable {
    static final String HOST = "kms.us-east-1.amazonaws.com";
    static final String USERS_KEY = "AKIAUSERSOWNKEY00001";

    private final AtomicInteger requests = new AtomicInteger();
    private final HttpServer server;

    AwsStandIn() throws IOException {
        server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        server.createContext("/", exchange -> {
            requests.incrementAndGet();
            exchange.sendResponseHeaders(200, 2);
            exchange.getResponseBody().write(new byte[] {'{', '}'});
            exchange.close();
        });
        server.start();
    }

    static void assertRefused(Executable request) {
        String message = assertThrows(IllegalStateException.class, request).getMessage();
        assertTrue(message.matches("Meridian refused .* " + HOST + ", .*configure.*"), message);
    }

    int port() {
        return server.getAddress().getPort();
    }

    int requests() {
        return requests.get();
    }

    @Override
    public void close() {
        server.stop(0);
    }
}
