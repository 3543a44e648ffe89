package history

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// DefaultPolicy returns what a history holds for the default key policy of an account. It holds any
// other policy as an HMAC that does not depend on the layout, or as [UnknownPolicy].
func DefaultPolicy(account string) string { return "default:" + account }

// UnknownPolicy stands for a policy that cannot be compared. It is malformed, or names a principal by
// unique ID, which is how KMS shows a user or role that has been deleted.
const UnknownPolicy = "unknown"

var (
	rootPrincipal = regexp.MustCompile(`"arn:([a-z-]+):iam::([0-9]{12}):root"`)
	uniqueID      = regexp.MustCompile(`"A(ID|RO)A[A-Z0-9]{12,}(:[^"]+)?"`) // a session's ID ends with its name
)

func (d digest) ofPolicy(text string) string {
	if text == "" {
		return ""
	}
	canonical := canonicalPolicy(text)
	if canonical == "" || uniqueID.MatchString(canonical) {
		return UnknownPolicy
	}
	root := rootPrincipal.FindStringSubmatch(canonical)
	if root != nil && canonical == canonicalPolicy(policy.Default(root[1], root[2])) {
		return DefaultPolicy(root[2])
	}
	return d.of(canonical)
}

// canonicalPolicy removes the differences between a policy as it was sent and as GetKeyPolicy returns
// it. It returns "" if text is not a JSON object.
func canonicalPolicy(text string) string {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var document map[string]any
	if err := decoder.Decode(&document); err != nil {
		return ""
	}
	delete(document, "Version")                            // KMS adds it if it is missing
	canonical, _ := json.Marshal(canonicalValue(document)) // decoded JSON always encodes
	return string(canonical)
}

// canonicalValue turns scalars into strings, and a list of one element into that element.
func canonicalValue(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for name, item := range v {
			v[name] = canonicalValue(item)
		}
		return v
	case []any:
		for i, item := range v {
			v[i] = canonicalValue(item)
		}
		if len(v) == 1 {
			return v[0]
		}
		return v
	}
	return fmt.Sprint(v)
}
