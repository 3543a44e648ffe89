package page

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// actionTimeout limits one console action, such as killing a node.
const actionTimeout = 45 * time.Second

// Action is a request from the page to change the cluster. Do names the equivalent CLI command; see
// commandLine in acts.js.
type Action struct {
	Do      string   `json:"do"`
	At      []string `json:"at"`                // target Regions or nodes; optional for "heal"
	Latency string   `json:"latency,omitempty"` // for "delay", such as "300ms"
	P       float64  `json:"p,omitempty"`       // loss probability for "drop"
	OneWay  bool     `json:"oneWay,omitempty"`  // for "partition", "delay" and "drop"
	latency time.Duration

	// The remaining fields describe the KMS request of a "call" action, sent as Account's root.
	Call    string          `json:"call,omitempty"` // operation, such as "CreateKey"
	Account string          `json:"account,omitempty"`
	Input   json.RawMessage `json:"input,omitempty"`
}

// ActionResult is the response to an [Action].
type ActionResult struct {
	Progress []string                  `json:"said"`
	Output   json.RawMessage           `json:"output,omitempty"` // KMS response of a "call" action
	Summary  *scenario.ResponseSummary `json:"says,omitempty"`   // excerpt of Output
}

// allowedOperations lists the KMS operations that an action may use. None reveals a secret or
// destroys data.
func allowedOperations() []string {
	return []string{"CreateKey", "ReplicateKey", "UpdatePrimaryRegion", "RotateKeyOnDemand", "EnableKey", "DisableKey"}
}

// parseAction decodes an action that the console's page requests. It rejects an unknown command (Do), a
// wrong number of target Regions or nodes (At), and a KMS operation (Call) that the console may not send.
func parseAction(in io.Reader) (a Action, err error) {
	d := json.NewDecoder(in)
	d.DisallowUnknownFields()
	if err := d.Decode(&a); err != nil {
		return a, BadRequestError(fmt.Sprintf("invalid action: %v", err))
	}
	targetCounts := map[string]struct{ least, most int }{
		"call": {1, 1}, "heal": {0, 2},
		"kill": {1, 9}, "start": {1, 9}, "pause": {1, 9}, "resume": {1, 9},
		"partition": {2, 2}, "delay": {2, 2}, "drop": {2, 2},
	}
	n, known := targetCounts[a.Do]
	halfALink := a.Do == "heal" && len(a.At) == 1 // heal takes both ends of a link, or none for all links
	switch {
	case !known || len(a.At) < n.least || len(a.At) > n.most || halfALink:
		return a, BadRequestError(fmt.Sprintf("unsupported action %.40q with %d targets", a.Do, len(a.At)))
	case a.Do == "call" && (!slices.Contains(allowedOperations(), a.Call) || len(a.Input) == 0):
		const text = "operation %.40q is not allowed as a console action, or has no input"
		return a, BadRequestError(fmt.Sprintf(text, a.Call))
	case a.Latency != "":
		if a.latency, err = duration.Parse(a.Latency); err != nil {
			return a, BadRequestError(err.Error())
		}
	}
	return a, nil
}

// act performs the console action in body, and returns once it has taken effect. Its command (Do) sends
// a KMS request, stops or starts nodes, or injects or heals a network fault. At lists its targets.
func (h *Handler) act(ctx context.Context, c Cluster, body io.Reader) (any, error) {
	a, err := parseAction(body)
	if err != nil {
		return nil, err
	}
	// Finish the action even if the browser disconnects, so that it is not left half applied.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), actionTimeout)
	defer cancel()
	defer h.Expire() // invalidate the cached state, so that the next poll shows the change
	done := ActionResult{}
	switch a.Do {
	case "call":
		var resp world.Response
		resp, err = c.Call(ctx, world.Call{Region: a.At[0], Account: a.Account, Operation: a.Call, Input: a.Input})
		done.Output = resp.Output
		done.Summary = scenario.Summarize(a.At[0], a.Call, resp)
		if err == nil && resp.Code != "" {
			err = &adminapi.APIError{Code: resp.Code, Message: resp.Text}
		}
	case "heal":
		var from, to string // the ends of one link, or empty to heal all links
		if len(a.At) == 2 {
			from, to = a.At[0], a.At[1]
		}
		err = c.Heal(ctx, from, to)
	case "kill", "start", "pause", "resume":
		err = c.Act(ctx, world.Act(a.Do), a.At...)
	default: // "partition", "delay" or "drop"
		err = c.Fault(ctx, world.Fault{
			Kind:    world.FaultKind(a.Do),
			From:    a.At[0],
			To:      a.At[1],
			OneWay:  a.OneWay,
			Latency: a.latency,
			P:       a.P, // probability of a drop
		})
	}
	done.Progress = append([]string{}, c.Progress()...) // [] in JSON if there are none
	return done, err
}
