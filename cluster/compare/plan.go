package compare

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Plan describes what a run needs from an account. The counts hold if every claim passes; replays,
// retries and requests that are wrongly accepted add to them.
type Plan struct {
	Keys     int      // including replicas
	Requests int      // of the claims, without polling and cleanup
	Actions  []string // KMS actions that Run and Clean need

	// MaxPendingDays is the longest time for which a key stays listed after the run.
	MaxPendingDays int
	// MultiRegion is set if the run creates a multi-Region key, which needs a service-linked role.
	MultiRegion bool
	// ManagedAliases lists the AWS managed keys that the run creates if the account lacks them. They are
	// free and cannot be deleted, and Keys does not count them.
	ManagedAliases []string
}

// AWS bills a key by the hour, and not at all while it is pending deletion.
const (
	dollarsPerKeyMonth = 1
	hoursPerMonth      = 730
)

// PlanOf computes what running the given test cases (claims) needs from an account.
func PlanOf(claims []*Claim) Plan {
	p := planner{
		Plan:    Plan{Keys: 1, Requests: 1, MaxPendingDays: minWindowDays}, // the key that identifies the account
		actions: map[string]bool{},
		shared:  map[string]bool{},
	}
	p.allow("ListKeys", "ListAliases", "CreateKey", "DescribeKey", "ScheduleKeyDeletion", "DeleteAlias")
	for _, c := range claims {
		p.add(c.set, c.steps, nil)
	}
	p.Actions = slices.Sorted(maps.Keys(p.actions))
	return p.Plan
}

type planner struct {
	Plan
	actions map[string]bool
	shared  map[string]bool // shared keys that are counted already, by name and state
}

func (p *planner) allow(actions ...string) {
	for _, action := range actions {
		p.actions["kms:"+action] = true
	}
}

// add adds steps, and the shared fixture keys that they use, to the plan's counts. If the steps are
// the setup of a shared key, the own argument is that key.
func (p *planner) add(set *Set, steps []step, own *sharedKey) {
	for _, st := range steps {
		p.addStep(st)
		for _, name := range st.variables() {
			key := set.shared[name]
			if key == nil || key == own || p.shared[key.name+key.state(name)] {
				continue
			}
			p.shared[key.name+key.state(name)] = true
			p.add(set, key.stepsTo(key.state(name)), key)
		}
	}
}

// addStep adds to the plan what st needs: its requests, its IAM actions, and the keys that it creates or
// leaves pending deletion.
func (p *planner) addStep(st step) {
	p.Requests++
	if importsMaterial := st.material != ""; importsMaterial { // which needs a wrapping key first
		p.Requests++
		p.allow("GetParametersForImport")
	}
	if st.operation == "ReEncrypt" {
		p.allow("ReEncryptFrom", "ReEncryptTo")
	} else {
		p.allow(st.operation)
	}
	creates := st.operation == "CreateKey" || st.operation == "ReplicateKey"
	if creates && st.input["Tags"] != nil {
		p.allow("TagResource")
	}
	if creates && st.input["Policy"] != nil {
		p.allow("PutKeyPolicy") // for the lockout safety check
	}
	if st.expectsError() { // a request that fails leaves nothing behind
		return
	}
	// Describing an alias/aws/ alias creates its AWS managed key.
	if alias := st.managedAlias(); alias != "" && !slices.Contains(p.ManagedAliases, alias) {
		p.ManagedAliases = append(p.ManagedAliases, alias)
	}
	if creates {
		p.Keys++
		p.MultiRegion = p.MultiRegion || fmt.Sprint(st.input["MultiRegion"]) == "true"
	}
	switch st.operation {
	case "ReplicateKey":
		// Cleanup takes two waiting periods, because the primary's starts only when its replica is gone.
		p.MaxPendingDays = max(p.MaxPendingDays, 2*minWindowDays)
	case "ScheduleKeyDeletion":
		days, err := strconv.Atoi(fmt.Sprint(st.input["PendingWindowInDays"]))
		if err != nil { // the request omits the field
			days = defaultWindowDays
		}
		p.MaxPendingDays = max(p.MaxPendingDays, days)
	}
}

// Describe explains what a run at url would create, cost and leave behind, and which IAM policy it
// needs.
func (p Plan) Describe(url string, o Options) string {
	var b strings.Builder
	fmt.Fprintf(&b, `%s is not on this machine. This run would
  create %d keys with about %d requests, or more if claims fail and are replayed;
  cost up to %.0f US cents at AWS for one hour of those keys, plus the charges for requests;
  delete its aliases and schedule the deletion of its keys, which stay listed, free of charge, for up to %d days.
`, url, p.Keys, p.Requests, math.Ceil(float64(p.Keys)*dollarsPerKeyMonth*100/hoursPerMonth), p.MaxPendingDays)
	actions := slices.Clone(p.Actions)
	if p.MultiRegion {
		actions = append(actions, "iam:CreateServiceLinkedRole")
		b.WriteString("AWS also creates the role AWSServiceRoleForKeyManagementServiceMultiRegionKeys, " +
			"which stays in the account.\n")
	}
	if len(p.ManagedAliases) > 0 {
		fmt.Fprintf(&b, "AWS also creates these AWS managed keys, which are free and stay in the account:\n  %s\n",
			strings.Join(p.ManagedAliases, " "))
	}
	policy, err := json.Marshal(map[string]any{
		"Version":   "2012-10-17",
		"Statement": []any{map[string]any{"Effect": "Allow", "Action": actions, "Resource": "*"}},
	})
	if err != nil {
		panic(err) // strings always marshal
	}
	b.WriteString("The run changes only keys that it creates. " +
		"Use a dedicated account anyway: request quotas are shared.\n")
	fmt.Fprintf(&b, `If the run is killed, its keys cost up to %d US dollars a month until you run
  %s

The caller needs this policy:
%s
`, p.Keys*dollarsPerKeyMonth, cleanCommand(url, o), policy)
	return b.String()
}
