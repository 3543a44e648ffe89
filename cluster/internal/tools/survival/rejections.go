package survival

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// rejectedRequests diagnoses the errors that no fault injected, such as the use of an alias that exists
// only in another Region. It returns a mistake for each distinct outcome, with its first request as evidence. If
// cause is not nil, only the requests that are attributed to that fault count.
func (t *trace) rejectedRequests(cause *injection) (found []Mistake) {
	// Keys are compared by resource, their ID or alias name, because an ARN differs between Regions.
	type keyInRegion struct{ resource, region string }
	succeeded := map[keyInRegion]bool{}
	worksIn := map[string]string{} // by resource, one Region in which a request for it succeeded
	triedIn := map[string]string{} // likewise, one that was unavailable for it
	for _, r := range t.requests {
		resource, _ := splitKey(r.key)
		if r.unavailable {
			triedIn[resource] = r.region
		}
		if r.err == "" {
			worksIn[resource] = r.region
			succeeded[keyInRegion{resource, r.region}] = true
		}
	}
	seen := map[*outcome]bool{} // requests that differ only in their times share one *outcome
	for _, r := range t.requests {
		if !r.rejected() || seen[r.outcome] || (cause != nil && r.cause != cause) {
			continue
		}
		seen[r.outcome] = true
		resource, _ := splitKey(r.key)
		elsewhere := worksIn[resource] // stays set only if the key never works in r's Region
		// If the very first request has failed over, the key has had no chance to work in the program's own Region.
		if tried := triedIn[resource]; elsewhere == "" && r.failed && tried != r.region {
			elsewhere = tried
		}
		if succeeded[keyInRegion{resource, r.region}] {
			elsewhere = ""
		}
		m := explainRejection(r.outcome, elsewhere)
		if m.ID != "" {
			m.Evidence = fmt.Sprintf("At %.2f s, %s for %s went to %s: %s.",
				r.start.Seconds(), r.operation, r.key, r.region, r.err)
			if worksIn[resource] == "" && elsewhere != "" && m.ID != "arn-of-another-region" {
				m.Fix += " The key has not worked in any Region yet, so check --seed-file too."
			}
			found = append(found, m)
		}
	}
	return found
}

// splitKey returns the key ID or alias name in a request's reference to a key and, if that is an ARN, its Region.
func splitKey(key string) (resource, region string) {
	if parts := strings.SplitN(key, ":", 6); len(parts) == 6 {
		return strings.TrimPrefix(parts[5], "key/"), parts[3]
	}
	return key, ""
}

// explainRejection returns the programming mistake that explains why request o failed, or the zero value if it
// knows none. worksIn is another Region in which requests for the same key succeed. It is empty if there is
// none, or if the key also works in the request's own Region.
func explainRejection(o *outcome, worksIn string) Mistake {
	name, keyRegion := splitKey(o.key)
	isAlias := strings.HasPrefix(name, "alias/")
	isMultiRegion := strings.HasPrefix(name, "mrk-")
	isSingleRegion := !isAlias && !isMultiRegion
	notFound := o.err == kmsapi.NotFoundException

	// An ARN of another Region causes one of three errors.
	fitsForeignARN := notFound || o.err == kmsapi.IncorrectKeyException || o.err == kmsapi.AccessDeniedException
	foreignARN := keyRegion != "" && keyRegion != o.region && fitsForeignARN
	existsOnlyElsewhere := notFound && worksIn != ""
	switch {
	case foreignARN && !isSingleRegion:
		return Mistake{
			ID:    "arn-of-another-region",
			Title: fmt.Sprintf("An ARN of %s was sent to %s", keyRegion, o.region),
			Fix: "An ARN is valid only in its own Region, so the primary's ARN does not name the replica. " +
				"Use the key ID (mrk-...), an alias name, or the ARN of the Region that you call.",
		}
	case isSingleRegion && (foreignARN || existsOnlyElsewhere):
		return Mistake{
			ID:    "single-region-key",
			Title: "A single-Region key was used in " + o.region + ", which is not its Region",
			Fix:   "Only a multi-Region key can have replicas. Create one, replicate it, and encrypt with it.",
		}
	case worksIn == "": // the remaining mistakes show only by comparison with another Region
		return Mistake{}
	case notFound && isAlias:
		return Mistake{
			ID:    "alias-not-replicated",
			Title: fmt.Sprintf("%s exists in %s, but not in %s", name, worksIn, o.region),
			Fix:   "AWS does not replicate aliases. Create the alias in every Region, or use the key ID.",
		}
	case notFound:
		return Mistake{
			ID:    "no-replica",
			Title: fmt.Sprintf("The key works in %s, but has no replica in %s", worksIn, o.region),
			Fix:   "Replicate the key to every Region that you fail over to, before the outage.",
		}
	case o.err == kmsapi.AccessDeniedException:
		return Mistake{
			ID:    "permissions-not-replicated",
			Title: fmt.Sprintf("The key is allowed in %s, but denied in %s", worksIn, o.region),
			Fix:   "AWS does not replicate key policies or grants. Give each replica its own.",
		}
	}
	return Mistake{}
}
