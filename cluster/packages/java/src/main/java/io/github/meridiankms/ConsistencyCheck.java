package io.github.meridiankms;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** A recording of requests, which is checked when it is closed. It is kept if its block or the check fails. */
final class ConsistencyCheck implements AutoCloseable {
    // A failed assumption throws this. It is only a name here, because JUnit is optional.
    private static final String SKIP_EXCEPTION = "org.opentest4j.TestAbortedException";
    private static final String EXIT_STATUS = "^meridian record exited with status \\d+:\n(?=\\S)";

    private final String dataDir;
    private final Path directory;
    private final Faults faults;
    private boolean blockFailed = true; // until it has returned or skipped the test
    private List<Verdict> verdicts = List.of();

    private ConsistencyCheck(String dataDir, Path directory, Faults faults) {
        this.dataDir = dataDir;
        this.directory = directory;
        this.faults = faults;
    }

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

    <E extends Exception> void run(TestBlock<E> block) throws E {
        try {
            block.run();
            blockFailed = false;
        } catch (RuntimeException e) {
            blockFailed = !e.getClass().getName().equals(SKIP_EXCEPTION);
            throw e;
        }
    }

    List<Verdict> verdicts() {
        return verdicts;
    }

    @Override
    public void close() {
        boolean interrupted = Thread.interrupted(); // the recording must end even after a test's timeout
        List<String> failures = new ArrayList<>();
        try {
            faults.undo();
        } catch (MeridianException e) {
            failures.add("cannot end the test's faults: " + e.withoutAdvice);
        }
        boolean keep = blockFailed || !failures.isEmpty();
        String summary = "";
        try {
            summary = finish(keep);
            System.err.print(summary);
            if (!keep) {
                delete();
            }
        } catch (MeridianException e) {
            failures.add(e.getMessage().replaceFirst(EXIT_STATUS, "")); // the output begins with the reason
        }

        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        if (!failures.isEmpty()) {
            failures.add(summary);
            throw new AssertionError("the consistency check failed: " + String.join("\n", failures));
        }
        if (blockFailed) { // the block's exception suppresses this one
            throw new AssertionError("the consistency check passed, and its files were kept:\n" + summary);
        }
    }

    /** Checks the recording. Returns how much of it was judged, and the paths of the files that it keeps. */
    private String finish(boolean keep) {
        Path file = directory.resolve("run.jsonl.verdicts");
        try {
            String output = runRecord("finish", "--verdicts=" + file, "--keep=" + keep);
            return output.substring(output.indexOf("\njudged ") + 1);
        } finally {
            verdicts = takeVerdicts(file);
        }
    }

    private static List<Verdict> takeVerdicts(Path file) {
        try {
            Json json = Json.parse(Files.readString(file));
            Files.delete(file);
            return json.items().stream().map(Verdict::from).toList();
        } catch (IOException | IllegalArgumentException e) {
            return List.of(); // the command's output says why it wrote none
        }
    }

    private String runRecord(String verb, String... flags) {
        String recording = directory.resolve("run.jsonl").toString();
        List<String> command = new ArrayList<>(List.of("record", verb, recording, "--data", dataDir));
        command.addAll(List.of(flags));
        return Command.run(command);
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
