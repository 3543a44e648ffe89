package io.github.meridiankms;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;

/**
 * Keeps the user's AWS account out of reach: every new handle finds the user's logins disabled. Those are the ones that
 * the first open handle finds. Credentials that appear later are a test's own.
 *
 * <p>Other code can put the user's back while a handle is open, so each handle adds a layer of changes. Layers are
 * undone newest first, so a handle that closes never exposes a later one.
 */
final class Credentials {
    static final String KEEP = "MERIDIAN_KEEP_CREDENTIALS";

    private static final Deque<Layer> LAYERS = new ArrayDeque<>(); // newest first
    private static final Set<Meridian> HOLDERS = new HashSet<>();
    private static Logins logins; // null while no handle is open

    /** What one call of {@link #hide} changed. */
    private record Layer(Meridian holder, List<Logins.Change> changes) {
        void undo() {
            for (Logins.Change change : changes) {
                if (change.test().equals(System.getProperty(change.name()))) { // or other code has set it since
                    SystemProperties.swap(change.name(), change.user());
                }
            }
        }
    }

    private Credentials() {}

    /** Disables the user's logins, until the holder calls {@link #restore}. */
    static synchronized void hide(Meridian holder) {
        if (Set.of("1", "true").contains(System.getenv().getOrDefault(KEEP, ""))) {
            return;
        }
        if (logins == null) {
            logins = new Logins();
        }

        List<Logins.Change> changes = logins.changes().stream()
                .filter(change -> Objects.equals(System.getProperty(change.name()), change.user()))
                .toList();
        changes.forEach(change -> System.setProperty(change.name(), change.test()));
        LAYERS.push(new Layer(holder, changes));
        HOLDERS.add(holder);
    }

    static synchronized void restore(Meridian holder) {
        HOLDERS.remove(holder);
        while (!LAYERS.isEmpty() && !HOLDERS.contains(LAYERS.peek().holder())) {
            LAYERS.pop().undo();
        }
        if (LAYERS.isEmpty() && logins != null) {
            logins.deleteCopies();
            logins = null;
        }
    }
}
