// Package readiness predicts whether the requests that succeeded in one Region, the source, would
// also succeed in another, the target. It implements `meridian loss --ready-in`.
//
// It groups the requests that no policy or grant tells apart, so that its memory does not grow with the
// number of records. Both Regions then evaluate one request of each group with the code that authorizes
// real requests. Comparing their answers gives the causes of a failure.
package readiness

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// Options selects the requests to evaluate.
type Options struct {
	Source    string `json:"region"`              // the source
	Target    string `json:"readyIn"`             // the target
	External  bool   `json:"cloudtrail"`          // the records are from CloudTrail, not from the cluster's audit log
	Key       string `json:"key,omitempty"`       // if set, the ID, alias or ARN of the only key to report
	AssumeIAM bool   `json:"assumeIam,omitempty"` // a request counts as working even if its IAM policies are unknown

	Note func(format string, args ...any) `json:"-"` // reports progress
}

// An explainer returns a Region's keys, or its predictions for requests.
type explainer func(ctx context.Context, region string, q adminapi.Question) (adminapi.ExplainResponse, error)

// check is the state of one run.
type check struct {
	Report
	explain        explainer
	source, target inventory
	selected       []*regionalKey // by Options.Key
	classes        policy.Classifier
	iam            []iamPolicy
	knownIDs       map[string]bool     // the account IDs and key IDs of both Regions' keys
	maybeOmitted   bool                // the keys may be an incomplete copy of those in the records
	unreadable     map[string]error    // by key ARN
	groups         map[string]*Group   // by signature
	findings       map[string]*Finding // by content
	auxiliary      int                 // the number of auxiliary groups
	events         map[uint64]bool     // hashes of the events so far
	seed           maphash.Seed
}

func newCheck(explain explainer, o Options) *check {
	return &check{
		explain: explain, classes: policy.Classifier{}, groups: map[string]*Group{}, findings: map[string]*Finding{},
		source: inventory{}, target: inventory{}, knownIDs: map[string]bool{},
		events: map[uint64]bool{}, seed: maphash.MakeSeed(),
		Report: Report{
			Options: o, Result: unknown, Findings: []*Finding{}, Groups: []*Group{}, Notes: []string{},
			Requests:   map[string]int{Works: 0, Fails: 0, unknown: 0, notCounted: 0, keyRetired: 0},
			TargetARNs: map[string][]string{}, RequiredIAM: map[string][]string{}, Warnings: map[string][]string{},
			Assumptions: []*Assumption{}, OtherOperations: map[string]int{},
		},
	}
}

// Run evaluates, against a cluster's keys, the requests in its audit log or, if o.External is set, those in the
// CloudTrail files at paths.
func Run(ctx context.Context, in controlapi.Inspector, o Options, paths ...string) (*Report, error) {
	summary, err := in.Summary(ctx)
	if err != nil {
		return nil, err
	}
	known := slices.Contains(summary.Regions, o.Source) && slices.Contains(summary.Regions, o.Target)
	if !known || o.Source == o.Target {
		return nil, fmt.Errorf("%w: REGION and --ready-in must be two of the cluster's Regions: %s",
			client.ErrUsage, strings.Join(summary.Regions, ", "))
	}
	c := newCheck(in.Explain, o)
	if o.External {
		c.maybeOmitted = true
		c.Notes = append(c.Notes, "anything that `meridian seed from` left out shows as missing")
		return c.run(ctx, func(add func(*record) error) error { return c.readPaths(paths, add) })
	}
	return c.run(ctx, func(add func(*record) error) error {
		lines := &reader{add: add}
		return in.Audit(ctx, client.AuditQuery{Regions: []string{o.Source}},
			func(r *audit.Record) error { return lines.readRecord(r.Line) })
	})
}

// run reads the keys, evaluates the records that read passes to add, and completes the report.
func (c *check) run(ctx context.Context, read func(add func(*record) error) error) (*Report, error) {
	if err := c.readKeys(ctx, c.Source, c.source); err != nil {
		return nil, err
	}
	if err := c.readKeys(ctx, c.Target, c.target); err != nil {
		return nil, err
	}
	if err := c.selectKey(); err != nil {
		return nil, err
	}
	lastNote := time.Now()
	err := read(func(r *record) error {
		c.add(r)
		if time.Since(lastNote) > 2*time.Second {
			c.Note("read %d records", c.Records)
			lastNote = time.Now()
		}
		return ctx.Err()
	})
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	c.dropOwnersCopies()
	uses := c.usesToEvaluate()
	if err := cmp.Or(c.predict(ctx, c.Source, uses), c.predict(ctx, c.Target, uses)); err != nil {
		return nil, err
	}
	c.summarize()
	return &c.Report, nil
}

// selectKey finds the source Region's keys that Options.Key names: one per account at most.
func (c *check) selectKey() error {
	name, _ := arn.Parse(c.Key)
	for id, k := range c.source {
		if id == cmp.Or(name.Account, k.key.Account)+"/"+name.ID {
			c.selected = append(c.selected, k)
		}
	}
	if c.Key != "" && c.selected == nil {
		return fmt.Errorf("%w: --key: %s has no key or alias %.200q", client.ErrUsage, c.Source, c.Key)
	}
	return nil
}

// reports returns whether the report covers a key of the source Region.
func (c *check) reports(k *regionalKey) bool { return c.Key == "" || slices.Contains(c.selected, k) }

// usesToEvaluate returns the uses of the groups that count. It first sets aside DescribeKey for keys that no other
// such group uses, because scanners and `seed from` describe every key.
func (c *check) usesToEvaluate() (uses []*Use) {
	used := map[arn.Key]bool{}
	for _, g := range c.Groups {
		for _, u := range g.Keys {
			used[u.key] = used[u.key] || (g.Result == "" && !g.isGrantOrService() && g.Operation != "DescribeKey")
		}
	}
	for _, g := range c.Groups {
		if g.Result == "" && g.Operation == "DescribeKey" && !used[g.Keys[0].key] {
			g.Result, g.Reason = notCounted, "no client uses the key"
		}
		if g.Result == "" {
			uses = append(uses, g.Keys...)
		}
	}
	return uses
}

// dropOwnersCopies removes the key owner's records of cross-account requests if the caller's records,
// which tell more about the caller, were read too.
func (c *check) dropOwnersCopies() {
	id := func(g *Group) string { return g.callerID + g.Operation + g.Keys[0].Name + g.Keys[0].ARN }
	named := map[string]bool{}
	for _, g := range c.Groups {
		named[id(g)] = named[id(g)] || !g.crossAccountRecord
	}
	c.Groups = slices.DeleteFunc(c.Groups, func(g *Group) bool {
		return g.crossAccountRecord && (!c.External || named[id(g)])
	})
}

// predict has the named Region evaluate uses, and appends to their predictions.
func (c *check) predict(ctx context.Context, name string, uses []*Use) error {
	const batchSize = 20 // the largest requests then fit the body limit of the admin and control APIs
	for batch := range slices.Chunk(uses, batchSize) {
		var q adminapi.Question
		for _, u := range batch {
			q.Recorded = append(q.Recorded, c.requestIn(name, u))
		}
		response, err := c.explain(ctx, name, q)
		if err != nil {
			return fmt.Errorf("%w: evaluate requests in %s: %v", client.ErrUnknown, name, err)
		}
		for i, u := range batch {
			u.predictions = append(u.predictions, response.Predictions[i])
		}
	}
	return nil
}

// requestIn returns a use as a request to the named Region.
func (c *check) requestIn(name string, u *Use) region.RecordedRequest {
	q, key := u.request, u.key
	key.Region = name
	if u.ARN != "" {
		q.Key = key.String()
	}
	if u.alias != "" {
		q.Alias = arn.Alias{Partition: key.Partition, Region: name, Account: key.Account, Name: u.alias}.String()
	}
	q.Principal = c.principalInSource(u)
	if name == c.Target {
		c.moveRequest(&q, u)
	}
	if k := c.source.find(key); k != nil {
		q.Tags, q.Aliases = k.tags, k.Aliases
	}
	return q
}

// inventory holds a Region's keys by account, a slash, and key ID or alias. Only the source's has deleted keys.
type inventory map[string]*regionalKey

// regionalKey is a primary or replica.
type regionalKey struct {
	*adminapi.OwnState
	key     arn.Key
	primary string // Region
	tags    map[string]string

	// These cache the risks of changing the target Region's replica.
	enablingRisk  *string
	allowingRisks map[string]string // by principalSet
}

func (in inventory) find(key arn.Key) *regionalKey { return in[key.Account+"/"+key.ID] }

func tagValues(tags []kmsapi.Tag) map[string]string {
	values := map[string]string{}
	for _, tag := range tags {
		values[text(tag.TagKey)] = text(tag.TagValue)
	}
	return values
}

// Keys of the classifier. principalKey is no condition key: its values are the ARNs that policies and grants name.
const (
	contextKey      = "kms:encryptioncontext:"
	contextNamesKey = "kms:encryptioncontextkeys"
	principalKey    = "principal"
)

// readKeys reads a Region's keys, and adds the conditions of their policies and grants to the classifier.
func (c *check) readKeys(ctx context.Context, name string, in inventory) error {
	response, err := c.explain(ctx, name, adminapi.Question{Inventory: true})
	if err != nil {
		return fmt.Errorf("%w: read the keys of %s: %v", client.ErrUnknown, name, err)
	}
	c.classes.Add(response.Conditions...)
	if name == c.Target { // both Regions have the same identity file
		for _, a := range response.Attachments {
			c.iam = append(c.iam, newIAMPolicy(a))
		}
	}
	equals := func(key, value string) {
		value = strings.ReplaceAll(value, "$", "${$}") // not a policy variable
		c.classes.Add(policy.Condition{Operator: "StringEquals", Key: key, Values: []string{value}})
	}
	for _, state := range response.Keys {
		key := arn.Key{Partition: arn.PartitionOf(name), Region: name, Account: state.Shared.Account, ID: state.KeyID}
		k := &regionalKey{OwnState: state.Own, key: key, primary: state.Shared.Primary}
		k.allowingRisks = map[string]string{}
		k.tags = tagValues(state.Own.TagList)
		c.knownIDs[key.Account], c.knownIDs[key.ID] = true, true
		if k.Policy == "" && name != c.Source { // a deleted key has no policy
			continue
		}
		for _, id := range append([]string{key.ID}, k.Aliases...) {
			in[key.Account+"/"+id] = k
		}
		if doc, err := policy.Parse(k.Policy); err == nil {
			c.classes.Add(doc.Conditions()...)
			for _, principal := range doc.ARNs() {
				equals(principalKey, principal)
			}
		}
		for _, g := range k.GrantList {
			equals(principalKey, grantee(g))
			constraints := cmp.Or(g.Constraints, new(kmsapi.GrantConstraints))
			for name, value := range constraints.EncryptionContextSubset {
				equals(contextKey+name, value)
			}
			for name, value := range constraints.EncryptionContextEquals {
				equals(contextKey+name, value)
				equals(contextNamesKey, name) // any further pair matters
			}
		}
	}
	return nil
}
