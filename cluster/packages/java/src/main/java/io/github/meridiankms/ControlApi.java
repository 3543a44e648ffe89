package io.github.meridiankms;

import java.io.IOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;

/**
 * An HTTP client for the routes below a URL. The access code may be empty. The process is the server's, or null if
 * this JVM did not start it.
 */
record ControlApi(String url, String accessCode, Process process) {
    // Longer than any route takes: a wait for convergence ends after 10 minutes.
    private static final Duration TIMEOUT = Duration.ofMinutes(11);
    // A process's connections close a moment before the JVM learns of its exit.
    private static final Duration EXIT_DELAY = Duration.ofSeconds(2);
    private static final String NO_RESPONSE = ": no response from a Meridian server";
    private static final HttpClient HTTP = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .proxy(HttpClient.Builder.NO_PROXY)
            .connectTimeout(Duration.ofSeconds(10))
            .build();

    ControlApi(String url, String accessCode) {
        this(url, accessCode, null);
    }

    static String escape(String text) {
        return URLEncoder.encode(text, StandardCharsets.UTF_8);
    }

    Json send(String method, String route) {
        return send(method, route, null);
    }

    Json send(String method, String route, Object body) {
        String json = body == null ? "" : new Json(body).toString();
        HttpRequest.Builder request = HttpRequest.newBuilder(URI.create(url + route))
                .method(method, HttpRequest.BodyPublishers.ofString(json))
                .header("Content-Type", "application/json")
                .timeout(TIMEOUT);
        if (!accessCode.isEmpty()) {
            request.header("Authorization", "Bearer " + accessCode);
        }
        String name = method + " " + url + route;
        checkRunning(name, Duration.ZERO); // another program may have the port by now
        try {
            var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
            Json result = Json.parse(response.body().isBlank() ? "null" : response.body());
            if (response.statusCode() >= 300) {
                String error = result.get("error").text();
                String message = name + ": " + (error.isEmpty() ? response.body() : error);
                String withoutAdvice = message;
                for (Json part : result.get("advice").items()) {
                    withoutAdvice = withoutAdvice.replace(part.text(), "");
                }
                throw new MeridianException(message, response.statusCode(), withoutAdvice);
            }
            if (route.endsWith("/converge")) { // its notes name what the wait did not cover
                List<String> notes = response.headers().allValues("Meridian-Note");
                notes.forEach(note -> System.err.println("meridian: " + note));
            }
            return result;
        } catch (IOException | IllegalArgumentException e) {
            checkRunning(name, EXIT_DELAY);
            throw new MeridianException(name + NO_RESPONSE, e);
        } catch (InterruptedException e) {
            throw new MeridianException(name + NO_RESPONSE, e);
        }
    }

    /** Throws if the server's process has exited, or exits within the wait. */
    private void checkRunning(String request, Duration wait) {
        if (process == null) {
            return;
        }
        try {
            process.waitFor(wait.toMillis(), TimeUnit.MILLISECONDS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        if (!process.isAlive()) {
            String cause = ": its process %d has exited with status %d. See its log, earlier on standard error";
            throw new MeridianException(request + NO_RESPONSE + cause.formatted(process.pid(), process.exitValue()), 0);
        }
    }
}
