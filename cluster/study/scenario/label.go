package scenario

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// actionLabel returns the label of the console button that runs an action, or "" if the action has
// no visible effect.
func actionLabel(a action) string {
	switch a := a.(type) {
	case *requestAction:
		return requestLabel(a)
	case *retryAction:
		return "retry the request"
	case *loseResponseAction:
		return "drop the next response"
	case *importAction:
		return "import key material in " + placeLabel(a.requestAction.place)
	case *faultAction:
		return faultLabel(a.fault)
	case *isolateAction:
		return "isolate " + placeLabel(a.target)
	case *flapAction:
		return "flap " + linkLabel(a.fault.From, a.fault.To)
	case *healAction:
		if a.from == "" {
			return "heal all links"
		}
		return "heal " + linkLabel(a.from, a.to)
	case *wipeAction:
		return "drop all messages in flight"
	case *processAction:
		return string(a.act) + " " + placesLabel(a.targets)
	case *advanceAction:
		return "advance the clock by " + humanDuration(a.d)
	case *lagAction:
		if a.Preset != nil && a.Preset.Name == "instant" {
			return "remove the replication lag"
		}
		return "add replication lag"
	case *syncAction:
		if a.pause {
			return "pause replication for " + regionOrAllLabel(a.region)
		}
		return "resume replication for " + regionOrAllLabel(a.region)
	case *fenceAction:
		return "fence " + a.region + " (Meridian only)"
	case *promoteAction:
		return "force-promote the replica in " + a.region + " (Meridian only)"
	case *proxyAction:
		return "reconfigure the XKS proxy"
	case *togetherAction:
		return "list every outcome of the race"
	case *taskAction:
		return "your turn"
	case *narration:
		if len(a.choices) > 0 {
			return "a question"
		}
	}
	return ""
}

// placeLabel returns the display name of a Region or node.
func placeLabel(place string) string {
	region, node, ok := strings.Cut(place, "/")
	switch {
	case !ok:
		return region
	case node == noderole.Leader:
		return "the leader of " + region
	case node == noderole.Follower, node == noderole.Majority:
		return "a " + node + " of " + region
	}
	return "node " + node + " of " + region
}

func regionOrAllLabel(region string) string {
	if region == "" {
		return "all Regions"
	}
	return region
}

func placesLabel(places []string) string {
	var labels []string
	for _, place := range places {
		labels = append(labels, placeLabel(place))
	}
	return strings.Join(labels, " and ")
}

// endLabel returns the display name of one end of a network fault.
func endLabel(end string) string {
	members := faultspec.Members(end)
	if len(members) == 1 {
		return placeLabel(end)
	}
	return "(" + placesLabel(members) + ")"
}

func linkNoun(a, b string) string {
	if faultspec.HasList(a, b) {
		return "the links"
	}
	return "the link"
}

func linkLabel(a, b string) string {
	return linkNoun(a, b) + " between " + endLabel(a) + " and " + endLabel(b)
}

func faultLabel(f world.Fault) string {
	link := linkLabel(f.From, f.To)
	if f.OneWay {
		link = linkNoun(f.From, f.To) + " from " + endLabel(f.From) + " to " + endLabel(f.To)
	}
	switch f.Kind {
	case world.Partition:
		return "partition " + link
	case world.Delay:
		return fmt.Sprintf("delay %s by %s", link, humanDuration(f.Latency))
	}
	return string(f.Kind) + " messages on " + link
}

// operationLabels maps a KMS operation to its button label. The caller appends the Region or node.
var operationLabels = map[string]string{
	"CreateKey":           "create a key in",
	"Encrypt":             "encrypt in",
	"Decrypt":             "decrypt in",
	"GenerateDataKey":     "generate a data key in",
	"DescribeKey":         "describe the key in",
	"ScheduleKeyDeletion": "schedule key deletion in",
	"CancelKeyDeletion":   "cancel key deletion in",
	"RotateKeyOnDemand":   "rotate the key in",
	"CreateGrant":         "create a grant in",
	"DisableKey":          "disable the key in",
	"EnableKey":           "enable the key in",
	"CreateAlias":         "create an alias in",
	"UpdateAlias":         "update the alias in",
	"DeleteAlias":         "delete the alias in",
	"Sign":                "sign in",
	"Verify":              "verify in",
}

func requestLabel(ra *requestAction) string {
	switch to, _ := ra.input["ReplicaRegion"].(string); {
	case ra.operation == "ReplicateKey":
		return "replicate the key to " + to
	case ra.operation == "UpdatePrimaryRegion":
		to, _ = ra.input["PrimaryRegion"].(string)
		return "make " + to + " the primary"
	case operationLabels[ra.operation] != "":
		return operationLabels[ra.operation] + " " + placeLabel(ra.place)
	}
	return "call " + ra.operation + " in " + placeLabel(ra.place)
}
