package xks_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

const host = "xks.example.com"

// store is a test fixture: a running XKS proxy and a client for it.
type store struct {
	*xks.Client
	settings keymanager.Settings
	options  xks.Options
	dir      string // the proxy's data directory
}

// newStore starts a proxy inside the current synctest bubble.
func newStore(t *testing.T) *store {
	t.Helper()
	s := &store{dir: filepath.Join(t.TempDir(), "proxy")}
	p, err := xksproxy.Open(s.dir, host, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	w, done := xksproxy.NewMemListener(), make(chan error)
	ctx, stop := context.WithCancel(t.Context())
	go func() { done <- p.Serve(ctx, w) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	routes := filepath.Join(t.TempDir(), "routes")
	if err := p.Route("127.0.0.1:8443").Save(routes, host); err != nil {
		t.Fatal(err)
	}
	access := p.Settings().Credentials[0]
	s.settings = keymanager.Settings{
		Region: "eu-west-1", Endpoint: "https://" + host, Path: p.Settings().Path, AccessKeyID: access.AccessKeyID, Secret: access.Secret,
	}
	s.options = xks.Options{Routes: routes, Dial: w.Dial}
	s.Client = xks.New(s.settings, s.options)
	t.Cleanup(func() { s.Client.Close() })
	return s
}

// change updates the running proxy's settings.
func (s *store) change(t *testing.T, change func(*xksproxy.Settings)) {
	t.Helper()
	if err := xksproxy.Change(s.dir, func(settings *xksproxy.Settings) error { change(settings); return nil }); err != nil {
		t.Fatal(err)
	}
}

func use(operation, key string) keymanager.Use {
	return keymanager.Use{Operation: operation, RequestID: "4112f4d6", Caller: "arn:aws:iam::111122223333:user/Alice", Key: key}
}

// want checks that err has the given kind, or is nil if kind is empty.
func want(t *testing.T, what string, err error, kind keymanager.Kind) {
	t.Helper()
	if keymanager.KindOf(err) != kind || (err == nil) != (kind == "") {
		t.Errorf("%s: got %v, want %q", what, err, kind)
	}
}

func TestEncryptDecryptRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newStore(t), t.Context()
		want(t, "check", s.Check(ctx, use(keymanager.ConnectStore, "")), "")
		want(t, "key", s.Key(ctx, use("CreateKey", "key-1")), "")
		want(t, "no key", s.Key(ctx, use("CreateKey", "key-9")), keymanager.KeyNotFound)

		longest, aad := bytes.Repeat([]byte("p"), keymanager.MaxPlaintext), bytes.Repeat([]byte("a"), keymanager.MaxAAD)
		sealed, err := s.Encrypt(ctx, use("Encrypt", "key-1"), longest, aad)
		if err != nil {
			t.Fatal(err)
		}
		if len(sealed) > len(longest)+keymanager.Overhead || bytes.Contains(sealed, longest[:16]) {
			t.Errorf("%d bytes from %d", len(sealed), len(longest))
		}
		s.change(t, func(st *xksproxy.Settings) { st.Key("key-1").Rotate() })
		opened, err := s.Decrypt(ctx, use("Decrypt", "key-1"), sealed, aad)
		if err != nil || !bytes.Equal(opened, longest) {
			t.Errorf("decrypted to %d bytes, %v", len(opened), err)
		}

		_, err = s.Decrypt(ctx, use("Decrypt", "key-1"), sealed, aad[1:])
		want(t, "other aad", err, keymanager.InvalidCiphertext)
		_, err = s.Decrypt(ctx, use("Decrypt", "key-2"), sealed, aad)
		want(t, "other key", err, keymanager.InvalidCiphertext)
		for i := range 40 { // version, metadata, IV and tag
			damaged := bytes.Clone(sealed)
			damaged[i] ^= 0x80
			_, err = s.Decrypt(ctx, use("Decrypt", "key-1"), damaged, aad)
			want(t, fmt.Sprintf("byte %d damaged", i), err, keymanager.InvalidCiphertext)
		}
	})
}

func TestCredentialsAreRotated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newStore(t), t.Context()
		next := xksproxy.Credential{AccessKeyID: "ABCDEFGHIJKLMNOPQRSTUVWXYZ", Secret: strings.Repeat("s", 43)}
		updated := s.settings
		updated.AccessKeyID, updated.Secret = next.AccessKeyID, next.Secret
		renewed := xks.New(updated, s.options)
		defer renewed.Close()
		want(t, "not yet known", renewed.Check(ctx, use(keymanager.UpdateStore, "")), keymanager.AuthenticationFailed)
		s.change(t, func(st *xksproxy.Settings) { st.Credentials = append(st.Credentials, next) })
		want(t, "old", s.Check(ctx, use(keymanager.HealthCheck, "")), "")
		want(t, "new", renewed.Check(ctx, use(keymanager.UpdateStore, "")), "")
		s.change(t, func(st *xksproxy.Settings) { st.Credentials = st.Credentials[1:] })
		want(t, "old, taken away", s.Check(ctx, use(keymanager.HealthCheck, "")), keymanager.AuthenticationFailed)
		want(t, "new, alone", renewed.Check(ctx, use(keymanager.HealthCheck, "")), "")
	})
}

// TestFaults injects each proxy fault and checks the client's errors and its recovery.
func TestFaults(t *testing.T) {
	fault := func(f xksproxy.Fault) func(*xksproxy.Settings) { return func(s *xksproxy.Settings) { s.Fault = f } }
	for _, tt := range []struct {
		name          string
		change        func(*xksproxy.Settings)
		check, crypto keymanager.Kind
	}{
		{"late", func(s *xksproxy.Settings) { s.DelayMillis = 251 }, keymanager.TimedOut, keymanager.TimedOut},
		{"just in time", func(s *xksproxy.Settings) { s.DelayMillis = 249 }, "", ""},
		{"down", fault(xksproxy.Down), keymanager.Unreachable, keymanager.Unreachable},
		{"no key manager", fault(xksproxy.Unavailable), keymanager.Unavailable, ""},
		{"a web page", fault(xksproxy.Garbage), keymanager.InvalidResponse, keymanager.InvalidResponse},
		{"no end", fault(xksproxy.Endless), keymanager.InvalidResponse, keymanager.InvalidResponse},
		{"a byte at a time", fault(xksproxy.Dripping), keymanager.TimedOut, keymanager.TimedOut},
		{"elsewhere", fault(xksproxy.Redirect), keymanager.InvalidResponse, keymanager.InvalidResponse},
		{"a bit flips", fault(xksproxy.Corrupt), "", keymanager.InvalidResponse},
		{"certificate expired", fault(xksproxy.Expired), keymanager.InvalidTLS, keymanager.InvalidTLS},
		{"certificate of nobody", fault(xksproxy.Foreign), keymanager.InvalidTLS, keymanager.InvalidTLS},
		{"certificate for another host", fault(xksproxy.Misnamed), keymanager.InvalidTLS, keymanager.InvalidTLS},
		{"key disabled", func(s *xksproxy.Settings) { s.Key("key-1").Disabled = true }, "", keymanager.KeyDisabled},
		{"key only decrypts", func(s *xksproxy.Settings) { s.Key("key-1").Usage = []string{xks.UsageDecrypt} }, "", keymanager.KeyUnsuitable},
		{"key gone", func(s *xksproxy.Settings) { s.Keys = s.Keys[1:] }, "", keymanager.KeyNotFound},
		{"another path", func(s *xksproxy.Settings) { s.Path = "/b" + s.Path }, keymanager.InvalidPath, keymanager.InvalidPath},
		{"complains", fault("ValidationException"), "", keymanager.InvalidResponse},
		{"throttles", fault("ThrottlingException"), keymanager.Throttled, keymanager.Throttled},
		{"denies", fault("AccessDeniedException"), "", keymanager.AccessDenied},
		{"cannot", fault("UnsupportedOperationException"), keymanager.Unsupported, keymanager.Unsupported},
		{"waits in vain", fault("DependencyTimeoutException"), keymanager.DependencyTimedOut, keymanager.DependencyTimedOut},
		{"breaks", fault("InternalException"), keymanager.Internal, keymanager.Internal},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, ctx := newStore(t), t.Context()
				encrypt := func() error {
					_, err := s.Encrypt(ctx, use("Encrypt", "key-1"), []byte("plaintext"), nil)
					return err
				}
				want(t, "before", encrypt(), "")
				var before xksproxy.Settings
				s.change(t, func(st *xksproxy.Settings) {
					before = *st
					key := *st.Key("key-1")
					before.Keys = append([]*xksproxy.Key{&key}, st.Keys[1:]...)
					tt.change(st)
				})
				for range 2 { // first on the existing connection, then on a new one
					start := time.Now()
					want(t, "check", s.Check(ctx, use(keymanager.HealthCheck, "")), tt.check)
					want(t, "encrypt", encrypt(), tt.crypto)
					if took := time.Since(start); took > 2*xks.Timeout {
						t.Errorf("two calls took %v", took)
					}
				}
				s.change(t, func(st *xksproxy.Settings) { *st = before })
				want(t, "after", encrypt(), "")
			})
		})
	}
}

// TestWrongKeyFailsOnDecrypt shows that a proxy using the wrong key goes undetected until Decrypt.
func TestWrongKeyFailsOnDecrypt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newStore(t), t.Context()
		s.change(t, func(st *xksproxy.Settings) { st.Fault = xksproxy.OtherKey })
		sealed, err := s.Encrypt(ctx, use("Encrypt", "key-1"), []byte("plaintext"), nil)
		want(t, "encrypt", err, "")
		s.change(t, func(st *xksproxy.Settings) { st.Fault = "" })
		_, err = s.Decrypt(ctx, use("Decrypt", "key-1"), sealed, nil)
		want(t, "decrypt", err, keymanager.InvalidCiphertext)
	})
}

// newCluster creates a cluster CA and returns a node's identity and the CA certificate in PEM.
func newCluster(t *testing.T) (*trust.Identity, []byte) {
	t.Helper()
	key := filepath.Join(t.TempDir(), "authority.key")
	root, err := trust.Create(key)
	if err != nil {
		t.Fatal(err)
	}
	node, err := trust.Open(key, root, trust.Name{Role: trust.Node, Node: "eu-west-1/1", ID: "1"})
	if err != nil {
		t.Fatal(err)
	}
	return node, trust.Bundle(root)
}

func TestMutualTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newStore(t), t.Context()
		file := filepath.Join(t.TempDir(), "kms.pem")
		authority, root := newCluster(t)
		otherCluster, _ := newCluster(t)
		if err := os.WriteFile(file, root, 0o600); err != nil {
			t.Fatal(err)
		}
		want(t, "before anybody asks", s.Check(ctx, use(keymanager.HealthCheck, "")), "")
		defer func() {
			want(t, "the old connection, without a certificate", s.Check(ctx, use(keymanager.HealthCheck, "")), keymanager.InvalidTLS)
		}()
		s.change(t, func(st *xksproxy.Settings) {
			st.ClientAuthority, st.ClientName = file, "cks.kms.eu-west-1.amazonaws.com"
		})
		for _, tt := range []struct {
			name      string
			authority *trust.Identity
			region    string
			want      keymanager.Kind
		}{
			{"KMS", authority, "eu-west-1", ""},
			{"KMS in another Region", authority, "us-east-1", keymanager.InvalidTLS},
			{"another authority", otherCluster, "eu-west-1", keymanager.InvalidTLS},
			{"no certificate", new(trust.Identity), "", keymanager.InvalidTLS},
		} {
			o, err := s.options, error(nil)
			if o.Certificate, err = tt.authority.ExternalClientCert(xks.KMSName(tt.region)); err != nil {
				t.Fatal(err)
			}
			client := xks.New(s.settings, o)
			want(t, tt.name, client.Check(ctx, use(keymanager.ConnectStore, "")), tt.want)
			client.Close()
		}
	})
}

// TestMalformedResponses checks that the client rejects invalid responses from an authenticated
// proxy.
func TestMalformedResponses(t *testing.T) {
	const (
		fleet     = `"ekmFleetDetails":[{"id":"1","model":"m","healthStatus":"ACTIVE"}]`
		names     = `"xksProxyVendor":"v","xksProxyModel":"m","ekmVendor":"v"`
		encrypted = `"ciphertext":"AAAA","initializationVector":"AAAAAAAAAAAAAAAA","authenticationTag":"AAAAAAAAAAAAAAAAAAAAAA=="`
	)
	for _, tt := range []struct {
		operation, body string
		want            string
	}{
		{"health", `{"xksProxyFleetSize":1,` + names + `,` + fleet + `,"more":{}}`, ""},
		{"health", `{"xksProxyFleetSize":0,` + names + `,` + fleet + `}`, "xksProxyFleetSize is 0"},
		{"health", `{"xksProxyFleetSize":"1",` + names + `,` + fleet + `}`, "xksProxyFleetSize: json"},
		{"health", `{"xksProxyFleetSize":1.5,` + names + `,` + fleet + `}`, "xksProxyFleetSize: json"},
		{"health", `{"XksProxyFleetSize":1,` + names + `,` + fleet + `}`, "missing required field xksProxyFleetSize"},
		{"health", `{"xksProxyFleetSize":1,` + fleet + `}`, "missing required field xksProxyVendor"},
		{"health", `{"xksProxyFleetSize":1,` + names + `,"ekmFleetDetails":[]}`, "0 entries"},
		{"health", `{"xksProxyFleetSize":1,` + names + `,"ekmFleetDetails":[{"id":"1","model":"m","healthStatus":"FINE"}]}`, `"FINE"`},
		{"health", `{"xksProxyFleetSize":1,` + names + `,"ekmFleetDetails":[7]}`, "ekmFleetDetails: not a JSON object"},
		{"health", `[]`, "not a JSON object"},
		{"health", ``, "not a JSON object"},
		{"health", strings.Repeat("[", 60000), "not a JSON object"},
		{"health", `{} {}`, "not a JSON object"},
		{"metadata", `{"keySpec":"AES_256","keyUsage":["ENCRYPT","DECRYPT","SIGN"],"keyStatus":"ENABLED"}`, ""},
		{"metadata", `{"keySpec":"AES_256","keyUsage":["ENCRYPT","DECRYPT"],"keyStatus":"enabled"}`, `keyStatus is "enabled"`},
		{"metadata", `{"keySpec":"AES_256","keyUsage":"ENCRYPT","keyStatus":"ENABLED"}`, "keyUsage: json"},
		{"metadata", `{"keySpec":"AES_128","keyUsage":["ENCRYPT","DECRYPT"],"keyStatus":"ENABLED"}`, "KeyUnsuitable"},
		{"metadata", `{"keySpec":"AES_256","keyUsage":["ENCRYPT","DECRYPT"` + strings.Repeat(`,"SIGN"`, 9) + `],"keyStatus":"ENABLED"}`, "11 entries"},
		{"encrypt", `{` + encrypted + `,"ciphertextDataIntegrityValue":"` + integrity + `"}`, ""},
		{"encrypt", `{` + encrypted + `}`, "ciphertextDataIntegrityValue does not match"},
		{"encrypt", `{` + strings.Replace(encrypted, `"AAAA"`, `"AAAAAAAA"`, 1) + `}`, "ciphertext has 6 bytes, not the 3"},
		{"encrypt", `{` + strings.Replace(encrypted, `"AAAA"`, `[0,0,0]`, 1) + `}`, "ciphertext: json"},
		{"encrypt", `{` + strings.Replace(encrypted, `"AAAA"`, `"AAA"`, 1) + `}`, "ciphertext: illegal base64"},
		{"encrypt", `{` + strings.Replace(encrypted, `"AAAAAAAAAAAAAAAA"`, `"AAAA"`, 1) + `}`, "initializationVector has neither"},
		{"encrypt", `{` + strings.Replace(encrypted, `"AAAAAAAAAAAAAAAAAAAAAA=="`, `"AAAA"`, 1) + `}`, "authenticationTag does not have"},
		{"encrypt", `{` + encrypted + `,"ciphertextMetadata":"` + strings.Repeat("AAAA", 7) + `"}`, "ciphertextMetadata is longer"},
		{"decrypt", `{"plaintext":"AAAA"}`, ""},
		{"decrypt", `{"plaintext":""}`, "plaintext has 0 bytes, not the 3"},
		{"decrypt", `{}`, "missing required field plaintext"},
		{"error", `{"errorName":"ThrottlingException","errorMessage":"line\nafter` + strings.Repeat("x", 60000) + `"}`, `ThrottlingException: "line\nafterxxx`},
		{"error", `{"errorName":"NoSuchException"}`, `unknown error "NoSuchException"`},
		{"error", `{"errorname":"ThrottlingException"}`, "missing required field errorName"},
	} {
		t.Run(tt.operation+" "+tt.want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client := clientFor(t, func(w http.ResponseWriter, _ *http.Request) {
					if tt.operation == "error" {
						w.WriteHeader(http.StatusTeapot)
					}
					fmt.Fprint(w, tt.body)
				})
				var err error
				switch tt.operation {
				case "health", "error":
					err = client.Check(t.Context(), use(keymanager.HealthCheck, ""))
				case "metadata":
					err = client.Key(t.Context(), use("CreateKey", "k"))
				case "encrypt":
					_, err = client.Encrypt(t.Context(), use("Encrypt", "k"), make([]byte, 3), nil)
				case "decrypt":
					sealed := append([]byte{1, 0, 12}, make([]byte, 12+16+3)...)
					_, err = client.Decrypt(t.Context(), use("Decrypt", "k"), sealed, nil)
				}
				got := fmt.Sprint(err)
				if tt.want == "" && err != nil {
					t.Errorf("error = %.1000q, want success", got)
				}
				if !strings.Contains(got, tt.want) {
					t.Errorf("error %.1000q lacks %q", got, tt.want)
				}
				if len(got) > 1000 {
					t.Errorf("the error has %d bytes, want at most 1000", len(got))
				}
				if strings.Contains(got, "\n") {
					t.Errorf("error %.1000q has several lines, want one", got)
				}
			})
		})
	}
}

// integrity is the SHA-256 of an all-zero 3-byte ciphertext, 12-byte IV and 16-byte tag.
const integrity = "/Qi+lXvaB9xSmtgQDfcy+c4Srj5CvNpqyr4SwC39aYk="

// clientFor returns a client connected to a fake proxy that runs handler.
func clientFor(t *testing.T, handler http.HandlerFunc) *xks.Client {
	t.Helper()
	authority, err := xks.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := authority.Issue(&x509.Certificate{DNSNames: []string{host}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	file, routes := filepath.Join(t.TempDir(), "authority.pem"), t.TempDir()
	if err := errors.Join(os.WriteFile(file, authority.PEM(), 0o600), xks.Route{Address: "a:1", Authority: file}.Save(routes, host)); err != nil {
		t.Fatal(err)
	}
	w, server := xksproxy.NewMemListener(), &http.Server{Handler: handler, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	go func() { _ = server.Serve(tls.NewListener(w, &tls.Config{Certificates: []tls.Certificate{*leaf}})) }()
	client := xks.New(keymanager.Settings{Endpoint: "https://" + host, Path: "/kms/xks/v1"}, xks.Options{Routes: routes, Dial: w.Dial})
	t.Cleanup(func() { client.Close(); server.Close() })
	return client
}

// TestRetryOnClosedIdleConnection checks that a request succeeds when the proxy closes a reused
// connection.
func TestRetryOnClosedIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		client := clientFor(t, func(w http.ResponseWriter, r *http.Request) {
			if calls++; calls == 2 {
				_, _ = io.Copy(io.Discard, r.Body)
				panic(http.ErrAbortHandler)
			}
			fmt.Fprint(w, `{"plaintext":"AAAA"}`)
		})
		for range 3 {
			_, err := client.Decrypt(t.Context(), use("Decrypt", "k"), append([]byte{1, 0, 12}, make([]byte, 12+16+3)...), nil)
			want(t, "decrypt", err, "")
			synctest.Wait() // wait for the connection to return to the idle pool
		}
	})
}

// TestVPCEndpointService checks that a VPC endpoint service requires a route and a matching Region.
func TestVPCEndpointService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.settings.VPCEndpointService = "com.amazonaws.vpce.eu-west-1.vpce-svc-1"
		sameRegion := xks.New(s.settings, s.options)
		defer sameRegion.Close()
		want(t, "a route", sameRegion.Check(t.Context(), use(keymanager.ConnectStore, "")), "")
		elsewhere := s.settings
		elsewhere.Region = "us-east-1"
		away := xks.New(elsewhere, s.options)
		defer away.Close()
		want(t, "another Region", away.Check(t.Context(), use(keymanager.ConnectStore, "")), keymanager.VPCServiceUnsuitable)
		s.options.Routes = t.TempDir()
		nowhere := xks.New(s.settings, s.options)
		defer nowhere.Close()
		want(t, "no route", nowhere.Check(t.Context(), use(keymanager.ConnectStore, "")), keymanager.VPCServiceNotFound)
	})
}

// TestUnresponsiveProxyLimitsConcurrency checks that few of 100 concurrent requests reach a hung
// proxy, that all time out promptly, and that all succeed once it recovers.
func TestUnresponsiveProxyLimitsConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		var limit, now atomic.Int64
		client := clientFor(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if limit.Store(max(limit.Load(), now.Add(1))); hangs.Load() {
				<-r.Context().Done()
			}
			now.Add(-1)
			fmt.Fprint(w, `{"plaintext":"AAAA"}`)
		})
		decrypt := func() error {
			_, err := client.Decrypt(t.Context(), use("Decrypt", "k"), append([]byte{1, 0, 12}, make([]byte, 12+16+3)...), nil)
			return err
		}
		all := func(kind keymanager.Kind) {
			t.Helper()
			var callers sync.WaitGroup
			for range 100 {
				callers.Go(func() {
					began := time.Now()
					want(t, "decrypt", decrypt(), kind)
					if waited := time.Since(began); waited > xks.Timeout {
						t.Errorf("a caller waited for %v", waited)
					}
				})
			}
			callers.Wait()
		}
		hangs.Store(true)
		want(t, "the first one", decrypt(), keymanager.TimedOut)
		synctest.Wait()
		limit.Store(0)
		all(keymanager.TimedOut)
		if limit.Load() > 20 { // above maxProbes, since the proxy notices disconnects late
			t.Errorf("%d calls were there at a time", limit.Load())
		}
		hangs.Store(false)
		synctest.Wait()
		all("")
	})
}

// TestRecoveryUnderSteadyLoad checks that requests succeed again after a proxy has timed out, although they never
// pause and need more than the eight connections that the client allows a proxy that is timing out.
func TestRecoveryUnderSteadyLoad(t *testing.T) {
	for _, latency := range []time.Duration{95 * time.Millisecond, 245 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				recovery := time.Now().Add(600 * time.Millisecond)
				client := clientFor(t, func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					var ready <-chan time.Time // never, until the proxy has recovered
					if time.Now().After(recovery) {
						ready = time.After(latency)
					}
					select {
					case <-ready:
						fmt.Fprint(w, `{"plaintext":"AAAA"}`)
					case <-r.Context().Done():
					}
				})
				sealed := append([]byte{1, 0, 12}, make([]byte, 12+16+3)...)

				const requests, checked = 200, 50
				errs := make([]error, requests)
				var callers sync.WaitGroup
				for i := range errs {
					callers.Go(func() { _, errs[i] = client.Decrypt(t.Context(), use("Decrypt", "k"), sealed, nil) })
					time.Sleep(10 * time.Millisecond)
				}
				callers.Wait()

				want(t, "the first request", errs[0], keymanager.TimedOut)
				for i := requests - checked; i < requests && !t.Failed(); i++ {
					want(t, fmt.Sprintf("request %d", i), errs[i], "")
				}
			})
		})
	}
}
