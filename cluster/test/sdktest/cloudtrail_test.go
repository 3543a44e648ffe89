package sdktest

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

// recordShape is a row of testdata/cloudtrail.yaml, or the union of the audit records of one event.
type recordShape struct {
	Source                                            string
	Request, Response, Additional, Details, Resources []string
}

// add merges an audit record into s.
func (s *recordShape) add(t *testing.T, r *audit.Record) {
	var fields struct {
		Request    map[string]any `json:"requestParameters"`
		Response   map[string]any `json:"responseElements"`
		Additional map[string]any `json:"additionalEventData"`
		Details    map[string]any `json:"serviceEventDetails"`
	}
	ok(t, json.Unmarshal([]byte(r.Line), &fields))
	s.Request = union(s.Request, slices.Collect(maps.Keys(fields.Request)))
	s.Response = union(s.Response, slices.Collect(maps.Keys(fields.Response)))
	s.Additional = union(s.Additional, slices.Collect(maps.Keys(fields.Additional)))
	s.Details = union(s.Details, slices.Collect(maps.Keys(fields.Details)))
	var kinds []string
	for _, resource := range r.Event.Resources {
		part := strings.SplitN(resource.ARN, ":", 6)
		kind, _, _ := strings.Cut(part[5], "/")
		if part[3] != r.Event.Region {
			kind += " of another Region"
		}
		kinds = append(kinds, kind)
	}
	if len(kinds) == 0 {
		kinds = []string{"none"}
	}
	s.Resources = union(s.Resources, []string{strings.Join(kinds, " ")})
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// auditShapes stops the nodes and returns the shapes of their records of success, by event name.
func (fx *fixture) auditShapes(t *testing.T) map[string]*recordShape {
	fx.cluster.Eventually("the suite's last service event is audited", func() (found bool) {
		reader := audit.NewReader(fx.cluster.Dir.Node("us-east-1/1").Audit())
		defer reader.Close()
		ok(t, reader.Read(func(r *audit.Record) error {
			found = found || strings.Contains(r.Line, `"rotationType":"AUTOMATIC"`)
			return nil
		}))
		return found
	})
	shapes := map[string]*recordShape{}
	for _, name := range []string{"us-east-1/1", "eu-west-1/1", "cn-north-1/1"} {
		fx.cluster.Stop(name)
		reader := audit.NewReader(fx.cluster.Dir.Node(name).Audit())
		defer reader.Close()
		ok(t, reader.Read(func(r *audit.Record) error {
			e := &r.Event
			if e.ErrorCode == kmsapi.AccessDeniedException {
				t.Errorf("CloudTrail writes AccessDenied: %s", r.Line)
			}
			if e.ErrorCode != "" {
				return nil
			}
			if shapes[e.Name] == nil {
				shapes[e.Name] = new(recordShape)
			}
			shapes[e.Name].add(t, r)
			return nil
		}))
	}
	return shapes
}

// compareWithCloudTrail checks the audit records of the whole suite against the facts about CloudTrail,
// which must cover every operation of the service model.
func (fx *fixture) compareWithCloudTrail(t *testing.T) {
	text, err := os.ReadFile("testdata/cloudtrail.yaml")
	ok(t, err)
	var facts map[string]recordShape
	ok(t, yaml.Unmarshal(text, &facts))
	for op := range kmsapi.Operations() {
		if facts[op.Name].Source == "" {
			t.Errorf("testdata/cloudtrail.yaml has no row for %s", op.Name)
		}
	}
	shapes := fx.auditShapes(t)
	for event, want := range facts {
		got := shapes[event]
		if got == nil {
			t.Errorf("the audit log has no record of %s", event)
			continue
		}
		same := func(part string, got, want []string) {
			if !slices.Equal(got, union(want, nil)) {
				t.Errorf("%s has %s %q, want %q", event, part, got, want)
			}
		}
		same("requestParameters", got.Request, union(got.Request, want.Request))
		same("responseElements", got.Response, want.Response)
		same("additionalEventData", got.Additional, want.Additional)
		same("serviceEventDetails", got.Details, want.Details)
		same("resources", got.Resources, want.Resources)
	}
}
