package io.github.meridiankms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.opentest4j.TestAbortedException;
import software.amazon.awssdk.services.kms.KmsClient;

@MeridianTest
class NodesTest {
    private static final String US = "us-east-1";

    private static List<String> faults(Meridian meridian) {
        Json list = new ControlApi(meridian.endpoint() + "/_meridian/v1", "").send("GET", "/faults");
        return list.get("faults").items().stream().map(f -> f.get("id").text()).toList();
    }

    private static void assertMentions(String want, Throwable error) {
        assertTrue(error.getMessage().contains(want), "got " + error + ", want " + want);
    }

    @Test
    @MeridianTest(privateServer = true)
    void partitionTakesNoList(Meridian meridian) {
        for (String end : List.of(US + ",us-west-2", US + "/majority")) {
            Executable partition = () -> meridian.partition("eu-west-1", end);
            assertMentions("takes no list", assertThrows(MeridianException.class, partition));
        }
    }

    @Test
    @MeridianTest(privateServer = true)
    void timedPartitionDoesNotBecomePermanent(Meridian meridian) {
        ControlApi api = new ControlApi(meridian.endpoint() + "/_meridian/v1", "");
        Json before = api.send("GET", "/faults");
        api.send("POST", "/faults", Map.of("kind", "partition", "a", US, "b", "eu-west-1", "for", "1h"));

        meridian.partition("eu-west-1", US);
        meridian.heal();
        assertEquals(before, api.send("GET", "/faults"));
    }

    @Test
    @MeridianTest(nodes = 3, regions = US)
    void healEndsNodeFaultsAfterTheLeaderHasMoved(Meridian meridian) {
        String old = meridian.leader(US);
        Kms.createKey(meridian.configureNode(KmsClient.builder(), old).build());
        assertEquals(List.of(), meridian.calls(), "a request to a node must bypass the gateway");

        meridian.isolate(old);
        assertNotEquals(old, meridian.leader(US));
        List<String> followers = meridian.followers(US);
        assertEquals(1, followers.size());
        meridian.partition(US + "/leader", US);
        meridian.pause(followers.get(0));
        meridian.kill(old);
        assertEquals(4, faults(meridian).size());

        meridian.heal();
        assertEquals(List.of(), faults(meridian));

        List<String> both = meridian.followers(US);
        meridian.isolate(US + "/follower");
        assertEquals(both.subList(1, 2), meridian.followers(US));
    }

    @Test
    void nodeFaultsNameTheOption(Meridian meridian) {
        String node = meridian.leader(US);
        List<Executable> calls = List.of(
                () -> meridian.kill(node),
                () -> meridian.pause(node),
                () -> meridian.resume(node),
                () -> meridian.isolate(node),
                () -> meridian.followers(US));
        for (Executable call : calls) {
            assertMentions("nodes = 3", assertThrows(MeridianException.class, call));
        }
    }

    @Test
    @MeridianTest(privateServer = true, regions = US)
    void failedCheckDoesNotHideTheTestsFailure(Meridian meridian) throws IOException {
        TestBlock<IOException> block = () -> {
            throw new IOException("the test's own");
        };
        IOException error = assertThrows(IOException.class, () -> meridian.checkConsistency(block));
        Throwable check = error.getSuppressed()[0];
        assertMentions("the consistency check failed: nothing was judged", check);
        assertKeptFiles(check);
    }

    @Test
    @MeridianTest(privateServer = true, regions = US)
    void failedBlockKeepsItsEvidence(Meridian meridian) throws IOException {
        KmsClient kms = meridian.configurePinned(KmsClient.builder(), US + "/1").build();
        meridian.checkConsistency(() -> Kms.createKey(kms));
        assertNotEquals(0, meridian.verdicts().get(0).coverage().orElseThrow().judged());

        TestBlock<IOException> block = () -> {
            Kms.createKey(kms);
            throw new IOException("the test's own");
        };
        IOException error = assertThrows(IOException.class, () -> meridian.checkConsistency(block));
        assertMentions("the consistency check passed, and its files were kept:\njudged ", error.getSuppressed()[0]);
        assertMentions(" 1 acknowledged, ", error.getSuppressed()[0]);
        assertKeptFiles(error.getSuppressed()[0]);
    }

    @Test
    @MeridianTest(privateServer = true, regions = US)
    void abortedBlockKeepsNoEvidence(Meridian meridian) {
        KmsClient kms = meridian.configure(KmsClient.builder(), US).build();
        TestBlock<RuntimeException> block = () -> {
            Kms.createKey(kms);
            throw new TestAbortedException("an assumption does not hold");
        };
        Throwable abort = assertThrows(TestAbortedException.class, () -> meridian.checkConsistency(block));
        assertEquals(List.of(), List.of(abort.getSuppressed()));
    }

    /** Also deletes the files. */
    private static void assertKeptFiles(Throwable check) throws IOException {
        Path report = Path.of(check.getMessage().replaceAll("(?s).*\nreport: ([^\n]+).*", "$1"));
        for (Path kept : List.of(report, report.resolveSibling("run.jsonl"), report.getParent())) {
            assertTrue(Files.deleteIfExists(kept), kept + " was not kept");
        }
    }
}
