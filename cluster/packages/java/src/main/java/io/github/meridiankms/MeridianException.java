package io.github.meridiankms;

/** The server did not start, could not be reached, or rejected a control request. */
public final class MeridianException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    final int status; // of the HTTP response, or 0 if there was none

    MeridianException(String message, int status) {
        super(message);
        this.status = status;
    }

    MeridianException(String message, Exception cause) {
        super(message + ": " + cause, cause);
        this.status = 0;
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
    }
}
