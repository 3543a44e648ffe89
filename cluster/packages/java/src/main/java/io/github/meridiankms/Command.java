package io.github.meridiankms;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** Runs the meridian commands that end by themselves. */
final class Command {
    private Command() {}

    /** Returns the command's standard output and standard error. If it fails, they are the exception's message. */
    static String run(List<String> arguments) {
        List<String> command = new ArrayList<>(List.of(Binary.path()));
        command.addAll(arguments);
        try {
            Path log = Files.createTempFile("meridian-", ".log"); // a thread that reads from a pipe ignores interrupts
            try {
                ProcessBuilder builder = new ProcessBuilder(command).redirectErrorStream(true);
                int status = await(builder.redirectOutput(log.toFile()).start());
                String output = new String(Files.readAllBytes(log), UTF_8);
                if (status != 0) {
                    String message = "meridian %s exited with status %d:\n%s";
                    throw new MeridianException(message.formatted(arguments.get(0), status, output), 0);
                }
                return output;
            } finally {
                Files.delete(log);
            }
        } catch (IOException e) {
            throw new MeridianException("cannot run the meridian binary", e);
        }
    }

    private static int await(Process process) {
        try {
            return process.waitFor();
        } catch (InterruptedException e) {
            process.destroy();
            throw new MeridianException("stopped waiting for a meridian command", e);
        }
    }
}
