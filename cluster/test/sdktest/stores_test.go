package sdktest

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/region/customstore/hsm"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/customstore/xksproxy"
	"github.com/meridian-kms/meridian/region/node"
)

// storeTester tests custom key stores in us-east-1.
type storeTester struct {
	t      *testing.T
	fx     *fixture
	client *kms.Client
	routes string
	proxy  string // directory of the XKS proxy
}

// customKeyStores uses an XKS proxy and simulated HSM clusters to trigger every result of the
// custom key store operations.
func customKeyStores(t *testing.T, fx *fixture) {
	dir := fx.cluster.Dir
	k := &storeTester{t: t, fx: fx, client: fx.east, routes: dir.XKSRoutes(), proxy: filepath.Join(t.TempDir(), "proxy")}
	t.Run("external", func(t *testing.T) { k.external(t, k.serve()) })
	t.Run("hsm", func(t *testing.T) { k.hsms(t, dir.HSMs()) })
	t.Run("lists", k.lists)
}

// extendXKSTimeout lifts [xks.Timeout], which a request can exceed on a loaded machine. Package xks
// tests that limit in virtual time.
func extendXKSTimeout(c *node.Config) {
	open := c.KeyManagers
	options := xks.Options{
		Routes: c.Layout.XKSRoutes(),
		WithTimeout: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, time.Minute)
		},
	}
	c.KeyManagers = func(store keymanager.Settings) keymanager.Manager {
		if store.Cluster != "" { // an HSM cluster
			return open(store)
		}
		return xks.New(store, options)
	}
}

// serve starts the XKS proxy and returns its credential.
func (s *storeTester) serve() *types.XksProxyAuthenticationCredentialType {
	s.t.Helper()
	p, err := xksproxy.Open(s.proxy, "xks.example.com", slog.New(slog.DiscardHandler))
	ok(s.t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(s.t, err)
	ctx, ended := s.t.Context(), make(chan error, 1)
	go func() { ended <- p.Serve(ctx, l) }()
	t := s.t // the next subtest overwrites s.t
	t.Cleanup(func() { ok(t, <-ended) })
	ok(s.t, p.Route(l.Addr().String()).Save(s.routes, p.Host))
	c := p.Settings().Credentials[0]
	return &types.XksProxyAuthenticationCredentialType{AccessKeyId: new(c.AccessKeyID), RawSecretAccessKey: new(c.Secret)}
}

// fault injects a fault into the XKS proxy while f runs.
func (s *storeTester) fault(fault xksproxy.Fault, f func()) {
	s.t.Helper()
	for _, now := range []xksproxy.Fault{fault, ""} {
		ok(s.t, xksproxy.Change(s.proxy, func(s *xksproxy.Settings) error {
			s.Fault = now
			return nil
		}))
		if now != "" {
			f()
		}
	}
}

// addDeadRoutes routes the given proxy host names to a closed port.
func (s *storeTester) addDeadRoutes(hosts ...string) {
	s.t.Helper()
	for _, host := range hosts {
		ok(s.t, xks.Route{Address: "127.0.0.1:1"}.Save(s.routes, host))
	}
}

func (s *storeTester) awaitState(id *string, state types.ConnectionStateType) *types.CustomKeyStoresListEntry {
	s.t.Helper()
	var entry types.CustomKeyStoresListEntry
	s.fx.cluster.Eventually("the store is "+string(state), func() bool {
		out := must[kms.DescribeCustomKeyStoresOutput](s.t)(s.client.DescribeCustomKeyStores(s.t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreId: id}))
		entry = out.CustomKeyStores[0]
		return entry.ConnectionState == state
	})
	return &entry
}

func (s *storeTester) connect(id *string) {
	s.t.Helper()
	must[kms.ConnectCustomKeyStoreOutput](s.t)(s.client.ConnectCustomKeyStore(s.t.Context(), &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: id}))
}

func (s *storeTester) disconnect(id *string) {
	s.t.Helper()
	must[kms.DisconnectCustomKeyStoreOutput](s.t)(s.client.DisconnectCustomKeyStore(s.t.Context(), &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: id}))
	s.awaitState(id, types.ConnectionStateTypeDisconnected)
}

// wantError checks that the operation for the input's type fails with the error code.
func (s *storeTester) wantError(code string, in any) {
	s.t.Helper()
	operation := ""
	switch in.(type) {
	case *kms.CreateCustomKeyStoreInput:
		operation = "CreateCustomKeyStore"
	case *kms.UpdateCustomKeyStoreInput:
		operation = "UpdateCustomKeyStore"
	case *kms.ConnectCustomKeyStoreInput:
		operation = "ConnectCustomKeyStore"
	case *kms.DisconnectCustomKeyStoreInput:
		operation = "DisconnectCustomKeyStore"
	case *kms.DeleteCustomKeyStoreInput:
		operation = "DeleteCustomKeyStore"
	case *kms.DescribeCustomKeyStoresInput:
		operation = "DescribeCustomKeyStores"
	case *kms.CreateKeyInput:
		operation = "CreateKey"
	case *kms.GenerateRandomInput:
		operation = "GenerateRandom"
	case *kms.GetKeyRotationStatusInput:
		operation = "GetKeyRotationStatus"
	case *kms.ListKeyRotationsInput:
		operation = "ListKeyRotations"
	case *kms.EncryptInput:
		operation = "Encrypt"
	}
	fails(s.t, s.client, operation, code, in)
}

const (
	vpcHere      = "com.amazonaws.vpce.us-east-1.vpce-svc-1"
	vpcElsewhere = "com.amazonaws.vpce.eu-west-1.vpce-svc-1"
)

func (s *storeTester) external(t *testing.T, credential *types.XksProxyAuthenticationCredentialType) {
	s.t = t
	s.addDeadRoutes("silent.example.com", "private.example.com")
	wrong := &types.XksProxyAuthenticationCredentialType{AccessKeyId: credential.AccessKeyId, RawSecretAccessKey: new("0123456789012345678901234567890123456789012=")}
	external := func(change func(*kms.CreateCustomKeyStoreInput)) *kms.CreateCustomKeyStoreInput {
		in := &kms.CreateCustomKeyStoreInput{
			CustomKeyStoreName: new("external"), CustomKeyStoreType: types.CustomKeyStoreTypeExternalKeyStore, XksProxyConnectivity: types.XksProxyConnectivityTypePublicEndpoint,
			XksProxyUriEndpoint: new("https://xks.example.com"), XksProxyUriPath: new("/kms/xks/v1"), XksProxyAuthenticationCredential: credential,
		}
		change(in)
		return in
	}
	private := func(name, host, service string) *kms.CreateCustomKeyStoreInput {
		return external(func(in *kms.CreateCustomKeyStoreInput) {
			in.CustomKeyStoreName, in.XksProxyUriEndpoint, in.XksProxyConnectivity = new(name), new("https://"+host), types.XksProxyConnectivityTypeVpcEndpointService
			in.XksProxyUriPath, in.XksProxyVpcEndpointServiceName, in.XksProxyVpcEndpointServiceOwner = new("/private/kms/xks/v1"), new(service), new(account)
		})
	}
	s.wantError("XksProxyIncorrectAuthenticationCredential", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	s.wantError("XksProxyInvalidConfiguration", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	s.wantError("XksProxyUriUnreachable", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	s.wantError("XksProxyVpcEndpointServiceNotFound", private("private", "unknown.example.com", vpcHere))
	s.wantError("XksProxyVpcEndpointServiceInvalidConfiguration", private("private", "private.example.com", vpcElsewhere))
	same := func(*kms.CreateCustomKeyStoreInput) {}
	s.fault(xksproxy.Garbage, func() { s.wantError("XksProxyInvalidResponse", external(same)) })

	store := must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), external(same))).CustomKeyStoreId
	must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), private("private", "private.example.com", vpcHere))) // a VPC endpoint's proxy need not be reachable yet
	s.wantError("CustomKeyStoreNameInUse", external(same))
	s.wantError("XksProxyUriInUse", external(func(in *kms.CreateCustomKeyStoreInput) { in.CustomKeyStoreName = new("again") }))
	s.wantError("XksProxyUriEndpointInUse", private("again", "xks.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	s.wantError("XksProxyVpcEndpointServiceInUse", private("again", "unknown.example.com", vpcHere))

	update := func(change func(*kms.UpdateCustomKeyStoreInput)) *kms.UpdateCustomKeyStoreInput {
		in := &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: store}
		change(in)
		return in
	}
	toVPC := func(host, service string) *kms.UpdateCustomKeyStoreInput {
		return update(func(in *kms.UpdateCustomKeyStoreInput) {
			in.XksProxyConnectivity, in.XksProxyUriEndpoint = types.XksProxyConnectivityTypeVpcEndpointService, new("https://"+host)
			in.XksProxyVpcEndpointServiceName, in.XksProxyVpcEndpointServiceOwner = new(service), new(account)
		})
	}
	s.wantError("CustomKeyStoreNameInUse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.NewCustomKeyStoreName = new("private") }))
	s.wantError("XksProxyIncorrectAuthenticationCredential", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	s.wantError("XksProxyInvalidConfiguration", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	s.wantError("XksProxyUriUnreachable", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	s.wantError("XksProxyUriInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/private/kms/xks/v1")
	}))
	s.wantError("XksProxyUriEndpointInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/other/kms/xks/v1")
	}))
	s.wantError("XksProxyVpcEndpointServiceInUse", toVPC("unknown.example.com", vpcHere))
	s.wantError("XksProxyVpcEndpointServiceNotFound", toVPC("unknown.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	s.wantError("XksProxyVpcEndpointServiceInvalidConfiguration", toVPC("silent.example.com", vpcElsewhere))
	unreachable := toVPC("silent.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2")
	unreachable.NewCustomKeyStoreName, unreachable.XksProxyUriPath, unreachable.XksProxyAuthenticationCredential = new("moved"), new("/moved/kms/xks/v1"), wrong
	back := update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyConnectivity, in.XksProxyUriEndpoint, in.XksProxyUriPath = types.XksProxyConnectivityTypePublicEndpoint, new("https://xks.example.com"), new("/kms/xks/v1")
		in.XksProxyAuthenticationCredential = credential
	})
	for _, in := range []*kms.UpdateCustomKeyStoreInput{unreachable, back} {
		must[kms.UpdateCustomKeyStoreOutput](t)(s.client.UpdateCustomKeyStore(t.Context(), in))
	}
	moved := must[kms.DescribeCustomKeyStoresOutput](t)(s.client.DescribeCustomKeyStores(t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("moved")})).CustomKeyStores[0]
	equal(t, "the store that was moved and came back", *moved.XksProxyConfiguration.UriEndpoint+*moved.XksProxyConfiguration.AccessKeyId, "https://xks.example.com"+*credential.AccessKeyId)

	s.fault(xksproxy.Garbage, func() {
		s.wantError("XksProxyInvalidResponse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = credential }))
		s.connect(store)
		equal(t, "ConnectionErrorCode", s.awaitState(store, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyInvalidResponse)
	})

	key := func(id string) *kms.CreateKeyInput {
		return &kms.CreateKeyInput{Origin: types.OriginTypeExternalKeyStore, CustomKeyStoreId: store, XksKeyId: new(id)}
	}
	s.wantError("CustomKeyStoreInvalidState", key("key-1"))
	s.wantError("CustomKeyStoreInvalidState", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	s.disconnect(store)
	s.connect(store)
	s.awaitState(store, types.ConnectionStateTypeConnected)
	s.wantError("XksKeyNotFound", key("nobody"))
	ok(t, xksproxy.Change(s.proxy, func(s *xksproxy.Settings) error {
		s.Key("key-2").Disabled = true
		return nil
	}))
	s.wantError("XksKeyInvalidConfiguration", key("key-2"))
	created := create(t, s.client, *key("key-1"))
	equal(t, "the external key", *created.XksKeyConfiguration.Id, "key-1")
	s.wantError("XksKeyAlreadyInUse", key("key-1"))
	s.wantError("UnsupportedOperation", &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store})
	s.wantError("CustomKeyStoreInvalidState", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: func() *string {
		encrypt := &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("xks")}
		blob := must[kms.EncryptOutput](t)(s.client.Encrypt(t.Context(), encrypt)).CiphertextBlob
		must[kms.DecryptOutput](t)(s.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob}))
		must[kms.ScheduleKeyDeletionOutput](t)(s.client.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: created.KeyId}))
		id := must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), external(func(in *kms.CreateCustomKeyStoreInput) {
			s.addDeadRoutes("failing.example.com")
			in.CustomKeyStoreName, in.XksProxyUriEndpoint, in.XksProxyConnectivity = new("failing"), new("https://failing.example.com"), types.XksProxyConnectivityTypeVpcEndpointService
			in.XksProxyVpcEndpointServiceName = new("com.amazonaws.vpce.us-east-1.vpce-svc-3")
		}))).CustomKeyStoreId
		s.connect(id)
		equal(t, "ConnectionErrorCode", s.awaitState(id, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyNotReachable)
		return id
	}()})
	s.wantError("CustomKeyStoreHasCMKs", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: store})
}

func (s *storeTester) hsms(t *testing.T, dir string) {
	s.t = t
	const password = "a password of kmsuser"
	cluster := func(backupOf string, zones int) *hsm.Cluster {
		c, err := hsm.Create(dir, "us-east-1", backupOf, password, zones)
		ok(t, err)
		return c
	}
	first, unrelated, small := cluster("", 2), cluster("", 2), cluster("", 1)
	copied := cluster(first.ID, 1)
	down := func(c *hsm.Cluster, down bool, hsms ...int) {
		ok(t, hsm.Change(dir, c.ID, func(c *hsm.Cluster) error {
			for _, i := range hsms {
				c.HSMs[i].Down = down
			}
			return nil
		}))
	}
	input := func(name, id, anchor string) *kms.CreateCustomKeyStoreInput {
		return &kms.CreateCustomKeyStoreInput{
			CustomKeyStoreName: new(name), CustomKeyStoreType: types.CustomKeyStoreTypeAwsCloudhsm, CloudHsmClusterId: new(id), KeyStorePassword: new(password), TrustAnchorCertificate: new(anchor),
		}
	}
	const nowhere = "cluster-aaaaaaaaaaa"
	s.wantError("CloudHsmClusterNotFound", input("hsm", nowhere, first.TrustAnchor))
	s.wantError("IncorrectTrustAnchor", input("hsm", first.ID, unrelated.TrustAnchor))
	s.wantError("CloudHsmClusterInvalidConfiguration", input("hsm", small.ID, small.TrustAnchor))
	store := must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), input("hsm", first.ID, first.TrustAnchor))).CustomKeyStoreId
	s.wantError("CloudHsmClusterInUse", input("again", copied.ID, copied.TrustAnchor))

	update := func(id string) *kms.UpdateCustomKeyStoreInput {
		return &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: store, CloudHsmClusterId: new(id), KeyStorePassword: new(password)}
	}
	s.wantError("CloudHsmClusterNotFound", update(nowhere))
	s.wantError("CloudHsmClusterNotRelated", update(unrelated.ID))
	s.wantError("CloudHsmClusterInvalidConfiguration", update(copied.ID))
	must[kms.UpdateCustomKeyStoreOutput](t)(s.client.UpdateCustomKeyStore(t.Context(), update(first.ID)))

	random := &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store}
	s.wantError("CustomKeyStoreInvalidState", random)
	down(first, true, 0, 1)
	s.wantError("CloudHsmClusterInvalidConfiguration", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	down(first, false, 0)
	s.connect(store)
	s.awaitState(store, types.ConnectionStateTypeConnected)
	key := kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: store}
	s.wantError("CloudHsmClusterInvalidConfiguration", &key)
	s.wantError("CustomKeyStoreInvalidState", update(copied.ID))
	down(first, false, 1)
	created := create(t, s.client, key)
	equal(t, "the cluster", *created.CloudHsmClusterId, first.ID)
	equal(t, "random bytes", len(must[kms.GenerateRandomOutput](t)(s.client.GenerateRandom(t.Context(), random)).Plaintext), 8)
	encrypted := must[kms.EncryptOutput](t)(s.client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("hsm")}))
	decrypted := must[kms.DecryptOutput](t)(s.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: encrypted.CiphertextBlob}))
	equal(t, "the plaintext", string(decrypted.Plaintext), "hsm")
	s.wantError("UnsupportedOperation", &kms.GetKeyRotationStatusInput{KeyId: created.KeyId})
	s.wantError("UnsupportedOperation", &kms.ListKeyRotationsInput{KeyId: created.KeyId})
	s.disconnect(store)
	equal(t, "its key", describe(t, s.client, created.KeyId).KeyState, types.KeyStateUnavailable)
	s.wantError("KMSInvalidState", &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("hsm")})
	s.wantError("CustomKeyStoreInvalidState", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: store})

	deletion := &kms.ScheduleKeyDeletionInput{KeyId: created.KeyId}
	must[kms.ScheduleKeyDeletionOutput](t)(s.client.ScheduleKeyDeletion(t.Context(), deletion))
	spare := input("spare", unrelated.ID, unrelated.TrustAnchor)
	store = must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), spare)).CustomKeyStoreId
	_, err := s.client.DeleteCustomKeyStore(t.Context(), &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: store})
	ok(t, err)
}

func (s *storeTester) lists(t *testing.T) {
	s.t = t
	nobody := new("cks-1234567890abcdef0")
	s.wantError("CustomKeyStoreNotFound", &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: nobody})
	s.wantError("CustomKeyStoreNotFound", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	s.wantError("CustomKeyStoreNotFound", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	s.wantError("CustomKeyStoreNotFound", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: nobody})
	s.wantError("CustomKeyStoreNotFound", &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("nobody")})
	s.wantError("CustomKeyStoreNotFound", &kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: nobody})
	s.wantError("InvalidMarker", &kms.DescribeCustomKeyStoresInput{Marker: new("nothing")})

	count := 0
	pages := kms.NewDescribeCustomKeyStoresPaginator(s.client, &kms.DescribeCustomKeyStoresInput{Limit: new(int32(1))})
	for pages.HasMorePages() {
		page := must[kms.DescribeCustomKeyStoresOutput](t)(pages.NextPage(t.Context()))
		count += len(page.CustomKeyStores)
	}
	equal(t, "stores", count, 4)
	fill := func(i int) *kms.CreateCustomKeyStoreInput {
		host := string(rune('a'+i)) + ".example.com"
		s.addDeadRoutes(host)
		return &kms.CreateCustomKeyStoreInput{
			CustomKeyStoreName: new(host), CustomKeyStoreType: types.CustomKeyStoreTypeExternalKeyStore, XksProxyConnectivity: types.XksProxyConnectivityTypeVpcEndpointService,
			XksProxyUriEndpoint: new("https://" + host), XksProxyUriPath: new("/kms/xks/v1"), XksProxyVpcEndpointServiceName: new("com.amazonaws.vpce.us-east-1.vpce-svc-1" + string(rune('a'+i))),
			XksProxyAuthenticationCredential: &types.XksProxyAuthenticationCredentialType{AccessKeyId: new("ABCDEFGHIJKLMNOPQRST"), RawSecretAccessKey: new("0123456789012345678901234567890123456789012=")},
		}
	}
	var last *string
	for i := range 10 - count {
		last = must[kms.CreateCustomKeyStoreOutput](t)(s.client.CreateCustomKeyStore(t.Context(), fill(i))).CustomKeyStoreId
	}
	s.wantError("LimitExceeded", fill(10))
	must[kms.DeleteCustomKeyStoreOutput](t)(s.client.DeleteCustomKeyStore(t.Context(), &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: last}))
}
