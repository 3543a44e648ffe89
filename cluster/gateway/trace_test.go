package gateway_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/internal/trace"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// traced is a test cluster with tracing enabled: two Regions of two nodes, a gateway and a KMS client.
// It needs virtual time. In real time, a slow machine causes an election, after which a request can
// reach the leader directly and the span of a forwarded request never appears.
type traced struct {
	*nodetest.Cluster
	spans  *tracetest.InMemoryExporter
	client *kms.Client
}

func newTraced(t *testing.T) *traced {
	t.Helper()
	w := &traced{spans: tracetest.NewInMemoryExporter()}
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(w.spans))
	tracer := trace.New(provider)
	w.Cluster = nodetest.NewWith(t, func(c *node.Config) { c.Tracer = tracer }, 2, "us-east-1", "eu-west-1")
	w.Ready()
	file := w.File // the gateway's copy of the configuration, reduced to one follower
	east := file.Regions[0]
	east.Nodes = slices.DeleteFunc(slices.Clone(east.Nodes), func(n layout.Node) bool {
		return w.Nodes[n.Name].Status().Role == adminapi.Leader
	})
	file.Regions = []layout.Region{east}
	dir := layout.Dir(t.TempDir()) // without a cluster.json, which the gateway would reload
	if err := os.Symlink(w.Dir.AuthorityKey(), dir.AuthorityKey()); err != nil {
		t.Fatal(err)
	}
	gw := gateway.New(gateway.Config{
		File: &file, Dir: dir, Network: w.Network, Tracer: tracer, Log: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(t.Context())
	polled := make(chan struct{})
	go func() {
		defer close(polled)
		gw.Watch(ctx)
	}()
	t.Cleanup(func() { cancel(); <-polled })
	l, err := w.Network.Listen(file.Addr(file.Port))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: gw.Handler("")}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	w.client = kms.New(kms.Options{
		Region:       "us-east-1",
		BaseEndpoint: aws.String("http://" + file.Addr(file.Port)),
		HTTPClient:   w.HTTP,
		Credentials:  w.Caller,
	})
	return w
}

// traceOf returns the spans of the first trace that contains a span called name, and their IDs
// keyed by "child < parent" name pairs.
func (tr *traced) traceOf(name string) (spans tracetest.SpanStubs, edges map[string]string) {
	all := tr.spans.GetSpans()
	at := slices.IndexFunc(all, func(s tracetest.SpanStub) bool { return s.Name == name })
	if at < 0 {
		return nil, nil
	}
	names := map[string]string{}
	for _, s := range all {
		if s.SpanContext.TraceID() == all[at].SpanContext.TraceID() {
			spans = append(spans, s)
			names[s.SpanContext.SpanID().String()] = s.Name
		}
	}
	edges = map[string]string{}
	for _, s := range spans {
		edges[s.Name+" < "+names[s.Parent.SpanID().String()]] = s.SpanContext.SpanID().String()
	}
	return spans, edges
}

// TestOneTraceOfReplicateKey checks that one trace covers a ReplicateKey request through the
// gateway, a follower, the leader, both Regions' logs and the status sent back.
func TestOneTraceOfReplicateKey(t *testing.T) { synctest.Test(t, testOneTraceOfReplicateKey) }

func testOneTraceOfReplicateKey(t *testing.T) {
	w := newTraced(t)
	created, err := w.client.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: aws.Bool(true)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: created.KeyMetadata.KeyId, ReplicaRegion: aws.String("eu-west-1")}); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"front door < ", "pass to node < front door", "node ReplicateKey < pass to node", "forward to leader < node ReplicateKey",
		"leader ReplicateKey < forward to leader",
		"ask Region < leader ReplicateKey",                 // precheck to the destination Region
		"decide < leader ReplicateKey",                     // in the source Region
		"append to log < decide",                           //
		"tell Region < append to log",                      // replication starts once the record is applied
		"ask Region < tell Region",                         // over NATS
		"hear Region < ask Region", "decide < hear Region", // in the destination Region
	}
	var spans tracetest.SpanStubs
	var edges map[string]string
	missing := func() (missing []string) {
		spans, edges = w.traceOf("node ReplicateKey")
		for _, relation := range want {
			if edges[relation] == "" {
				missing = append(missing, relation)
			}
		}
		return missing
	}
	defer func() {
		if t.Failed() {
			t.Logf("missing %q in\n%s", missing(), tree(spans))
		}
	}()
	w.Eventually("one trace contains all expected spans", func() bool { return len(missing()) == 0 })
	t.Logf("\n%s", tree(spans))

	// The status that the destination Region sends back belongs to the same trace.
	w.Eventually("the returned status is in the same trace", func() bool {
		spans, _ = w.traceOf("node ReplicateKey")
		destinations := map[string]bool{}
		for _, s := range spans {
			if s.Name == "tell Region" {
				destinations[attribute(s, "meridian.to")] = true
			}
		}
		return destinations["eu-west-1"] && destinations["us-east-1"]
	})
	for _, s := range spans {
		if id := attribute(s, "meridian.request_id"); s.Name == "front door" && len(id) != 36 {
			t.Errorf("%s has the request id %q", s.Name, id)
		}
	}
}

// TestSpansContainNoSecrets checks that spans contain no plaintext, description, encryption context
// or credentials.
func TestSpansContainNoSecrets(t *testing.T) { synctest.Test(t, testSpansContainNoSecrets) }

func testSpansContainNoSecrets(t *testing.T) {
	w := newTraced(t)
	created, err := w.client.CreateKey(t.Context(), &kms.CreateKeyInput{Policy: nil, Description: aws.String("words-of-a-description")})
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := w.client.Encrypt(t.Context(), &kms.EncryptInput{
		KeyId: created.KeyMetadata.KeyId, Plaintext: []byte("words-of-a-plaintext"), EncryptionContext: map[string]string{"context-name": "context-value"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob}); err == nil {
		t.Fatal("decrypted without the context")
	}
	w.Eventually("all three calls are traced", func() bool {
		for _, name := range []string{"leader CreateKey", "node Encrypt", "node Decrypt"} {
			if spans, _ := w.traceOf(name); spans == nil {
				return false
			}
		}
		return true
	})
	for _, s := range w.spans.GetSpans() {
		text := fmt.Sprint(s.Name, s.Attributes, s.Events, s.Status, s.Links)
		for _, secret := range []string{"words-of", "context-", "d29yZHMt", "Credential"} {
			if strings.Contains(text, secret) {
				t.Errorf("span %s holds %q: %s", s.Name, secret, text)
			}
		}
	}
}

func attribute(s tracetest.SpanStub, name string) string {
	for _, a := range s.Attributes {
		if string(a.Key) == name {
			return a.Value.String()
		}
	}
	return ""
}

// tree renders a trace as an indented span tree.
func tree(spans tracetest.SpanStubs) string {
	slices.SortFunc(spans, func(a, b tracetest.SpanStub) int { return a.StartTime.Compare(b.StartTime) })
	var b strings.Builder
	var below func(parent string, depth int)
	below = func(parent string, depth int) {
		for _, s := range spans {
			if s.Parent.SpanID().String() != parent {
				continue
			}
			fmt.Fprintf(&b, "%6.1f ms %s%s", float64(s.StartTime.Sub(spans[0].StartTime).Microseconds())/1000, strings.Repeat("  ", depth), s.Name)
			for _, name := range []string{"meridian.node", "meridian.operation", "meridian.to", "meridian.from", "meridian.kind", "meridian.seq", "meridian.family_version"} {
				if v := attribute(s, name); v != "" {
					fmt.Fprintf(&b, " %s=%s", strings.TrimPrefix(name, "meridian."), v)
				}
			}
			fmt.Fprintf(&b, " (%.1f ms)\n", float64(s.EndTime.Sub(s.StartTime).Microseconds())/1000)
			below(s.SpanContext.SpanID().String(), depth+1)
		}
	}
	below("0000000000000000", 0)
	return b.String()
}
