package io.github.meridiankms;

/** What the clients of an unavailable Region see. */
public enum OutageMode {
    /** KMSInternalException, at once. */
    FAIL,
    /** The connection closes without a response. */
    REFUSE,
    /** No response, until the client gives up or the outage ends. */
    HANG
}
