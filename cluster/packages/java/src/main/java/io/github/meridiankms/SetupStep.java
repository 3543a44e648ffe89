package io.github.meridiankms;

/** Set-up code that returns nothing, and may throw a checked exception. */
@FunctionalInterface
public interface SetupStep<E extends Exception> {
    /** Runs the code. */
    void run() throws E;
}
