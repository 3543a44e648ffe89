package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ServerTest {
    @Test
    void deadSharedServerIsReported() {
        String flag = "--fixed-ids=killed";
        Meridian meridian = Meridian.options().flags(flag).start();
        AwsGuard.release(meridian); // the handle stays open, and other tests need the last one to close
        Process process = Server.shared(List.of(flag)).process();
        process.toHandle().destroy();
        process.onExit().join();

        String cause = "its process " + process.pid() + " has exited with status " + process.exitValue();
        assertTrue(assertThrows(MeridianException.class, meridian::calls)
                .getMessage()
                .contains(cause));
        assertTrue(assertThrows(MeridianException.class, Meridian.options().flags(flag)::start)
                .getMessage()
                .contains(cause));
    }

    @Test
    void startCanBeInterrupted(@TempDir Path dir) throws Exception {
        Path pipe = dir.resolve("keys.yaml"); // nobody writes to it, so the server never becomes ready
        assertEquals(0, new ProcessBuilder("mkfifo", pipe.toString()).start().waitFor());
        Options options = Meridian.options().seedFile(pipe).account("000000000000");
        List<ProcessHandle> before = ProcessHandle.current().children().toList();

        BlockedStart first = new BlockedStart(options);
        BlockedStart second = new BlockedStart(options); // waits for the first one's server
        second.interrupt();
        first.interrupt();
        assertTrue(ProcessHandle.current().children().allMatch(before::contains), "the server still runs");
    }

    private static final class BlockedStart {
        private final FutureTask<Boolean> keptInterrupt;
        private final Thread thread;

        BlockedStart(Options options) throws InterruptedException {
            keptInterrupt = new FutureTask<>(() -> {
                var error = assertThrows(MeridianException.class, options::start);
                assertInstanceOf(InterruptedException.class, error.getCause(), error.getMessage());
                return Thread.interrupted();
            });
            thread = new Thread(keptInterrupt);
            thread.start();
            while (thread.isAlive() && thread.getState() != Thread.State.WAITING) {
                Thread.sleep(10);
            }
        }

        void interrupt() throws InterruptedException, ExecutionException {
            thread.interrupt();
            assertTrue(keptInterrupt.get());
        }
    }
}
