package scenario

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/cluster/view/plain"
)

// actionLabel returns the label of the console button that runs an action, or "" if the action has
// no visible effect.
func actionLabel(a action) string {
	switch a := a.(type) {
	case *requestAction:
		return requestLabel(a)
	case *retryAction:
		return "ask again"
	case *loseResponseAction:
		return "lose the next answer"
	case *importAction:
		return "import key material in " + placeLabel(a.requestAction.place)
	case *faultAction:
		return faultLabel(a.fault)
	case *flapAction:
		return "shake " + linkLabel(a.fault.From, a.fault.To)
	case *healAction:
		if a.a == "" {
			return "mend all links"
		}
		return "mend " + linkLabel(a.a, a.b)
	case *wipeAction:
		return "lose all that is on its way"
	case *processAction:
		return map[world.Act]string{world.Kill: "kill ", world.Start: "start ", world.Pause: "freeze ", world.Resume: "wake "}[a.act] + placeLabel(a.target)
	case *advanceAction:
		return "let " + humanDuration(a.d) + " pass"
	case *lagAction:
		if a.preset.Name == "instant" {
			return "let news travel at full speed"
		}
		return "make news travel slowly"
	case *syncAction:
		if a.pause {
			return "stop the news of " + regionOrAllLabel(a.region)
		}
		return "let the news of " + regionOrAllLabel(a.region) + " go on"
	case *fenceAction:
		return "give up " + plain.Place(a.region) + " for ever"
	case *promoteAction:
		return "have " + plain.Place(a.region) + " take over"
	case *proxyAction:
		return "change the outside key manager"
	case *togetherAction:
		return "list every outcome of the race"
	case *taskAction:
		return "your turn"
	case *narration:
		if len(a.answers) > 0 {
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
		return plain.Place(region)
	case node == "leader":
		return "the leader of " + plain.Place(region)
	}
	return "node " + node + " of " + plain.Place(region)
}

func regionOrAllLabel(region string) string {
	if region == "" {
		return "all Regions"
	}
	return plain.Place(region)
}

func linkLabel(a, b string) string {
	return "the link between " + placeLabel(a) + " and " + placeLabel(b)
}

func faultLabel(f world.Fault) string {
	link := linkLabel(f.From, f.To)
	if f.OneWay {
		link = "the way from " + placeLabel(f.From) + " to " + placeLabel(f.To)
	}
	switch f.Kind {
	case world.Partition:
		return "cut " + link
	case world.Delay:
		return fmt.Sprintf("slow down %s by %s", link, humanDuration(f.Latency))
	}
	return "lose messages on " + link
}

// operationLabels maps a KMS operation to its button label. The caller appends the Region's display
// name.
var operationLabels = map[string]string{
	"CreateKey": "make a key in", "Encrypt": "lock something in", "Decrypt": "open it in", "GenerateDataKey": "make a data key in", "DescribeKey": "look at the key in",
	"ScheduleKeyDeletion": "schedule the deletion in", "CancelKeyDeletion": "cancel the deletion in", "RotateKeyOnDemand": "rotate the key in",
	"CreateGrant": "grant the use of the key in", "DisableKey": "disable the key in", "EnableKey": "enable the key in", "CreateAlias": "name the key in",
	"UpdateAlias": "move the name in", "DeleteAlias": "take the name away in", "Sign": "sign in", "Verify": "verify in",
}

func requestLabel(c *requestAction) string {
	switch to, _ := c.input["ReplicaRegion"].(string); {
	case c.operation == "ReplicateKey":
		return "ask for a copy in " + plain.Place(to)
	case c.operation == "UpdatePrimaryRegion":
		to, _ = c.input["PrimaryRegion"].(string)
		return "make " + plain.Place(to) + " the primary"
	case operationLabels[c.operation] != "":
		return operationLabels[c.operation] + " " + placeLabel(c.place)
	}
	return "call " + c.operation + " in " + placeLabel(c.place)
}
