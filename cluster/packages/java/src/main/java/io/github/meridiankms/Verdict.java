package io.github.meridiankms;

import java.util.List;
import java.util.Optional;

/**
 * The result of the checker {@code judge}, which examined {@code checked} requests. If it passed, {@code violation} and
 * {@code undecided} are empty. Only the first verdict has the {@code coverage}, which is that of all checkers together.
 */
public record Verdict(
        String judge,
        int checked,
        String violation,
        String undecided,
        List<String> notes,
        Optional<Coverage> coverage) {

    /**
     * How many requests have a known outcome, how many of those were judged, and how many were not recorded. The
     * {@code caveats} say which state of the keys was not judged.
     */
    public record Coverage(int answered, int judged, int bypassed, List<String> caveats) {
        static Coverage from(Json coverage) {
            return new Coverage(
                    coverage.get("answered").number().intValue(),
                    coverage.get("judged").number().intValue(),
                    coverage.get("bypassed").number().intValue(),
                    coverage.get("caveats").items().stream().map(Json::text).toList());
        }
    }

    static Verdict from(Json verdict) {
        Json coverage = verdict.get("coverage");
        return new Verdict(
                verdict.get("judge").text(),
                verdict.get("checked").number().intValue(),
                verdict.get("violation").text(),
                verdict.get("undecided").text(),
                verdict.get("notes").items().stream().map(Json::text).toList(),
                coverage.value() == null ? Optional.empty() : Optional.of(Coverage.from(coverage)));
    }
}
