package io.github.meridiankms;

import java.io.IOException;
import java.io.InputStream;
import java.net.URISyntaxException;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** Turns a path, or "classpath:" and the name of a resource, into a file that the server can read. */
final class Locations {
    private static final String CLASS_PATH = "classpath:";
    // By URL. A resource must get the same path each time, because tests share a server only if their paths are equal.
    private static final Map<String, Path> FILES = new ConcurrentHashMap<>();

    private Locations() {}

    static Path resolve(String location) {
        if (!location.startsWith(CLASS_PATH)) {
            return Path.of(location);
        }
        String name = location.substring(CLASS_PATH.length()).replaceFirst("^/", "");
        URL resource = Thread.currentThread().getContextClassLoader().getResource(name);
        if (resource == null) {
            throw new IllegalArgumentException("the class path has no " + name + ": put it in src/test/resources");
        }
        return FILES.computeIfAbsent(resource.toString(), missing -> toFile(resource));
    }

    private static Path toFile(URL resource) {
        try {
            return resource.getProtocol().equals("file") ? Path.of(resource.toURI()) : extract(resource);
        } catch (IOException | URISyntaxException e) {
            throw new MeridianException("cannot read " + resource, e);
        }
    }

    private static Path extract(URL resource) throws IOException {
        Path file = Files.createTempFile(
                "meridian-", "-" + Path.of(resource.getPath()).getFileName());
        file.toFile().deleteOnExit();
        try (InputStream contents = resource.openStream()) {
            return Files.write(file, contents.readAllBytes());
        }
    }
}
