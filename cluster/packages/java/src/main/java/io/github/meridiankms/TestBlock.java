package io.github.meridiankms;

/** The part of a test that {@link Meridian#checkConsistency} records. It may throw a checked exception. */
@FunctionalInterface
public interface TestBlock<E extends Exception> {
    /** Runs the code. */
    void run() throws E;
}
