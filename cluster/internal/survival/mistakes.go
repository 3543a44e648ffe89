package survival

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A Mistake is a likely bug that the program's requests reveal.
type Mistake struct {
	ID       string `json:"id"`
	Title    string `json:"title"`
	Evidence string `json:"evidence"`
	Fix      string `json:"fix"`
}

// rejectedRequests diagnoses the errors that no fault injected, such as the use of an alias that exists
// only in another Region. It returns each kind of mistake once, with its first request as evidence.
func (t *trace) rejectedRequests() (found []Mistake) {
	// Keys are compared by resource, their ID or alias name, because an ARN differs between Regions.
	type keyInRegion struct{ resource, region string }
	succeeded := map[keyInRegion]bool{}
	worksIn := map[string]string{} // by resource, one Region in which a request for it succeeded
	for _, r := range t.requests {
		if r.err == "" {
			worksIn[resource(r.key)] = r.region
			succeeded[keyInRegion{resource(r.key), r.region}] = true
		}
	}
	seen := map[*outcome]bool{} // requests that differ only in their times share one *outcome
	for _, r := range t.requests {
		if r.err == "" || r.injected || seen[r.outcome] {
			continue
		}
		seen[r.outcome] = true
		elsewhere := worksIn[resource(r.key)] // stays set only if the key never works in r's Region
		if succeeded[keyInRegion{resource(r.key), r.region}] {
			elsewhere = ""
		}
		m := explainRejection(r.outcome, elsewhere)
		if m.ID != "" && !slices.ContainsFunc(found, func(old Mistake) bool { return old.ID == m.ID }) {
			m.Evidence = fmt.Sprintf("At %.2f s, %s for %s went to %s: %s.",
				r.start.Seconds(), r.operation, r.key, r.region, r.err)
			found = append(found, m)
		}
	}
	return found
}

// resource returns the key ID or alias name in a request's reference to a key.
func resource(key string) string {
	if parts := strings.SplitN(key, ":", 6); len(parts) == 6 {
		return strings.TrimPrefix(parts[5], "key/")
	}
	return key
}

// explainRejection returns the programming mistake that explains why request o failed, or the zero value if it
// knows none. worksIn is another Region in which requests for the same key succeed. It is empty if there is
// none, or if the key also works in the request's own Region.
func explainRejection(o *outcome, worksIn string) Mistake {
	name := resource(o.key) // the key ID or alias name
	isAlias := strings.HasPrefix(name, "alias/")
	isMultiRegion := strings.HasPrefix(name, "mrk-")
	isSingleRegion := !isAlias && !isMultiRegion
	notFound := o.err == kmsapi.NotFoundException

	// An ARN of another Region causes one of three errors.
	keyRegion, isARN := regionOfARN(o.key)
	fitsForeignARN := notFound || o.err == kmsapi.IncorrectKeyException || o.err == kmsapi.AccessDeniedException
	foreignARN := isARN && keyRegion != o.region && fitsForeignARN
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

// regionOfARN returns the Region in key, if that has the form arn:partition:kms:REGION:account:resource.
func regionOfARN(key string) (region string, isARN bool) {
	parts := strings.SplitN(key, ":", 6)
	if len(parts) != 6 {
		return "", false
	}
	return parts[3], true
}

// missingReactions returns up to two mistakes of a failed program: that it did not fail over to another
// Region during an outage, and that it did not retry a transient error.
func (t *trace) missingReactions(impacts []Impact) (found []Mistake) {
	var ignored []Impact // outages in which the program did not try another Region
	everFailedOver := false
	for _, impact := range impacts {
		if !isOutage(impact.fault) || impact.failed() == 0 {
			continue
		}
		if impact.Failover == nil {
			ignored = append(ignored, impact)
		}
		everFailedOver = everFailedOver || impact.Failover != nil
	}
	if len(ignored) > 0 {
		found = append(found, explainNoFailover(ignored, everFailedOver))
	}
	if r, ok := t.unretried(impacts); ok {
		found = append(found, Mistake{
			ID:    "no-retry",
			Title: "A transient error was not retried by the SDK, or in another Region",
			Evidence: fmt.Sprintf("At %.2f s, %s in %s got %s at its first attempt.",
				r.start.Seconds(), r.operation, r.region, r.err),
			Fix: "Leave the SDK's retries on, or retry throttling and 5xx errors with backoff.",
		})
	}
	return found
}

// explainNoFailover names the form of outage that the program does not handle. tried is set if it
// failed over in another outage.
func explainNoFailover(ignored []Impact, tried bool) Mistake {
	silent := func(i Impact) bool { return i.fault.Mode == rules.ModeHang || i.Kind != chaos.Outage }
	i := ignored[max(0, slices.IndexFunc(ignored, func(i Impact) bool { return !silent(i) }))]
	m := Mistake{
		ID:       "no-failover",
		Title:    "No other Region was tried while " + impaired(i.fault) + " was down",
		Evidence: fmt.Sprintf("At %.2f s, during `%s`, requests failed and none went elsewhere.", i.Begin, i.Fault),
		Fix:      "Fall back to a replica in another Region after an error, a closed connection or a timeout.",
	}
	switch {
	case silent(i):
		m.ID, m.Title = "no-timeout", "The program did not leave "+impaired(i.fault)+" when it stopped responding"
		m.Fix = "Set a short request timeout, limit retries, and fall back to another Region after a timeout."
	case i.fault.Mode == rules.ModeRefuse && tried:
		m.ID, m.Title = "no-failover-on-closed-connection", "A closed connection does not lead to a failover"
		m.Fix = "Fall back after connection errors too. In boto3, catch botocore's HTTPClientError and ConnectionError."
	}
	return m
}

// unretried returns a request that a transient fault hit, if the program never retried or failed over
// after such a request.
func (t *trace) unretried(impacts []Impact) (first request, ok bool) {
	transient := map[string]bool{}
	for _, i := range impacts {
		if i.Failover != nil {
			return request{}, false
		}
		if i.fault.Attempts == rules.AttemptsFirst {
			transient[impaired(i.fault)] = true
		}
	}
	hit := map[uint64]bool{}
	for _, r := range t.requests {
		if r.invocation != 0 && hit[r.invocation] {
			return request{}, false
		}
		if !r.injected || !transient[r.region] {
			continue
		}
		hit[r.invocation] = true
		if !ok {
			first, ok = r, true
		}
	}
	return first, ok
}
