package inprocess

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

const east = "us-east-1"

// flagCases shows, for every flag of the server, that it takes effect or prints a warning. A case
// covers the flags in its arguments, and runs in a directory with the files of writeFiles.
var flagCases = []struct {
	args       string
	persistent bool
	realTime   bool // uses TCP
	check      func(*testServer)
}{
	{args: "--listen 127.0.0.1:5000", check: func(s *testServer) { s.wantGet("/", `"http://127.0.0.1:5000"`) }},
	{args: "--listen 127.0.0.1 --port 5100", check: func(s *testServer) { s.wantGet("/", `"http://127.0.0.1:5100"`) }},
	{args: "--listen 0.0.0.0 --public-credentials", check: func(s *testServer) {
		s.wantGet("/v1/clock", "now")
		s.want(strings.Count(s.output(), "the access key test works") == 1, "one warning for all Regions")
	}},
	{args: "--wait-for-replicas", check: func(s *testServer) { // TestWaitForReplicas tests the wait
		s.want(s.config.Gateway.Intercept != nil, "an interceptor in the gateway")
	}},
	{args: "--regions eu-west-1", check: func(s *testServer) {
		s.must(s.StartRegions(s.t.Context(), "us-west-2"))
		s.want(strings.Join(s.Client().Layout.Names(), ",") == "eu-west-1", "only the listed Region")
	}},
	{args: "--consistency eventual", check: func(s *testServer) {
		s.wantOutput("warning: --consistency eventual has no effect", "--eventual-consistency")
	}},
	{args: "--consistency strong", check: func(s *testServer) { s.want(s.output() == "", "no warning") }},
	{args: "--eventual-consistency=3s --eventual-consistency-seed 77", check: func(s *testServer) {
		s.wantGet("/v1/consistency", `"3s"`, "77")
	}},
	{args: "--allow-stale-reads", persistent: true, check: func(s *testServer) {
		status, body := s.do(http.MethodPut, "/v1/consistency", `{"window": "1s"}`)
		s.want(status == http.StatusOK, "status 200, got "+body)
	}},
	{args: "--record recording", check: func(s *testServer) { s.wantGet("/", filepath.Join(s.work, "recording")) }},
	{args: "--lag aws-like --throttle aws", check: func(s *testServer) {
		s.wantGet("/v1/lag", "aws-like")
		s.wantGet("/v1/throttle", `"aws"`)
	}},
	{args: "--authorization soft --explain --grant-delay 7s", check: func(s *testServer) {
		c := s.node.Cluster
		s.want(c.Authorization == "soft" && c.Explain && *c.GrantDelayMillis == 7000, "the settings in the node")
	}},
	{args: "--election-timeout 2s", check: func(s *testServer) {
		s.want(s.node.Timeouts.Heartbeat == 2*time.Second && s.node.Timeouts.Election == 2*time.Second, "the timeouts in the node")
	}},
	{args: "--log-format json --log-level info", check: func(s *testServer) { s.wantOutput(`"level":"INFO"`) }},
	{args: "--event-archive archive", check: func(s *testServer) { s.wantOutput("warning: --event-archive", "--keep-events") }},
	{args: "--keep-events 1d --event-archive archive", check: func(s *testServer) {
		want := layout.History{Millis: 24 * 3600 * 1000, Archive: filepath.Join(s.work, "archive")}
		s.want(*s.node.Cluster.History == want && s.output() == "", "the retention in the node, and no warning")
	}},
	{args: "--backup-to backups --backup-keyring rings --backup-every 1m --backup-keep 2m", persistent: true, check: func(s *testServer) {
		time.Sleep(45 * time.Second)
		first := s.glob("backups/" + east + ".*")
		s.want(len(first) > 0 && len(s.glob("rings/*")) > 0, "a backup and a key ring copy")
		time.Sleep(5 * time.Minute)
		s.want(len(s.glob("backups/"+east+".*")) > 0 && len(s.glob(first[0])) == 0, "new backups, and the first expired")
	}},
	{args: "--backup-to backups --backup-keyring rings", check: func(s *testServer) {
		s.must(s.Reset(s.t.Context(), layout.Fixed{}))
		time.Sleep(45 * time.Second)
		s.want(len(s.glob("backups/"+east+".*")) > 0, "a backup after a reset")
	}},
	{args: "--root-key passphrase", check: func(s *testServer) {
		s.must(s.Reset(s.t.Context(), layout.Fixed{}))
		note, err := s.Dir.Node(east + "/1").Ring().Note()
		s.want(err == nil && note != "", "an encrypted root key, also after a reset")
	}},
	{args: "--attestation-roots cert.pem --xks-endpoint-map xks.example=127.0.0.1:9", check: func(s *testServer) {
		s.want(len(s.glob(s.Dir.AttestationRoots())) == 1, "the roots where nodes read them")
		s.want(len(s.glob(s.Dir.XKSRoutes()+"/*xks.example*")) > 0, "the route where nodes read it")
	}},
	{args: "--identity identity.yaml", check: func(s *testServer) {
		s.must(s.Client().Call(s.t.Context(), east, "111122223333", "CreateKey", &kmsapi.CreateKeyRequest{}, nil))
		for _, route := range []string{"/v1/reset", "/reset"} {
			status, _ := s.do(http.MethodPost, route, "")
			s.want(status == http.StatusUnauthorized, "status 401 from "+route)
		}
		s.want(len(s.keys("111122223333")) == 1, "the key to survive")
	}},
	{args: "--tls-certificate cert.pem --tls-key key.pem", check: func(s *testServer) {
		conn, err := network.Or(s.Program.Network).DialContext(s.t.Context(), "tcp", s.File.Addr(s.File.Port))
		s.must(err)
		defer conn.Close()
		roots := x509.NewCertPool()
		text, err := os.ReadFile("cert.pem")
		s.must(err)
		roots.AppendCertsFromPEM(text)
		s.must(tls.Client(conn, &tls.Config{ServerName: "kms.example", RootCAs: roots}).Handshake())
	}},
	{args: "--seed-file keys.yaml", check: func(s *testServer) { s.want(len(s.keys("000000000000")) == 1, "the seeded key") }},
	{args: "--rules rules.yaml --seed-file keys.yaml", check: func(s *testServer) {
		s.want(len(s.keys("000000000000")) == 1, "the seeded key, despite the rule")
		s.wantGet("/v1/faults", "ServiceUnavailable", `"atStart":true`)
		for route, body := range map[string]string{"/v1/heal": `{"all": true}`, "/v1/reset": ""} {
			s.do(http.MethodPost, "/v1/heal", "")
			s.wantGet("/v1/rules", `"rules":[]`)
			s.do(http.MethodPost, route, body)
			s.wantGet("/v1/rules", "ServiceUnavailable")
		}
	}},
	{args: "--fixed-clock 2031-02-03 --fixed-ids orders", check: func(s *testServer) {
		s.wantGet("/v1/clock", "2031-02-03")
		var ids [2]string
		for i := range ids {
			s.must(s.Client().Call(s.t.Context(), east, "000000000000", "CreateKey", &kmsapi.CreateKeyRequest{}, nil))
			ids[i] = s.keys("000000000000")[0]
			status, _ := s.do(http.MethodPost, "/reset", "")
			s.want(status == http.StatusNoContent, "a reset")
		}
		s.want(ids[0] == ids[1], "the same key ID after a reset")
	}},
	{args: "--node-ports", realTime: true, check: func(s *testServer) { s.want(s.nodePortOpen(), "an open node port") }},
}

func TestEveryFlagHasACase(t *testing.T) {
	covered := map[string]bool{}
	for _, c := range flagCases {
		for arg := range strings.FieldsSeq(c.args) {
			name, _, _ := strings.Cut(arg, "=")
			covered[name] = true
		}
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(ServeConfig).Register(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		if !covered["--"+f.Name] {
			t.Errorf("no entry of flagCases shows that --%s takes effect or warns", f.Name)
		}
	})
}

func TestFlagsTakeEffectOrWarn(t *testing.T) {
	sizetest.Slow(t)
	nodetest.CheapPassphrases(t)
	t.Setenv(rootlock.PassphraseVariable, "a passphrase for tests")
	for _, c := range flagCases {
		t.Run(c.args, func(t *testing.T) {
			work := nodetest.TempDir(t)
			t.Chdir(work)
			run := func(t *testing.T) {
				writeFiles(t)
				config := new(ServeConfig)
				if !c.realTime {
					nodetest.PrepareBubble(t)
					config.Network = oneInterface{memnet.New().Host()}
					config.DefaultPort = operate.DefaultPort
				}
				if c.persistent {
					config.Dir = "data"
				}
				args := strings.Fields(c.args)
				if args[0] != "--regions" {
					args = append(args, "--regions", east)
				}
				s := startServer(t, config, args...)
				s.work = work
				c.check(s)
			}
			if c.realTime {
				run(t)
			} else {
				synctest.Test(t, run)
			}
		})
	}
}

// oneInterface is a network in which listening on all interfaces means listening on loopback.
type oneInterface struct{ network.Network }

func (o oneInterface) Listen(addr string) (net.Listener, error) {
	return o.Network.Listen(strings.Replace(addr, "0.0.0.0", operate.DefaultHost, 1))
}

// writeFiles writes the files that flagCases name to the working directory.
func writeFiles(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(rand.Reader) // crypto/rand does not fail
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		DNSNames:              []string{"kms.example"},
		NotAfter:              time.Now().AddDate(1, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{
		"cert.pem":   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		"key.pem":    pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		"keys.yaml":  []byte("keys: [{keyId: 11111111-2222-3333-4444-555555555555}]"),
		"rules.yaml": []byte("- {effect: error, error: ServiceUnavailable, region: [us-east-1]}"),
		"identity.yaml": []byte(`accounts: [{id: "111122223333", users: [{name: alice,
  accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret-for-tests}]}]}]`),
	} {
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// testServer is a server with assertions.
type testServer struct {
	*Cluster
	t      *testing.T
	config *ServeConfig
	work   string // the working directory

	mu   sync.Mutex
	text strings.Builder // the server's output
	node node.Config     // of the node that started last
}

func startServer(t *testing.T, c *ServeConfig, args ...string) *testServer {
	s := &testServer{t: t, config: c}
	c.Output = s
	c.RunNode = RunNode(func(config *node.Config) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.node = *config
	})
	s.must(c.Parse(args))
	var err error
	s.Cluster, err = Serve(t.Context(), c)
	s.must(err)
	t.Cleanup(func() { s.must(s.Close()) })
	return s
}

func (s *testServer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *testServer) output() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func (s *testServer) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *testServer) want(ok bool, what string) {
	s.t.Helper()
	if !ok {
		s.t.Fatalf("want %s; the server's output:\n%s", what, s.output())
	}
}

func (s *testServer) wantOutput(parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		s.want(strings.Contains(s.output(), part), part)
	}
}

// do sends a request for a route under /_meridian. Only the control API gets a Content-Type.
func (s *testServer) do(method, route, body string) (status int, text string) {
	s.t.Helper()
	file := s.Client().Layout
	r, err := http.NewRequest(method, "http://"+file.Addr(file.Port)+"/_meridian"+route, strings.NewReader(body))
	s.must(err)
	if strings.HasPrefix(route, "/v1/") {
		r.Header.Set("Content-Type", "application/json")
	}
	r.Close = true
	resp, err := network.HTTP(s.Program.Network).RoundTrip(r)
	s.must(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	s.must(err)
	return resp.StatusCode, string(b)
}

func (s *testServer) wantGet(route string, parts ...string) {
	s.t.Helper()
	_, body := s.do(http.MethodGet, route, "")
	for _, part := range parts {
		s.want(strings.Contains(body, part), part+" in "+body)
	}
}

func (s *testServer) glob(pattern string) []string {
	names, err := filepath.Glob(pattern)
	s.must(err)
	return names
}

func (s *testServer) keys(account string) (ids []string) {
	var list struct{ Keys []struct{ KeyID string } }
	s.must(s.Client().Call(s.t.Context(), east, account, "ListKeys", &kmsapi.ListKeysRequest{}, &list))
	for _, k := range list.Keys {
		ids = append(ids, k.KeyID)
	}
	return ids
}

// nodePortOpen reports whether the first node responds on its TCP port.
func (s *testServer) nodePortOpen() bool {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + s.File.Regions[0].Nodes[0].KMS + "/_meridian/ready")
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
