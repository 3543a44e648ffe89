package lesson

import (
	"slices"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// A topic is a heading in the console's list, with the names of its scenarios from the simplest to the hardest.
type topic struct {
	title     string
	scenarios []string
}

// topics groups the built-in scenarios that are not introductory lessons.
func topics() []topic {
	return []topic{
		{"Creating and using replicas", []string{
			"creating-lasts-as-long-as-aws-takes",
			"create-works-and-replicate-fails",
			"single-region-keys-stay-home",
			"independent-properties-stay-local",
			"aliases-are-regional",
			"sign-here-verify-there",
		}},
		{"Moving the primary", []string{
			"updating-refuses-management",
			"both-shown-as-replicas",
			"public-key-while-the-primary-moves",
			"promote-during-a-partition",
			"update-primary-gives-up",
			"two-promotions-from-two-sides",
			"a-hand-off-over-a-slow-link",
			"a-new-primary-without-the-old",
			"lost-in-a-hand-off",
		}},
		{"Rotation and imported key material", []string{
			"rotation-on-a-replica-is-refused",
			"rotation-takes-minutes",
			"replica-of-a-rotated-key",
			"lag-holds-a-rotation-back",
			"the-region-dies-in-a-rotation",
			"rotate-imported-material",
			"reimport-in-one-region",
		}},
		{"Deleting keys", []string{
			"cancel-the-deletion-of-a-primary",
			"the-last-copy-goes-first",
			"move-the-primary-then-delete",
			"replicate-where-a-replica-waits-for-deletion",
			"delete-and-replicate-again-with-late-messages",
			"the-clock-jumps",
		}},
		{"Stale reads and retries", []string{
			"an-alias-moves-and-callers-see-it-late",
			"an-alias-moves-and-one-node-has-not-heard",
			"describe-flaps-between-nodes",
			"lost-answer-and-retry",
		}},
		nodeFailures(),
		{"Slow and broken links", []string{
			"one-way-cut",
			"flapping-link",
			"lossy-links",
			"broker-wiped",
			"synchronisation-is-paused",
			"three-hours-behind",
		}},
		{"Region outages and failover", []string{
			"decrypt-through-every-fault",
			"the-primary-stands-still",
			"an-unseal-key-is-lost-with-its-region",
			"the-primary-is-lost-then-returns",
			"fence-a-lost-replica",
			"promoted-by-force-although-it-lives",
			"it-comes-back-with-all-that-it-had",
			"it-comes-back-with-imported-material",
			"it-comes-back-while-the-new-primary-is-deleted",
			"the-new-primary-is-lost-too",
		}},
		{"External key stores", []string{
			"an-external-key-store",
			"a-proxy-that-kms-cannot-connect-to",
			"what-callers-hear-of-a-failing-proxy",
			"an-external-key-store-under-load",
		}},
	}
}

func nodeFailures() topic {
	return topic{"Node failures", []string{
		"rolling-restart",
		"quorum-lost",
		"leader-dies-in-a-hand-off",
	}}
}

// showsLogs reports whether the Raft logs explain a scenario better than the map. Those about node failures do not
// check the logs, because they must also run in the simulation, which has none.
func showsLogs(s *scenario.Scenario) bool {
	return slices.Contains(s.Needs(), world.RaftLogs) || slices.Contains(nodeFailures().scenarios, s.Name)
}
