package clients_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/check/recording"
	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/node"
)

// This file tests the checker "logged" on recordings of a server.

// ofResponses returns the verdicts of all checkers but "logged", which would find most edits of a recording first.
func ofResponses(h *history.History) []clients.Verdict {
	isLogged := func(v clients.Verdict) bool { return v.Checker == "logged" }
	return slices.DeleteFunc(clients.CheckAll(h, clients.Options{}), isLogged)
}

// wantLogged compares the text of the verdict "logged" with a regular expression.
func wantLogged(t *testing.T, text []byte, want string) {
	t.Helper()
	verdicts := clients.CheckAll(parse(t, text), clients.Options{})
	got := strings.Join(strings.Fields(verdicts[len(verdicts)-1].String()), " ")
	if !regexp.MustCompile("^logged " + want + "$").MatchString(got) {
		t.Errorf("got %q, want %q, for\n%s", got, want, text)
	}
}

// An invocation is a CreateKey that a client sends several times.
type invocation struct {
	id       string
	attempts int
}

func newInvocation() *invocation { return &invocation{id: uuid.NewString()} }

func (i *invocation) headers() []string {
	i.attempts++
	return []string{"Amz-Sdk-Invocation-Id", i.id, "Amz-Sdk-Request", fmt.Sprint("attempt=", i.attempts)}
}

func (i *invocation) send(s server, code string) {
	s.t.Helper()
	s.want(code, east, "CreateKey", input{}, i.headers()...)
}

func (i *invocation) loseResponse(s server) {
	s.addRule(rules.Rule{Effect: rules.LostResponse, Operation: "CreateKey", Count: 1})
	addr, key := s.File.Addr(s.File.Port), endpoint.DevelopmentKey("")
	r, err := client.NewSignedRequest(s.t.Context(), addr, east, "CreateKey", []byte("{}"), key, i.headers()...)
	kmstest.OK(s.t, err)
	if resp, err := s.HTTP.Do(r); err == nil {
		resp.Body.Close()
		s.t.Fatal("the response was not lost")
	}
}

func (s server) addRule(r rules.Rule) {
	_, err := s.api().AddRule(s.t.Context(), r)
	kmstest.OK(s.t, err)
}

func (s server) onNodes(action, target string) {
	_, err := s.api().OnNodes(s.t.Context(), action, target)
	kmstest.OK(s.t, err)
}

// forget takes the disk of a Region's only node back to its state before the writes.
func (s server) forget(region string, writes func()) {
	disk, saved := string(s.Dir.Node(region+"/1")), filepath.Join(s.t.TempDir(), "disk")
	s.onNodes("stop", region)
	kmstest.OK(s.t, os.CopyFS(saved, os.DirFS(disk)))
	kmstest.OK(s.t, filepath.WalkDir(saved, func(path string, _ fs.DirEntry, _ error) error {
		return os.Chmod(path, 0o700) // a node rejects secrets that others can read
	}))
	s.onNodes("start", region)
	writes()
	s.onNodes("stop", region)
	kmstest.OK(s.t, os.RemoveAll(disk))
	kmstest.OK(s.t, os.Rename(saved, disk))
	kmstest.OK(s.t, os.RemoveAll(s.Dir.Watermarks())) // or the node would not start
	s.onNodes("start", region)
}

func TestLoggedOnServer(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	identities := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(identities, []byte(`
developmentKeys: true
accounts:
  - id: "111122223333"
    users:
      - {name: alice, policies: [AdministratorAccess], accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret}]}
`), 0o600))
	asAlice := func(s server) server {
		s.key = aws.Credentials{AccessKeyID: "AKIAALICEEXAMPLE0001", SecretAccessKey: "alices-secret"}
		return s
	}

	for name, tc := range map[string]struct {
		setup       setup
		before, use func(server, *invocation)
		want        string
	}{
		"no invocation IDs": {use: func(s server, _ *invocation) {
			_, in := s.create(input{})
			s.ok(east, "EnableKey", in) // changes nothing
			s.ok(east, "EnableKey", in)
			s.want(kmsapi.NotFoundException, west, "EnableKey", in)
		}, want: "ok 4 writes"},
		"lost-response on a retry": {use: func(s server, i *invocation) {
			i.send(s, "")
			i.loseResponse(s)
			i.send(s, "")
		}, want: "ok 2 writes"},
		"error on a retry": {use: func(s server, i *invocation) {
			i.send(s, "")
			s.addRule(rules.Rule{Effect: rules.Error, Error: kmsapi.AccessDeniedException, Count: 1})
			i.send(s, kmsapi.AccessDeniedException)
		}, want: "ok 1 writes"},
		"a user retries a write from before the recording": {
			setup:  setup{flags: []string{"--identity", identities}},
			before: func(s server, i *invocation) { i.send(asAlice(s), "") },
			use:    func(s server, i *invocation) { i.send(asAlice(s), "") },
			want:   "ok 1 writes",
		},
		"a late retry": {use: func(s server, i *invocation) {
			i.send(s, "")
			s.advance(time.Hour)
			s.create(input{}) // collects the expired response
			i.send(s, "")
		}, want: "ok 1 writes 1 unjudged: a retry may have come after the 15 minutes .*"},
		"a reset": {setup: setup{flags: []string{"--fixed-ids=a"}}, use: func(s server, i *invocation) {
			for range 2 {
				i.send(s, "")
				kmstest.OK(s.t, s.api().Reset(s.t.Context()))
			}
			i.send(s, "")
		}, want: "ok 3 writes"},
		"a restore": {setup: setup{persistent: true}, use: func(s server, _ *invocation) {
			s.create(input{})
			kmstest.OK(s.t, s.restore(east, func() { s.create(input{}) }))
			s.create(input{})
		}, want: "ok 2 writes 1 unjudged: a restore or recovery .*"},
		"a stopped Region": {use: func(s server, _ *invocation) {
			s.create(input{})
			s.ok(west, "CreateKey", input{})
			s.onNodes("stop", west)
		}, want: "ok 1 writes 1 unjudged: the event log of eu-west-1 was not read: none of its nodes responds"},
		"an election at the end": {setup: setup{nodes: 3}, use: func(s server, _ *invocation) {
			s.create(input{})
			s.onNodes("kill", east+"/leader")
		}, want: "ok 1 writes"},
		"a disk loses a write": {setup: setup{persistent: true, lag: "aws-like"}, use: func(s server, _ *invocation) {
			key, _ := s.create(input{"MultiRegion": true})
			s.forget(east, func() { s.ok(east, "ReplicateKey", input{"KeyId": key, "ReplicaRegion": west}) })
		}, want: "VIOLATED 2 writes ReplicateKey of key mrk-.* is missing from the event log .*"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tc.setup.regions = []string{east, west}
				s, i := tc.setup.start(t), newInvocation()
				if tc.before != nil {
					tc.before(s, i)
				}
				wantLogged(t, s.recording(func() { tc.use(s, i) }), tc.want)
			})
		})
	}
}

// The rule lost-response turns deduplication off for the attempt that it hits, and for no other.
func TestRetriesAroundLostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOneNode(t, operate.Retention{})
		text := s.recording(func() {
			i := newInvocation()
			i.send(s, "")
			i.loseResponse(s)
			i.send(s, "")
		})

		for _, v := range clients.CheckAll(parse(t, text), clients.Options{}) {
			if !v.OK() {
				t.Error(v)
			}
		}
	})
}

func startOneNode(t *testing.T, retention operate.Retention) server {
	return server{t: t, Cluster: bubbletest.New(t, bubbletest.Options{
		Options: operate.Options{Regions: []string{east}, Nodes: 1, Retention: retention},
		Change:  func(c *node.Config) { c.ArchivePace.Bytes = 1 },
	})}
}

// A write's idempotency key covers its body. Without an invocation ID, a reader could test guesses of the credential.
func TestLoggedCustomKeyStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const host = "xks.example.com"
		s := startOneNode(t, operate.Retention{})
		proxies := &xksproxy.Fleet{Dir: s.Dir, Network: s.Program.Network}
		defer proxies.Close()
		kmstest.OK(t, proxies.Change(host, func(*xksproxy.Settings) error { return nil }))

		text := s.recording(func() {
			user := s.KMS(east)
			store := testkit.CreateExternalStore(user, s.Dir.XKSProxy(host))
			testkit.ConnectStore(user, store)
			testkit.AwaitConnected(user, store)
			testkit.CreateExternalKey(user, store, "key-1")
			s.ok(east, "DisconnectCustomKeyStore", input{"CustomKeyStoreId": store}) // has no invocation ID
		})
		wantLogged(t, text, "ok 4 writes")
		if got := bytes.Count(text, []byte(`"idempotency"`)); got != 2*3 {
			t.Errorf("the recording has %d idempotency keys, want two for each write with an invocation ID:\n%s", got, text)
		}
	})
}

func TestLoggedArchive(t *testing.T) {
	t.Parallel()
	for want, deleted := range map[string]bool{
		"ok 6 writes": false,
		"ok 3 writes 3 unjudged: the write may be in a part of the event log that is no longer available": true,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := startOneNode(t, operate.Retention{KeepEvents: "1d"})
			wantLogged(t, s.recording(func() {
				s.create(input{})
				s.create(input{})
				s.advance(3 * day)
				for range 4 {
					time.Sleep(11 * time.Second) // the node archives one record, and deletes it with the next write
					s.create(input{})
				}
				if deleted {
					kmstest.OK(t, os.RemoveAll(s.Dir.Archive(s.File)))
				}
			}), want)
		})
	}
}

// The limit is the size that the requests would have in a recording of release 1.3.0.
func TestAddedBytesDoNotFillRecording(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOneNode(t, operate.Retention{})
		write := func() {
			for range 20 {
				s.want(kmsapi.NotFoundException, east, "DisableKey", input{"KeyId": uuid.NewString()}, newInvocation().headers()...)
			}
		}
		added := regexp.MustCompile(`,"(requestId|idempotency)":"[^"]*"|.*"log":.*\n`)
		limit := len(added.ReplaceAll(s.recording(write), nil)) * 105 / 100

		file := filepath.Join(t.TempDir(), "run.jsonl")
		_, err := recorder.Start(t.Context(), s.Client(), file, int64(limit))
		kmstest.OK(t, err)
		write()
		last, err := recorder.Stop(t.Context(), s.Client())
		kmstest.OK(t, err)
		if last.Full {
			t.Errorf("the recording is full at %d bytes, with a limit of %d", last.Bytes, limit)
		}
		text, err := os.ReadFile(file)
		kmstest.OK(t, err)
		wantLogged(t, text, "unjudged 0 writes 20 unjudged: .* would exceed the recording's size limit")
	})
}

// The clients of chaos record their own requests. This one never sees the ID of the attempt that was executed.
func TestLoggedAtClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startOneNode(t, operate.Retention{})
		var text bytes.Buffer
		rec, err := history.NewRecorder(&text, history.Header{})
		kmstest.OK(t, err)
		s.KMS(east).Trying(2).With(func(o *kms.Options) {
			o.APIOptions = append(o.APIOptions, rec.Middleware(history.Client{Name: "c", Region: east}))
			o.HTTPClient = &losesFirstResponse{next: o.HTTPClient}
		}).Make(false)
		recording.RecordFinalLog(t.Context(), s.Client(), rec, rec.TakeWrites(), recording.FinalLogOptions{})
		kmstest.OK(t, rec.Close())
		wantLogged(t, text.Bytes(), "ok 1 writes")
	})
}

type losesFirstResponse struct {
	next kms.HTTPClient
	lost bool
}

func (l *losesFirstResponse) Do(r *http.Request) (*http.Response, error) {
	response, err := l.next.Do(r)
	if err != nil || l.lost {
		return response, err
	}
	l.lost = true
	return nil, errors.Join(errors.New("the response was lost"), response.Body.Close())
}

func TestNewKeyHasRequestedKind(t *testing.T) {
	create := func(in input) func(server) { return func(s server) { s.create(in) } }
	mac := input{"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}
	signing := input{"CustomerMasterKeySpec": "ECC_NIST_P256", "KeyUsage": "SIGN_VERIFY"}
	runEdited(t, setup{}, map[string]editedCase{
		"spec": {
			create(mac), editLast(func(e *history.Entry) { e.Response.Spec = "HMAC_512" }),
			"CreateKey of a HMAC_256 key for GENERATE_VERIFY_MAC returned a single-Region HMAC_512 key",
		},
		"usage": {
			create(signing), editLast(func(e *history.Entry) { e.Response.Usage = "KEY_AGREEMENT" }),
			"for SIGN_VERIFY returned .* for KEY_AGREEMENT",
		},
		"an earlier release": {create(mac), func(h *history.History) {
			h.Header.Detail = 2
			h.Entries[0].Request = history.Request{}
		}, "converged +unjudged"},
	})
}
