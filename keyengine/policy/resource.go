package policy

import (
	"fmt"
	"strings"
)

// arnParts is the number of colon-separated fields in an ARN. The last field may contain colons.
const arnParts = 6

// resource is one compiled entry of a Resource or NotResource element.
type resource struct {
	all  bool // the entry is "*"
	part [arnParts]pattern
}

// compileResource compiles "*" or an ARN pattern. Missing trailing ARN fields match anything.
func compileResource(s string, variables bool) (resource, error) {
	if strings.Trim(s, "*") == "" && s != "" {
		return resource{all: true}, nil
	}
	if !strings.HasPrefix(s, "arn:") {
		return resource{}, awsMessage(fmt.Sprintf("Resource %.128s must be in ARN format or \"*\".", s))
	}
	parts := splitARN(s, variables)
	var r resource
	for i := range r.part {
		text := "*"
		if i < len(parts) {
			text = parts[i]
		}
		var err error
		if r.part[i], err = compile(text, patternSyntax{wildcards: true, variables: variables}); err != nil {
			return resource{}, err
		}
	}
	return r, nil
}

// splitARN splits an ARN pattern at colons, ignoring those inside policy variables.
func splitARN(s string, variables bool) []string {
	var parts []string
	start := 0
	for i := 0; i < len(s) && len(parts) < arnParts-1; i++ {
		switch {
		case variables && strings.HasPrefix(s[i:], "${"):
			end := strings.IndexByte(s[i:], '}')
			variables = end > 0 // no later variable is closed either
			i += max(end, 0)
		case s[i] == ':':
			parts = append(parts, s[start:i])
			start = i + 1
		}
	}
	return append(parts, s[start:])
}

// cutARN splits an ARN into its six fields. It returns false for a non-ARN, such as the "*"
// resource of ListKeys.
func cutARN(s string) (part [arnParts]string, ok bool) {
	if !strings.HasPrefix(s, "arn:") {
		return part, false
	}
	for i := range arnParts - 1 {
		var found bool
		part[i], s, found = strings.Cut(s, ":")
		if !found {
			return part, false
		}
	}
	part[arnParts-1] = s
	return part, true
}

// matches reports whether the resource pattern matches an ARN, field by field. A non-ARN matches
// only "*".
func (r *resource) matches(e *evaluation, arn *[arnParts]string, isARN bool) bool {
	if r.all || !isARN {
		return r.all
	}
	for i := range r.part {
		if !r.part[i].matches(e, arn[i]) {
			return false
		}
	}
	return true
}
