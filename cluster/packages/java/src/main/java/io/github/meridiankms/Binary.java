package io.github.meridiankms;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Locale;

/** Unpacks the meridian binary from the jar, once per build, into a cache directory. */
final class Binary {
    private Binary() {}

    static synchronized String path() {
        Path defaultCache = Path.of(System.getProperty("user.home"), ".cache", "meridian-kms");
        Path cache = Path.of(System.getProperty("meridian.cache", defaultCache.toString()));
        try (InputStream checksum = open("checksum")) {
            String name = new String(checksum.readAllBytes(), StandardCharsets.UTF_8).strip();
            Path binary = cache.resolve(name).resolve("meridian").toAbsolutePath();
            if (!Files.isExecutable(binary)) {
                unpack(binary);
            }
            return binary.toString();
        } catch (IOException e) {
            String message = "cannot unpack the binary; set -Dmeridian.cache to a writable directory";
            throw new MeridianException(message, e);
        }
    }

    /** Renames a complete file into place, because other JVMs may use the cache at the same time. */
    private static void unpack(Path binary) throws IOException {
        Path temp = Files.createTempFile(Files.createDirectories(binary.getParent()), null, null);
        try (InputStream contents = open("meridian")) {
            Files.copy(contents, temp, StandardCopyOption.REPLACE_EXISTING);
            Files.setPosixFilePermissions(temp, PosixFilePermissions.fromString("rwxr-xr-x"));
            Files.move(temp, binary, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(temp);
        }
    }

    private static InputStream open(String name) {
        String os = System.getProperty("os.name").toLowerCase(Locale.ROOT).replace("mac os x", "darwin");
        String arch = System.getProperty("os.arch").replace("x86_64", "amd64").replace("aarch64", "arm64");
        String system = os + "-" + arch;
        InputStream stream = Binary.class.getResourceAsStream("/meridian-bin/" + system + "/" + name);
        if (stream == null) {
            String advice = "install it from a clone on this machine, or set MERIDIAN_ENDPOINT to a running server";
            throw new MeridianException("the meridian-kms jar has no binary for " + system + ": " + advice, 0);
        }
        return stream;
    }
}
