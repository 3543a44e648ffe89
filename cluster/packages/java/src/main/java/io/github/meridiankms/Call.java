package io.github.meridiankms;

/**
 * One attempt that the server received. An SDK's retries share an {@code invocationId}. The {@code status} is 0 if no
 * response was sent, {@code error} is empty on success, and {@code injected} is the effect of the rule that applied, if
 * any.
 */
public record Call(
        String region, String operation, String keyId, int status, String error, String injected, String invocationId) {

    static Call from(Json call) {
        return new Call(
                call.get("region").text(),
                call.get("operation").text(),
                call.get("keyId").text(),
                call.get("status").number().intValue(),
                call.get("error").text(),
                call.get("injected").text(),
                call.get("invocationId").text());
    }
}
