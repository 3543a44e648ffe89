package explore

import (
	"cmp"
	"fmt"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	developerGuide = "https://docs.aws.amazon.com/kms/latest/developerguide/"
	apiReference   = "https://docs.aws.amazon.com/kms/latest/APIReference/"
)

// A Cause is the behavior of AWS behind a finding. Faults with the same cause have the same fix.
type Cause struct {
	Title         string `json:"cause"`
	Documentation string `json:"documentation"` // URL of the AWS page that allows the behavior
	Fix           string `json:"fix"`
}

func causeOf(f Fault) Cause {
	switch f.Kind {
	case StaleRead:
		return staleCause(f.After)
	case LostResponse:
		return Cause{
			fmt.Sprintf("%s takes effect, but its response is lost", f.Operation),
			apiReference + "API_" + f.Operation + ".html", lostResponseFix(f.Operation),
		}
	case TransientError:
		c := Cause{
			"One attempt fails with " + cmp.Or(f.Error, kmsapi.KMSInternalException), apiReference + "CommonErrors.html",
			"Leave the SDK's retries on, or retry throttling and 5xx errors with backoff.",
		}
		if f.Error == kmsapi.ThrottlingException {
			c.Documentation = developerGuide + "throttling.html"
		}
		return c
	case LastingError:
		return Cause{
			fmt.Sprintf("%s fails on every attempt", f.Operation), apiReference + "API_" + f.Operation + ".html",
			"Report the error, and undo or record the earlier steps. Only NotFoundException means that something is missing.",
		}
	}
	return Cause{
		f.Region + " is unavailable", developerGuide + "multi-region-keys-overview.html",
		"Limit retries and report the error, or fall back to a replica in another Region for every call, including key lookups.",
	}
}

func staleCause(after string) Cause {
	c := Cause{
		fmt.Sprintf("The effect of %s is not visible yet", cmp.Or(after, "a recent change")),
		developerGuide + "programming-eventual-consistency.html",
		"Use the values that you wrote instead of reading them back, or poll with backoff until the change is visible.",
	}
	switch after {
	case "CreateKey":
		c.Fix = "Retry NotFoundException with backoff in every call that uses the new key. One success does not prove that the next call finds it."
	case "CreateAlias", "UpdateAlias":
		c.Fix = "Use the key ID instead of the alias, or retry with backoff until the alias resolves to the key."
	case "CreateGrant":
		c.Documentation = developerGuide + "using-grant-token.html"
		c.Fix = "Pass the GrantToken from CreateGrant in the requests that depend on the grant, or retry with backoff. To delete a new grant, pass its token to RetireGrant."
	case "ReplicateKey", "UpdatePrimaryRegion":
		c.Documentation = apiReference + "API_" + after + ".html"
		c.Fix = "Poll DescribeKey with backoff, for minutes if necessary, until the key is Enabled. Or retry NotFoundException and KMSInvalidStateException."
	}
	return c
}

func lostResponseFix(operation string) string {
	switch operation {
	case "CreateKey":
		return "CreateKey has no idempotency token. Tag each key with a unique value, and delete duplicates after a retry."
	case "RotateKeyOnDemand":
		return "RotateKeyOnDemand has no idempotency token. Turn off retries for it, and check ListKeyRotations after an error."
	case "CreateGrant":
		return "Set the grant's Name, which makes a repeated CreateGrant return the same grant."
	case "RetireGrant":
		return "RetireGrant gives AccessDeniedException for a grant that no longer exists. Continue if ListGrants confirms that it is gone."
	case "CreateAlias", "ReplicateKey":
		return "On AlreadyExistsException, describe what exists, and adopt it if it is what you asked for."
	}
	return "The retry finds the change already made. On an error, read the current state, and continue if it is the intended one."
}
