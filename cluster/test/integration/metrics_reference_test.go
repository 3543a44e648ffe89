package integration_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

var update = flag.Bool("update", false, "regenerate the list of metrics")

// reference is the manual page that lists the metrics, which users' dashboards and alerts depend
// on. Its generated table starts at tableHeader and ends the page.
const (
	reference   = "../../../docs/metrics.md"
	tableHeader = "| Metric | Type | Labels | Description |\n|---|---|---|---|\n"
)

// TestMetricsReference compares the manual's table with the metrics that a node and a gateway serve.
func TestMetricsReference(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
	c.Ready()
	client := c.Client("us-east-1/1")
	if _, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{}); err != nil {
		t.Fatal(err)
	}
	c.Nodes["us-east-1/1"].Metrics().ObserveSTSRequest("AssumeRole", "")
	var served map[string]*dto.MetricFamily
	c.Eventually("the leader exports replication metrics", func() bool {
		served = scrape(t, "http://"+c.File.Regions[0].Nodes[0].KMS+"/metrics")
		return served["meridian_replication_link_up"] != nil && served["meridian_node_staleness_seconds"] != nil
	})
	gw := gateway.New(gateway.Config{File: &c.File, Dir: c.Dir, Version: "v1", Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() { gw.Watch(ctx) })
	defer watching.Wait()
	defer cancel()
	server := httptest.NewServer(gw.Handler("us-east-1"))
	defer server.Close()
	if _, err := client.ListKeys(t.Context(), nil, func(o *kms.Options) { o.BaseEndpoint = &server.URL }); err != nil {
		t.Fatal(err)
	}
	for name, family := range scrape(t, server.URL+"/metrics") {
		if served[name] == nil {
			served[name] = family
		}
	}
	want, err := os.ReadFile(reference)
	if err != nil {
		t.Fatal(err)
	}
	intro, _, _ := strings.Cut(string(want), tableHeader)
	got := intro + tableHeader + table(served)
	if *update {
		if err := os.WriteFile(reference, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if string(want) != got {
		t.Errorf("%s differs from the served metrics; -update would write:\n%s", reference, got)
	}
}

// TestMetricsConventions checks that the metrics follow Prometheus naming conventions.
func TestMetricsConventions(t *testing.T) {
	text, err := os.ReadFile(reference)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for line := range strings.Lines(string(text)) {
		cells := strings.Split(line, "|")
		if !strings.HasPrefix(line, "| `meridian_") || len(cells) < 6 {
			continue
		}
		n++
		name, kind, help := strings.Trim(cells[1], " `"), strings.TrimSpace(cells[2]), strings.TrimSpace(cells[4])
		if (kind == "counter") != strings.HasSuffix(name, "_total") {
			t.Errorf("%s is a %s: counters, and nothing else, end in _total", name, kind)
		}
		for _, unit := range []string{"millis", "_ms", "minutes", "kilobytes", "mebibytes", "percent"} {
			if strings.Contains(name, unit) {
				t.Errorf("%s: use base units", name)
			}
		}
		if !strings.HasSuffix(help, ".") {
			t.Errorf("%s: help text does not end with a period: %q", name, help)
		}
	}
	if n < 50 {
		t.Errorf("%d metrics in %s", n, reference)
	}
}

// TestMetricLabelsContainNoUserData checks that key IDs, aliases and other request data never appear in
// metric labels, and that label cardinality is bounded.
func TestMetricLabelsContainNoUserData(t *testing.T) {
	c := nodetest.New(t, 1, "us-east-1")
	c.Ready()
	client := c.Client("us-east-1/1")
	created, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{Description: aws.String("words-of-a-description")})
	if err != nil {
		t.Fatal(err)
	}
	key := aws.ToString(created.KeyMetadata.KeyId)
	if _, err := client.CreateAlias(t.Context(), &kms.CreateAliasInput{AliasName: aws.String("alias/name-of-an-alias"), TargetKeyId: &key}); err != nil {
		t.Fatal(err)
	}
	sealed, err := client.Encrypt(t.Context(), &kms.EncryptInput{
		KeyId: &key, Plaintext: []byte("words-of-a-plaintext"), EncryptionContext: map[string]string{"context-name": "context-value"},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob}) // fails, because the encryption context is missing
	_, _ = client.DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: aws.String("alias/nothing-of-this-name")})
	kmsAddr := "http://" + c.File.Regions[0].Nodes[0].KMS
	for i := range 300 { // many distinct unknown operations, to test the cardinality bound
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, kmsAddr, strings.NewReader("{}"))
		r.Header.Set("X-Amz-Target", fmt.Sprintf("TrentService.Unheard%d", i))
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		c.Nodes["us-east-1/1"].Metrics().ObserveSTSRequest(fmt.Sprintf("Unheard%d", i), fmt.Sprintf("Code%d", i))
	}
	text := get(t, kmsAddr+"/metrics")
	labels := regexp.MustCompile(`(?m) [-+.\de]+$`).ReplaceAllString(text, "") // strip sample values: 0.30000000000000004 would match the account ID
	for what, secret := range map[string]string{
		"a key id": key, "a material id": aws.ToString(created.KeyMetadata.CurrentKeyMaterialId), "an account": "000000000000",
		"an alias": "alias", "a description": "words-of", "a context": "context-", "an ARN": "arn:", "an access key": `"test"`, "a client-supplied operation name": "Unheard",
	} {
		if strings.Contains(labels, secret) {
			t.Errorf("%s is in the metrics", what)
		}
	}
	for _, expected := range []string{`operation="Encrypt"`, `code="InvalidCiphertextException"`, `operation="other"`, `code="other"`} {
		if !strings.Contains(text, expected) {
			t.Errorf("%s is not in the metrics: nothing was counted", expected)
		}
	}
	if n := strings.Count(text, "meridian_sts_calls_total{"); n > 120 {
		t.Errorf("%d STS series: label cardinality is not bounded", n)
	}
	if _, known := kmsapi.Lookup("Encrypt"); !known {
		t.Error("Encrypt is missing from the API model")
	}
}

func get(t testing.TB, url string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET %s = %s, %v; want 200", url, resp.Status, err)
	}
	return string(text)
}

func scrape(t testing.TB, url string) map[string]*dto.MetricFamily {
	t.Helper()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(get(t, url)))
	if err != nil {
		t.Fatal(err)
	}
	return families
}

// table renders the meridian_* metrics as sorted Markdown table rows.
func table(served map[string]*dto.MetricFamily) string {
	var rows []string
	for name, family := range served {
		if !strings.HasPrefix(name, "meridian_") {
			continue
		}
		var labels []string
		for _, m := range family.Metric {
			for _, l := range m.Label {
				always := !strings.HasPrefix(name, "meridian_front_") && (l.GetName() == "region" || l.GetName() == "node")
				if !always && !slices.Contains(labels, l.GetName()) {
					labels = append(labels, l.GetName())
				}
			}
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |\n", name, strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), family.GetHelp()))
	}
	slices.Sort(rows)
	return strings.Join(rows, "")
}
