package io.github.meridiankms;

/** The server did not start, could not be reached, or rejected a control request. */
public final class MeridianException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    final int status; // of the HTTP response, or 0 if there was none
    final String withoutAdvice; // the message for a reader who no longer has the cluster

    MeridianException(String message, int status) {
        this(message, status, message);
    }

    MeridianException(String message, int status, String withoutAdvice) {
        super(message);
        this.status = status;
        this.withoutAdvice = withoutAdvice;
    }

    MeridianException(String message, Exception cause) {
        super(message + ": " + cause, cause);
        this.status = 0;
        this.withoutAdvice = getMessage();
        if (cause instanceof InterruptedException) {
            Thread.currentThread().interrupt();
        }
    }
}
