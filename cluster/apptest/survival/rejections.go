package survival

import (
	"fmt"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/mistake"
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
		resource, _ := mistake.SplitKey(r.key)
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
		resource, _ := mistake.SplitKey(r.key)
		elsewhere := worksIn[resource] // stays set only if the key never works in r's Region
		// If the very first request has failed over, the key has had no chance to work in the program's own Region.
		if tried := triedIn[resource]; elsewhere == "" && r.failed && tried != r.region {
			elsewhere = tried
		}
		if succeeded[keyInRegion{resource, r.region}] {
			elsewhere = ""
		}
		m := r.rejection(elsewhere).Explain()
		if m.ID != "" {
			m.Evidence = r.rejectionText()
			if worksIn[resource] == "" && elsewhere != "" && m.ID != "arn-of-another-region" {
				m.Fix += " The key has not worked in any Region yet, so check --seed-file too."
			}
			found = append(found, m)
		}
	}
	return found
}

// rejectedFailovers returns a mistake for each distinct way in which a Region has rejected a request that another
// one was unavailable for. An error that both Regions give is no mistake, because the program may expect it.
func (t *trace) rejectedFailovers() (found []Mistake) {
	type call struct{ operation, resource string }
	type rejection struct {
		call
		region, err string
	}
	callOf := func(r *request) call {
		resource, _ := mistake.SplitKey(r.key)
		return call{r.operation, resource}
	}
	rejected := map[rejection]bool{}
	for _, r := range t.requests {
		if r.rejected() {
			rejected[rejection{callOf(&r), r.region, r.err}] = true
		}
	}
	downFor := map[call]string{} // the Region that is unavailable for a call
	seen := map[*outcome]bool{}
	for _, r := range t.requests {
		c := callOf(&r)
		down := downFor[c]
		switch {
		case r.unavailable:
			downFor[c] = r.region
		case r.region == down:
			delete(downFor, c)
		}
		sameKey := down != "" && down != r.region && !rejected[rejection{c, down, r.err}]
		otherKey := down == "" && r.failed && r.continues
		if !r.rejected() || seen[r.outcome] || (!sameKey && !otherKey) {
			continue
		}
		seen[r.outcome] = true
		m := r.rejection(down).ExplainFailover()
		m.Evidence = r.rejectionText()
		found = append(found, m)
	}
	return found
}

func (r *request) rejection(worksIn string) mistake.Rejection {
	return mistake.Rejection{Key: r.key, Region: r.region, Error: r.err, WorksIn: worksIn, DeniedBy: r.deniedBy}
}

func (r *request) rejectionText() string {
	return fmt.Sprintf("At %.2f s, %s for %s went to %s: %s.", r.start.Seconds(), r.operation, r.key, r.region, r.err)
}
