package scenario

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// A warning reports that the step at a line may not test what its author meant. It never changes the verdict.
type warning struct {
	line int
	text string
}

// warn adds a warning to the current step, unless an earlier poll or repetition of that step has.
func (r *runner) warn(text string) {
	w := warning{r.line, text}
	if !slices.Contains(r.warnings, w) {
		r.warnings = append(r.warnings, w)
	}
}

// joinWarnings returns those of the warnings that belong to the step at a line, one per line of text.
func joinWarnings(warnings []warning, line int) string {
	var texts []string
	for _, w := range warnings {
		if w.line == line {
			texts = append(texts, w.text)
		}
	}
	return strings.Join(texts, "\n")
}

// warnOfOneWay warns if the backend treats a one-way partition as a full one. In sim, the nodes of a Region call
// each other directly, so a link between them has no direction.
func (r *runner) warnOfOneWay(f world.Fault) {
	insideRegion := slices.Contains(linkFeature(f), world.IntraRegionFaults)
	if r.backend.Name() == "sim" && f.Kind == world.Partition && f.OneWay && insideRegion {
		r.warn("on sim, a one-way partition inside a Region cuts both ways: to cut one, use --world inprocess")
	}
}
