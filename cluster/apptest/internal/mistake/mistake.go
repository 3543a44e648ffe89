// Package mistake names the usual reasons why a program's failover to another Region fails, and their fixes.
// `meridian explore` and `meridian chaos` both give this advice. It never decides a verdict.
package mistake

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// A Mistake is a likely bug that the program's requests reveal.
type Mistake struct {
	ID       string `json:"id"`
	Title    string `json:"title"`
	Evidence string `json:"evidence"`
	Fix      string `json:"fix"`
}

// NoFailover returns the mistake of a program that has sent an operation only to a Region that was down.
func NoFailover(operation, region string) Mistake {
	return Mistake{
		ID:    "no-failover",
		Title: fmt.Sprintf("No other Region was tried for %s while %s was down", operation, region),
		Fix:   "Fall back to a replica in another Region after an error, a closed connection or a timeout.",
	}
}

// SplitKey returns the key ID or alias name in a request's reference to a key and, if that is an ARN, its Region.
func SplitKey(key string) (resource, region string) {
	if parts := strings.SplitN(key, ":", 6); len(parts) == 6 {
		return strings.TrimPrefix(parts[5], "key/"), parts[3]
	}
	return key, ""
}

// A Rejection is a request that a Region has examined, and responded to with an error.
type Rejection struct {
	Key, Region, Error string
	// WorksIn is another Region in which requests for the same key succeed. It is empty if there is none, or if
	// the key also works in Region.
	WorksIn string
	// DeniedBy is the type of policy that has denied the request, if that is known.
	DeniedBy string
}

// ExplainFailover is like Explain for a request that repeats one to an unavailable Region. It always returns a mistake.
func (r Rejection) ExplainFailover() Mistake {
	return cmp.Or(r.Explain(), Mistake{
		ID:    "failover-rejected",
		Title: fmt.Sprintf("%s rejected the failover with %s", r.Region, r.Error),
		Fix: "Check that the request names an enabled replica of the same key. " +
			"`meridian loss --ready-in` compares the keys of two Regions.",
	})
}

// deniedForCaller reports whether one of the caller's own policies has denied the request.
func (r Rejection) deniedForCaller() bool {
	return r.Error == kmsapi.AccessDeniedException && r.DeniedBy != "" && r.DeniedBy != policy.LayerResource.Name()
}

// Explain returns the mistake behind the rejection, without evidence, or the zero value if it knows none.
func (r Rejection) Explain() Mistake {
	name, keyRegion := SplitKey(r.Key)
	isAlias := strings.HasPrefix(name, "alias/")
	isMultiRegion := strings.HasPrefix(name, "mrk-")
	isSingleRegion := !isAlias && !isMultiRegion
	notFound := r.Error == kmsapi.NotFoundException

	// An ARN of another Region causes one of three errors.
	fitsForeignARN := notFound || r.Error == kmsapi.IncorrectKeyException || r.Error == kmsapi.AccessDeniedException
	foreignARN := keyRegion != "" && keyRegion != r.Region && fitsForeignARN
	existsOnlyElsewhere := notFound && r.WorksIn != ""
	switch {
	case foreignARN && !isSingleRegion:
		return Mistake{
			ID:    "arn-of-another-region",
			Title: fmt.Sprintf("An ARN of %s was sent to %s", keyRegion, r.Region),
			Fix: "An ARN is valid only in its own Region, so the primary's ARN does not name the replica. " +
				"Use the key ID (mrk-...), an alias name, or the ARN of the Region that you call.",
		}
	case isSingleRegion && (foreignARN || existsOnlyElsewhere):
		return Mistake{
			ID:    "single-region-key",
			Title: "A single-Region key was used in " + r.Region + ", which is not its Region",
			Fix:   "Only a multi-Region key can have replicas. Create one, replicate it, and encrypt with it.",
		}
	case r.WorksIn != "" && r.deniedForCaller():
		return Mistake{
			ID:    "caller-not-allowed",
			Title: fmt.Sprintf("The caller's %s allows %s, but not %s", r.DeniedBy, r.WorksIn, r.Region),
			Fix: fmt.Sprintf("Change that %s in IAM, not the key policy. A replica has an ARN of its own, so name "+
				"both ARNs or use * for the Region, and check any condition on aws:RequestedRegion.", r.DeniedBy),
		}
	case r.WorksIn == "": // the remaining mistakes show only by comparison with another Region
		return Mistake{}
	case notFound && isAlias:
		return Mistake{
			ID:    "alias-not-replicated",
			Title: fmt.Sprintf("%s exists in %s, but not in %s", name, r.WorksIn, r.Region),
			Fix: "AWS does not replicate aliases. Create the alias in every Region, or use the key ID. " +
				"The key needs a replica there too.",
		}
	case notFound:
		return Mistake{
			ID:    "no-replica",
			Title: fmt.Sprintf("The key works in %s, but has no replica in %s", r.WorksIn, r.Region),
			Fix:   "Replicate the key to every Region that you fail over to, before the outage.",
		}
	case r.Error == kmsapi.AccessDeniedException:
		return Mistake{
			ID:    "permissions-not-replicated",
			Title: fmt.Sprintf("The key is allowed in %s, but denied in %s", r.WorksIn, r.Region),
			Fix: "AWS does not replicate key policies or grants. Give each replica its own. " +
				"Decrypt is also denied if the key has no replica.",
		}
	}
	return Mistake{}
}
