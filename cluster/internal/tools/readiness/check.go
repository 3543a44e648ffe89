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
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

// Options selects the requests to evaluate.
type Options struct {
	Region   string `json:"region"`     // the source
	ReadyIn  string `json:"readyIn"`    // the target
	External bool   `json:"cloudtrail"` // the records are from CloudTrail, not from the cluster's audit log

	Note func(format string, args ...any) `json:"-"` // reports progress
}

// check is the state of one run.
type check struct {
	Report
	cluster        controlapi.Inspector
	source, target inventory
	classes        policy.Classifier
	accounts       map[string]bool     // those that have a key in either Region
	groups         map[string]*Group   // by signature
	uses           []*Use              // those to evaluate
	findings       map[string]*Finding // by content
}

func newCheck(cluster controlapi.Inspector, o Options) *check {
	return &check{
		cluster: cluster, classes: policy.Classifier{}, groups: map[string]*Group{}, findings: map[string]*Finding{},
		source: inventory{}, target: inventory{}, accounts: map[string]bool{},
		Report: Report{
			Options: o, Result: unknown, Findings: []*Finding{}, Groups: []*Group{}, Notes: []string{},
			Requests: map[string]int{Works: 0, Fails: 0, unknown: 0, apart: 0, leftOut: 0},
			ARNs:     map[string][]string{}, IAM: map[string][]string{}, Warnings: map[string][]string{},
		},
	}
}

// Run evaluates the requests in the audit log or, if o.External is set, in the CloudTrail files at path.
func Run(ctx context.Context, in controlapi.Inspector, o Options, path string) (*Report, error) {
	c := newCheck(in, o)
	summary, err := in.Summary(ctx)
	if err != nil {
		return nil, err
	}
	known := slices.Contains(summary.Regions, o.Region) && slices.Contains(summary.Regions, o.ReadyIn)
	if !known || o.Region == o.ReadyIn {
		return nil, fmt.Errorf("%w: REGION and --ready-in must be two of the cluster's Regions: %s",
			client.ErrUsage, strings.Join(summary.Regions, ", "))
	}
	if err := cmp.Or(c.readKeys(ctx, o.Region, c.source), c.readKeys(ctx, o.ReadyIn, c.target)); err != nil {
		return nil, err
	}
	if err := c.readRecords(ctx, path); err != nil {
		return nil, err
	}
	c.dropOwnersCopies()
	if err := cmp.Or(c.predict(ctx, o.Region), c.predict(ctx, o.ReadyIn)); err != nil {
		return nil, err
	}
	c.summarize()
	return &c.Report, nil
}

func (c *check) readRecords(ctx context.Context, path string) error {
	lastNote := time.Now()
	add := func(r *record) error {
		c.add(r)
		if time.Since(lastNote) > 2*time.Second {
			c.Note("read %d records", c.Records)
			lastNote = time.Now()
		}
		return ctx.Err()
	}
	if !c.External {
		lines := &reader{add: add}
		err := c.cluster.Audit(ctx, client.AuditQuery{Regions: []string{c.Region}},
			func(r *audit.Record) error { return lines.readRecord(r.Line) })
		return cmp.Or(err, ctx.Err())
	}
	c.Notes = append(c.Notes, "anything that `meridian seed from` left out shows as missing")
	err := readPath(path, add, func(name string) { c.Notes = append(c.Notes, "skipped "+name+": not CloudTrail") })
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: --cloudtrail: %w", client.ErrUsage, err)
	}
	return err
}

// dropOwnersCopies removes the key owner's records of cross-account requests if the caller's records,
// which tell more about the caller, were read too.
func (c *check) dropOwnersCopies() {
	id := func(g *Group) string { return g.callerID + g.Operation + g.Keys[0].Name + g.Keys[0].ARN }
	named := map[string]bool{}
	for _, g := range c.Groups {
		named[id(g)] = named[id(g)] || !g.ownersCopy
	}
	c.Groups = slices.DeleteFunc(c.Groups, func(g *Group) bool { return g.ownersCopy && (!c.External || named[id(g)]) })
}

// predict has the named Region evaluate all groups, and appends to their predictions.
func (c *check) predict(ctx context.Context, name string) error {
	const batchSize = 20 // the largest requests then fit the body limit of the admin and control APIs
	for batch := range slices.Chunk(c.uses, batchSize) {
		var q control.Question
		for _, u := range batch {
			q.Recorded = append(q.Recorded, c.requestIn(name, u))
		}
		response, err := c.cluster.Explain(ctx, name, q)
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
	if k := c.source.find(key); k != nil {
		q.Tags, q.Aliases = k.tags, k.Aliases
	}
	return q
}

// inventory holds a Region's keys by account, a slash, and key ID or alias. Only the source's has deleted keys.
type inventory map[string]*regionalKey

// regionalKey is a primary or replica.
type regionalKey struct {
	*control.OwnState
	key     arn.Key
	primary string // Region
	tags    map[string]string
}

func (in inventory) find(key arn.Key) *regionalKey { return in[key.Account+"/"+key.ID] }

// Keys of the classifier. principalKey is no condition key: its values are the ARNs that policies and grants name.
const (
	contextKey      = "kms:encryptioncontext:"
	contextNamesKey = "kms:encryptioncontextkeys"
	principalKey    = "principal"
)

// readKeys reads a Region's keys, and adds the conditions of their policies and grants to the classifier.
func (c *check) readKeys(ctx context.Context, name string, in inventory) error {
	response, err := c.cluster.Explain(ctx, name, control.Question{Inventory: true})
	if err != nil {
		return fmt.Errorf("%w: read the keys of %s: %v", client.ErrUnknown, name, err)
	}
	c.classes.Add(response.Conditions...)
	equals := func(key, value string) {
		value = strings.ReplaceAll(value, "$", "${$}") // not a policy variable
		c.classes.Add(policy.Condition{Operator: "StringEquals", Key: key, Values: []string{value}})
	}
	for _, state := range response.Keys {
		key := arn.Key{Partition: arn.PartitionOf(name), Region: name, Account: state.Shared.Account, ID: state.KeyID}
		k := &regionalKey{state.Own, key, state.Shared.Primary, map[string]string{}}
		c.accounts[key.Account] = true
		if k.Policy == "" && name != c.Region { // a deleted key has no policy
			continue
		}
		for _, id := range append([]string{key.ID}, k.Aliases...) {
			in[key.Account+"/"+id] = k
		}
		for _, tag := range k.TagList {
			k.tags[*tag.TagKey] = *tag.TagValue
		}
		if doc, err := policy.Parse(k.Policy); err == nil {
			c.classes.Add(doc.Tests()...)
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
