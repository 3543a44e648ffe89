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

/** An HTTP client for the routes below a URL. The access code may be empty. */
record ControlApi(String url, String accessCode) {
    // Longer than any route takes: a wait for convergence ends after 10 minutes.
    private static final Duration TIMEOUT = Duration.ofMinutes(11);
    private static final HttpClient HTTP = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .proxy(HttpClient.Builder.NO_PROXY)
            .connectTimeout(Duration.ofSeconds(10))
            .build();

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
        try {
            var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
            Json result = Json.parse(response.body().isBlank() ? "null" : response.body());
            if (response.statusCode() >= 300) {
                String error = result.get("error").text();
                String message = name + ": " + (error.isEmpty() ? response.body() : error);
                throw new MeridianException(message, response.statusCode());
            }
            if (route.endsWith("/converge")) { // its notes name what the wait did not cover
                List<String> notes = response.headers().allValues("Meridian-Note");
                notes.forEach(note -> System.err.println("meridian: " + note));
            }
            return result;
        } catch (IOException | InterruptedException | IllegalArgumentException e) {
            throw new MeridianException(name + ": no response from a Meridian server", e);
        }
    }
}
