package cause

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file reports the Regions that are down or were recovered. That comes first in an explanation, with the steps of
// `meridian status` and `meridian doctor`. The request's own step follows, unless it names a Region that is down.

// health is the present state of the cluster, as far as it matters to a failure. It is zero for a healthy cluster.
type health struct {
	down      []string // Regions
	recovered []string // Regions, if lost changes can cause the error
	facts     []string // sentences
	steps     []string // sentences
}

// stateErrors lists the errors that the loss of a Region's changes can cause. It is read-only.
var stateErrors = []string{
	kmsapi.NotFoundException, kmsapi.DisabledException, kmsapi.KMSInvalidStateException,
	kmsapi.AccessDeniedException, identity.AccessDenied, kmsapi.InvalidGrantTokenException,
	kmsapi.InvalidCiphertextException, kmsapi.IncorrectKeyException, kmsapi.InvalidImportTokenException,
	kmsapi.CustomKeyStoreNotFoundException,
}

func (f *failure) checkHealth(ctx context.Context, active []rules.Rule) (h health) {
	if status, err := f.cluster.Status(ctx); err == nil { // it limits its own queries
		h.addStatus(&status)
	}

	for _, r := range f.cluster.Layout.Regions {
		isOutage := func(rule rules.Rule) bool { return rule.ID != f.Rule && rule.KeepsDown(r.Name) }
		if i := slices.IndexFunc(active, isOutage); i >= 0 && !h.isDown(r.Name) {
			h.down = append(h.down, r.Name)
			h.facts = append(h.facts, fmt.Sprintf("%s is down now, because of fault rule %s.", r.Name, active[i].ID))
			h.steps = append(h.steps, fmt.Sprintf("`meridian rule remove %s` ends the outage.", active[i].ID))
		}
		if r.Life > 1 && f.Injected == "" && slices.Contains(stateErrors, f.Error) {
			h.recovered = append(h.recovered, r.Name)
		}
	}

	if len(h.recovered) > 0 {
		h.facts = append(h.facts, "A recovery or restore of "+strings.Join(h.recovered, ", ")+" may have lost changes.")
		for _, advice := range f.doctor.ReturnedKeyAdvice(ctx) {
			h.steps = append(h.steps, "`meridian doctor` warns that "+advice+".")
		}
	}
	return h
}

// addStatus adds the Regions that are down, unresponsive or still recovering, with the advice for them.
func (h *health) addStatus(s *view.Status) {
	mayRun := func(n view.NodeStatus) bool { return n.State == view.Running || n.State == view.Silent }
	isUnresponsive := func(n view.NodeStatus) bool { return n.Unresponsive }
	var impaired []string
	for _, r := range s.Regions {
		hasQuorum := r.HasQuorum(mayRun) // without one, a leader steps down only after a timeout
		switch {
		case r.Leader == "" && hasQuorum && slices.ContainsFunc(r.Nodes, isUnresponsive): // it may only be busy
			h.facts = append(h.facts, r.Region+" does not respond now.")
		case r.Leader == "" || !hasQuorum:
			h.down = append(h.down, r.Region)
			h.facts = append(h.facts, r.Region+" is down now.")
		case r.RecoveryWait != nil:
			h.facts = append(h.facts, r.Region+" is still recovering.")
		default:
			continue
		}
		impaired = append(impaired, r.Region)
	}
	if len(impaired) == 0 {
		return
	}

	hasCommand := func(a view.Advice) bool { return a.Next != "" || a.Shell != "" || a.Else != "" }
	isUnrelated := func(a view.Advice) bool { return !slices.ContainsFunc(impaired, a.Concerns) }
	advice := slices.DeleteFunc(s.Advice(), isUnrelated)
	if !slices.ContainsFunc(advice, hasCommand) { // the remedy is for the whole cluster, such as `up` or `heal`
		advice = s.Advice()
	}
	for _, a := range advice {
		h.steps = append(h.steps, a.Text("meridian")+".")
	}
}

func (h *health) isDown(region string) bool { return slices.Contains(h.down, region) }

// precede puts h before the request's own explanation.
func (h *health) precede(own Explanation) Explanation {
	for _, region := range h.down {
		if slices.Contains(own.named, any(region)) {
			own.Next = "If " + region + " is lost for good, see docs/region-loss.md."
		}
	}
	return Explanation{Cause: sentences(h.facts, own.Cause), Next: sentences(h.steps, own.Next)}
}

func sentences(first []string, last string) string {
	return strings.TrimSpace(strings.Join(first, " ") + " " + last)
}
