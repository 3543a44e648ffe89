package io.github.meridiankms;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** A recording of requests, which is checked when it is closed. Its directory is kept unless the check passes. */
record ConsistencyCheck(String dataDir, Path directory, Faults faults) implements AutoCloseable {
    static ConsistencyCheck start(String dataDir, Faults faults) {
        if (dataDir.isEmpty() || !Files.isDirectory(Path.of(dataDir))) {
            throw new MeridianException("checkConsistency needs the server's data directory: use the option nodes", 0);
        }
        ConsistencyCheck check;
        try {
            check = new ConsistencyCheck(dataDir, Files.createTempDirectory("meridian-check-"), faults);
        } catch (IOException e) {
            throw new MeridianException("cannot create a directory for the recording", e);
        }
        try {
            check.runRecord("start");
        } catch (MeridianException e) {
            check.delete();
            throw e;
        }
        return check;
    }

    @Override
    public void close() {
        boolean interrupted = Thread.interrupted(); // the recording must end even after a test's timeout
        List<String> failures = new ArrayList<>();
        try {
            faults.undo();
        } catch (MeridianException e) {
            failures.add("cannot end the test's faults: " + e.getMessage());
        }
        try {
            runRecord("finish");
            delete();
        } catch (MeridianException e) {
            failures.add(e.getMessage());
        }

        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        if (!failures.isEmpty()) {
            throw new AssertionError("the consistency check failed: " + String.join("\n", failures));
        }
    }

    private void runRecord(String verb) {
        Command.run(List.of("record", verb, directory.resolve("run.jsonl").toString(), "--data", dataDir));
    }

    private void delete() {
        try (Stream<Path> files = Files.list(directory)) {
            for (Path file : files.toList()) {
                Files.delete(file);
            }
            Files.delete(directory);
        } catch (IOException e) {
            throw new MeridianException("cannot delete the recording", e);
        }
    }
}
