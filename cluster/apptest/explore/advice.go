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
	// OperatorAction is what someone must do for the situation to arise. It is empty if AWS alone can
	// cause it.
	OperatorAction string `json:"operatorAction,omitempty"`
}

// Causes of notes that do not depend on the fault.
var (
	abandonedKey = Cause{
		Title:         "A failed run leaves a new key behind",
		Documentation: apiReference + "API_CreateKey.html",
		Fix: "Schedule the key's deletion if a later step fails, " +
			"or record its ID so that the next run can use it.",
	}
	undeletedReplica = Cause{
		Title:         "A primary key waits for the deletion of its replicas",
		Documentation: developerGuide + "deleting-keys.html",
		Fix:           "Schedule the deletion of every replica that DescribeKey lists, each in its own Region.",
	}
	unreplicatedAlias = Cause{
		Title:         "A replica lacks an alias of its primary",
		Documentation: developerGuide + "mrk-how-it-works.html",
		Fix: "AWS does not replicate aliases. If callers use the alias, " +
			"create it in the replica's Region too.",
	}
	unreplicatedGrant = Cause{
		Title:         "A replica lacks a grant of its primary",
		Documentation: developerGuide + "mrk-how-it-works.html",
		Fix: "AWS does not replicate grants. If the grantee may fail over, " +
			"create the grant in the replica's Region too.",
	}
)

// causeOf returns the report's explanation for a command that went wrong at fault f: what happened, where
// AWS documents it, and how to fix the command.
func causeOf(f Fault) Cause {
	switch f.Kind {
	case StaleRead:
		return staleCause(f.After)
	case LostResponse:
		return Cause{
			Title:         f.Operation + " takes effect, but its response is lost",
			Documentation: operationPage(f.Operation),
			Fix:           lostResponseFix(f.Operation),
		}
	case TransientError:
		c := Cause{
			Title:         "One attempt fails with " + cmp.Or(f.Error, kmsapi.KMSInternalException),
			Documentation: apiReference + "CommonErrors.html",
			Fix:           "Leave the SDK's retries on, or retry throttling and 5xx errors with backoff.",
		}
		if f.Error == kmsapi.ThrottlingException {
			c.Documentation = developerGuide + "throttling.html"
		}
		return c
	case LastingError:
		return Cause{
			Title:         f.Operation + " fails on every attempt",
			Documentation: operationPage(f.Operation),
			Fix: "Report the error, and undo or record the earlier steps. " +
				"Only NotFoundException means that something is missing.",
		}
	case SilentRegion:
		return Cause{
			Title:         f.Region + " accepts requests, but does not respond",
			Documentation: developerGuide + "multi-region-keys-overview.html",
			Fix: "Set connection and request timeouts of a few seconds, limit retries, " +
				"and fall back to another Region after a timeout. Most SDKs wait for a minute or forever by default.",
		}
	case ShortPage:
		return Cause{
			Title:         "The first page of " + f.Operation + " is not the whole list",
			Documentation: operationPage(f.Operation),
			Fix: "Repeat the request with NextMarker while Truncated is true, or use the SDK's paginator. " +
				"To find one key or alias, call DescribeKey.",
		}
	case Lag:
		return Cause{
			Title:         "A rotation or a change of a multi-Region key takes time",
			Documentation: developerGuide + "programming-eventual-consistency.html",
			Fix: "Poll with backoff until the change is complete: DescribeKey after ReplicateKey and " +
				"UpdatePrimaryRegion, and GetKeyRotationStatus or the key material ID after a rotation.",
		}
	case AliasMoved:
		return Cause{
			Title:         "An alias moves to a new key",
			Documentation: developerGuide + "rotate-keys-manually.html",
			Fix: "Store the key ARN from the response with each ciphertext or signature, and use it to " +
				"decrypt or verify. Do not cache what an alias resolved to and then keep using the alias.",
			OperatorAction: "Someone must point the alias to another key with UpdateAlias, " +
				"as in a manual key rotation.",
		}
	case PrimaryMoved:
		return Cause{
			Title:         "The primary key is in another Region",
			Documentation: operationPage("UpdatePrimaryRegion"),
			Fix: "Read the primary's Region from MultiRegionConfiguration in DescribeKey, and send replication and " +
				"rotation requests there.",
			OperatorAction: "Someone must promote a replica with UpdatePrimaryRegion.",
		}
	case TwoInstances:
		return Cause{
			Title:         "Two instances create the same alias at once",
			Documentation: operationPage("CreateAlias"),
			Fix: "On AlreadyExistsException, use the key that the alias names, and schedule the deletion of your own " +
				"if it is another one.",
			OperatorAction: "Someone must run two instances at the same time, " +
				"as when a service starts on several hosts.",
		}
	}
	// The remaining kind is Outage.
	if f.Mode != "" {
		return Cause{
			Title:         f.Region + " closes connections without a response",
			Documentation: developerGuide + "multi-region-keys-overview.html",
			Fix: "Fall back to another Region after a connection error too, not only after an API error or a " +
				"timeout.",
		}
	}
	return Cause{
		Title:         f.Region + " is unavailable",
		Documentation: developerGuide + "multi-region-keys-overview.html",
		Fix: "Limit retries and report the error, " +
			"or fall back to a replica in another Region for every call, including key lookups.",
	}
}

func operationPage(operation string) string { return apiReference + "API_" + operation + ".html" }

func staleCause(after string) Cause {
	c := Cause{
		Title:         fmt.Sprintf("The effect of %s is not visible yet", cmp.Or(after, "a recent change")),
		Documentation: developerGuide + "programming-eventual-consistency.html",
		Fix: "Use the values that you wrote instead of reading them back, " +
			"or poll with backoff until the change is visible.",
	}
	switch after {
	case "CreateKey":
		c.Fix = "Retry NotFoundException with backoff in every call that uses the new key. " +
			"One success does not prove that the next call finds it."
	case "CreateAlias", "UpdateAlias":
		c.Fix = "Use the key ID instead of the alias, or retry with backoff until the alias resolves to the key."
	case "CreateGrant":
		c.Documentation = developerGuide + "using-grant-token.html"
		c.Fix = "Pass the GrantToken from CreateGrant in the requests that depend on the grant, " +
			"or retry with backoff. To delete a new grant, pass its token to RetireGrant."
	case "ReplicateKey", "UpdatePrimaryRegion":
		c.Documentation = operationPage(after)
		c.Fix = "Poll DescribeKey with backoff, for minutes if necessary, until the key is Enabled. " +
			"Or retry NotFoundException and KMSInvalidStateException."
	}
	return c
}

func lostResponseFix(operation string) string {
	switch operation {
	case "CreateKey":
		return "CreateKey has no idempotency token. Tag each key with a unique value, " +
			"and delete duplicates after a retry."
	case "RotateKeyOnDemand":
		return "RotateKeyOnDemand has no idempotency token. Turn off retries for it, " +
			"and check ListKeyRotations after an error."
	case "CreateGrant":
		return "Set the grant's Name, which makes a repeated CreateGrant return the same grant."
	case "RetireGrant":
		return "RetireGrant gives AccessDeniedException for a grant that no longer exists. " +
			"Continue if ListGrants confirms that it is gone."
	case "CreateAlias", "ReplicateKey":
		return "On AlreadyExistsException, describe what exists, and adopt it if it is what you asked for."
	}
	return "The retry finds the change already made. On an error, read the current state, " +
		"and continue if it is the intended one."
}
