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
func (k *storeTester) serve() *types.XksProxyAuthenticationCredentialType {
	k.t.Helper()
	p, err := xksproxy.Open(k.proxy, "xks.example.com", slog.New(slog.DiscardHandler))
	ok(k.t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(k.t, err)
	ctx, ended := k.t.Context(), make(chan error, 1)
	go func() { ended <- p.Serve(ctx, l) }()
	t := k.t // the next subtest overwrites k.t
	t.Cleanup(func() { ok(t, <-ended) })
	ok(k.t, p.Route(l.Addr().String()).Save(k.routes, p.Host))
	c := p.Settings().Credentials[0]
	return &types.XksProxyAuthenticationCredentialType{AccessKeyId: new(c.AccessKeyID), RawSecretAccessKey: new(c.Secret)}
}

// fault injects a fault into the XKS proxy while f runs.
func (k *storeTester) fault(fault xksproxy.Fault, f func()) {
	k.t.Helper()
	for _, now := range []xksproxy.Fault{fault, ""} {
		ok(k.t, xksproxy.Change(k.proxy, func(s *xksproxy.Settings) error {
			s.Fault = now
			return nil
		}))
		if now != "" {
			f()
		}
	}
}

// addDeadRoutes routes the given proxy host names to a closed port.
func (k *storeTester) addDeadRoutes(hosts ...string) {
	k.t.Helper()
	for _, host := range hosts {
		ok(k.t, xks.Route{Address: "127.0.0.1:1"}.Save(k.routes, host))
	}
}

func (k *storeTester) awaitState(id *string, state types.ConnectionStateType) *types.CustomKeyStoresListEntry {
	k.t.Helper()
	var entry types.CustomKeyStoresListEntry
	k.fx.cluster.Eventually("the store is "+string(state), func() bool {
		out := must[kms.DescribeCustomKeyStoresOutput](k.t)(k.client.DescribeCustomKeyStores(k.t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreId: id}))
		entry = out.CustomKeyStores[0]
		return entry.ConnectionState == state
	})
	return &entry
}

func (k *storeTester) connect(id *string) {
	k.t.Helper()
	must[kms.ConnectCustomKeyStoreOutput](k.t)(k.client.ConnectCustomKeyStore(k.t.Context(), &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: id}))
}

func (k *storeTester) disconnect(id *string) {
	k.t.Helper()
	must[kms.DisconnectCustomKeyStoreOutput](k.t)(k.client.DisconnectCustomKeyStore(k.t.Context(), &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: id}))
	k.awaitState(id, types.ConnectionStateTypeDisconnected)
}

// wantError checks that the operation for the input's type fails with the error code.
func (k *storeTester) wantError(code string, in any) {
	k.t.Helper()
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
	fails(k.t, k.client, operation, code, in)
}

const (
	vpcHere      = "com.amazonaws.vpce.us-east-1.vpce-svc-1"
	vpcElsewhere = "com.amazonaws.vpce.eu-west-1.vpce-svc-1"
)

func (k *storeTester) external(t *testing.T, credential *types.XksProxyAuthenticationCredentialType) {
	k.t = t
	k.addDeadRoutes("silent.example.com", "private.example.com")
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
	k.wantError("XksProxyIncorrectAuthenticationCredential", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	k.wantError("XksProxyInvalidConfiguration", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	k.wantError("XksProxyUriUnreachable", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	k.wantError("XksProxyVpcEndpointServiceNotFound", private("private", "unknown.example.com", vpcHere))
	k.wantError("XksProxyVpcEndpointServiceInvalidConfiguration", private("private", "private.example.com", vpcElsewhere))
	same := func(*kms.CreateCustomKeyStoreInput) {}
	k.fault(xksproxy.Garbage, func() { k.wantError("XksProxyInvalidResponse", external(same)) })

	store := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), external(same))).CustomKeyStoreId
	must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), private("private", "private.example.com", vpcHere))) // a VPC endpoint's proxy need not be reachable yet
	k.wantError("CustomKeyStoreNameInUse", external(same))
	k.wantError("XksProxyUriInUse", external(func(in *kms.CreateCustomKeyStoreInput) { in.CustomKeyStoreName = new("again") }))
	k.wantError("XksProxyUriEndpointInUse", private("again", "xks.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	k.wantError("XksProxyVpcEndpointServiceInUse", private("again", "unknown.example.com", vpcHere))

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
	k.wantError("CustomKeyStoreNameInUse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.NewCustomKeyStoreName = new("private") }))
	k.wantError("XksProxyIncorrectAuthenticationCredential", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	k.wantError("XksProxyInvalidConfiguration", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	k.wantError("XksProxyUriUnreachable", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	k.wantError("XksProxyUriInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/private/kms/xks/v1")
	}))
	k.wantError("XksProxyUriEndpointInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/other/kms/xks/v1")
	}))
	k.wantError("XksProxyVpcEndpointServiceInUse", toVPC("unknown.example.com", vpcHere))
	k.wantError("XksProxyVpcEndpointServiceNotFound", toVPC("unknown.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	k.wantError("XksProxyVpcEndpointServiceInvalidConfiguration", toVPC("silent.example.com", vpcElsewhere))
	unreachable := toVPC("silent.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2")
	unreachable.NewCustomKeyStoreName, unreachable.XksProxyUriPath, unreachable.XksProxyAuthenticationCredential = new("moved"), new("/moved/kms/xks/v1"), wrong
	back := update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyConnectivity, in.XksProxyUriEndpoint, in.XksProxyUriPath = types.XksProxyConnectivityTypePublicEndpoint, new("https://xks.example.com"), new("/kms/xks/v1")
		in.XksProxyAuthenticationCredential = credential
	})
	for _, in := range []*kms.UpdateCustomKeyStoreInput{unreachable, back} {
		must[kms.UpdateCustomKeyStoreOutput](t)(k.client.UpdateCustomKeyStore(t.Context(), in))
	}
	moved := must[kms.DescribeCustomKeyStoresOutput](t)(k.client.DescribeCustomKeyStores(t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("moved")})).CustomKeyStores[0]
	equal(t, "the store that was moved and came back", *moved.XksProxyConfiguration.UriEndpoint+*moved.XksProxyConfiguration.AccessKeyId, "https://xks.example.com"+*credential.AccessKeyId)

	k.fault(xksproxy.Garbage, func() {
		k.wantError("XksProxyInvalidResponse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = credential }))
		k.connect(store)
		equal(t, "ConnectionErrorCode", k.awaitState(store, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyInvalidResponse)
	})

	key := func(id string) *kms.CreateKeyInput {
		return &kms.CreateKeyInput{Origin: types.OriginTypeExternalKeyStore, CustomKeyStoreId: store, XksKeyId: new(id)}
	}
	k.wantError("CustomKeyStoreInvalidState", key("key-1"))
	k.wantError("CustomKeyStoreInvalidState", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	k.disconnect(store)
	k.connect(store)
	k.awaitState(store, types.ConnectionStateTypeConnected)
	k.wantError("XksKeyNotFound", key("nobody"))
	ok(t, xksproxy.Change(k.proxy, func(s *xksproxy.Settings) error {
		s.Key("key-2").Disabled = true
		return nil
	}))
	k.wantError("XksKeyInvalidConfiguration", key("key-2"))
	created := create(t, k.client, *key("key-1"))
	equal(t, "the external key", *created.XksKeyConfiguration.Id, "key-1")
	k.wantError("XksKeyAlreadyInUse", key("key-1"))
	k.wantError("UnsupportedOperation", &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store})
	k.wantError("CustomKeyStoreInvalidState", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: func() *string {
		encrypt := &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("xks")}
		blob := must[kms.EncryptOutput](t)(k.client.Encrypt(t.Context(), encrypt)).CiphertextBlob
		must[kms.DecryptOutput](t)(k.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob}))
		must[kms.ScheduleKeyDeletionOutput](t)(k.client.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: created.KeyId}))
		id := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), external(func(in *kms.CreateCustomKeyStoreInput) {
			k.addDeadRoutes("failing.example.com")
			in.CustomKeyStoreName, in.XksProxyUriEndpoint, in.XksProxyConnectivity = new("failing"), new("https://failing.example.com"), types.XksProxyConnectivityTypeVpcEndpointService
			in.XksProxyVpcEndpointServiceName = new("com.amazonaws.vpce.us-east-1.vpce-svc-3")
		}))).CustomKeyStoreId
		k.connect(id)
		equal(t, "ConnectionErrorCode", k.awaitState(id, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyNotReachable)
		return id
	}()})
	k.wantError("CustomKeyStoreHasCMKs", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: store})
}

func (k *storeTester) hsms(t *testing.T, dir string) {
	k.t = t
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
	k.wantError("CloudHsmClusterNotFound", input("hsm", nowhere, first.TrustAnchor))
	k.wantError("IncorrectTrustAnchor", input("hsm", first.ID, unrelated.TrustAnchor))
	k.wantError("CloudHsmClusterInvalidConfiguration", input("hsm", small.ID, small.TrustAnchor))
	store := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), input("hsm", first.ID, first.TrustAnchor))).CustomKeyStoreId
	k.wantError("CloudHsmClusterInUse", input("again", copied.ID, copied.TrustAnchor))

	update := func(id string) *kms.UpdateCustomKeyStoreInput {
		return &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: store, CloudHsmClusterId: new(id), KeyStorePassword: new(password)}
	}
	k.wantError("CloudHsmClusterNotFound", update(nowhere))
	k.wantError("CloudHsmClusterNotRelated", update(unrelated.ID))
	k.wantError("CloudHsmClusterInvalidConfiguration", update(copied.ID))
	must[kms.UpdateCustomKeyStoreOutput](t)(k.client.UpdateCustomKeyStore(t.Context(), update(first.ID)))

	random := &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store}
	k.wantError("CustomKeyStoreInvalidState", random)
	down(first, true, 0, 1)
	k.wantError("CloudHsmClusterInvalidConfiguration", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	down(first, false, 0)
	k.connect(store)
	k.awaitState(store, types.ConnectionStateTypeConnected)
	key := kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: store}
	k.wantError("CloudHsmClusterInvalidConfiguration", &key)
	k.wantError("CustomKeyStoreInvalidState", update(copied.ID))
	down(first, false, 1)
	created := create(t, k.client, key)
	equal(t, "the cluster", *created.CloudHsmClusterId, first.ID)
	equal(t, "random bytes", len(must[kms.GenerateRandomOutput](t)(k.client.GenerateRandom(t.Context(), random)).Plaintext), 8)
	encrypted := must[kms.EncryptOutput](t)(k.client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("hsm")}))
	decrypted := must[kms.DecryptOutput](t)(k.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: encrypted.CiphertextBlob}))
	equal(t, "the plaintext", string(decrypted.Plaintext), "hsm")
	k.wantError("UnsupportedOperation", &kms.GetKeyRotationStatusInput{KeyId: created.KeyId})
	k.wantError("UnsupportedOperation", &kms.ListKeyRotationsInput{KeyId: created.KeyId})
	k.disconnect(store)
	equal(t, "its key", describe(t, k.client, created.KeyId).KeyState, types.KeyStateUnavailable)
	k.wantError("KMSInvalidState", &kms.EncryptInput{KeyId: created.KeyId, Plaintext: []byte("hsm")})
	k.wantError("CustomKeyStoreInvalidState", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: store})

	deletion := &kms.ScheduleKeyDeletionInput{KeyId: created.KeyId}
	must[kms.ScheduleKeyDeletionOutput](t)(k.client.ScheduleKeyDeletion(t.Context(), deletion))
	spare := input("spare", unrelated.ID, unrelated.TrustAnchor)
	store = must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), spare)).CustomKeyStoreId
	_, err := k.client.DeleteCustomKeyStore(t.Context(), &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: store})
	ok(t, err)
}

func (k *storeTester) lists(t *testing.T) {
	k.t = t
	nobody := new("cks-1234567890abcdef0")
	k.wantError("CustomKeyStoreNotFound", &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.wantError("CustomKeyStoreNotFound", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.wantError("CustomKeyStoreNotFound", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.wantError("CustomKeyStoreNotFound", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.wantError("CustomKeyStoreNotFound", &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("nobody")})
	k.wantError("CustomKeyStoreNotFound", &kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: nobody})
	k.wantError("InvalidMarker", &kms.DescribeCustomKeyStoresInput{Marker: new("nothing")})

	count := 0
	pages := kms.NewDescribeCustomKeyStoresPaginator(k.client, &kms.DescribeCustomKeyStoresInput{Limit: new(int32(1))})
	for pages.HasMorePages() {
		page := must[kms.DescribeCustomKeyStoresOutput](t)(pages.NextPage(t.Context()))
		count += len(page.CustomKeyStores)
	}
	equal(t, "stores", count, 4)
	fill := func(i int) *kms.CreateCustomKeyStoreInput {
		host := string(rune('a'+i)) + ".example.com"
		k.addDeadRoutes(host)
		return &kms.CreateCustomKeyStoreInput{
			CustomKeyStoreName: new(host), CustomKeyStoreType: types.CustomKeyStoreTypeExternalKeyStore, XksProxyConnectivity: types.XksProxyConnectivityTypeVpcEndpointService,
			XksProxyUriEndpoint: new("https://" + host), XksProxyUriPath: new("/kms/xks/v1"), XksProxyVpcEndpointServiceName: new("com.amazonaws.vpce.us-east-1.vpce-svc-1" + string(rune('a'+i))),
			XksProxyAuthenticationCredential: &types.XksProxyAuthenticationCredentialType{AccessKeyId: new("ABCDEFGHIJKLMNOPQRST"), RawSecretAccessKey: new("0123456789012345678901234567890123456789012=")},
		}
	}
	var last *string
	for i := range 10 - count {
		last = must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), fill(i))).CustomKeyStoreId
	}
	k.wantError("LimitExceeded", fill(10))
	must[kms.DeleteCustomKeyStoreOutput](t)(k.client.DeleteCustomKeyStore(t.Context(), &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: last}))
}
