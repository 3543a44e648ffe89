package sdktest

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/xksproxy"
	"github.com/meridian-kms/meridian/region/hsm"
	"github.com/meridian-kms/meridian/region/xks"
)

// keeper makes and changes custom key stores of us-east-1.
type keeper struct {
	t      *testing.T
	w      *world
	client *kms.Client
	routes string
	proxy  string // the folder of the proxy
}

// customKeyStores has a proxy and clusters of HSMs, and provokes with them whatever an operation on custom key stores can answer.
func customKeyStores(t *testing.T, w *world) {
	dir := w.cluster.Dir
	k := &keeper{t: t, w: w, client: w.east, routes: dir.XKSRoutes(), proxy: filepath.Join(t.TempDir(), "proxy")}
	t.Run("external", func(t *testing.T) { k.external(t, k.serve()) })
	t.Run("hsm", func(t *testing.T) { k.hsms(t, dir.HSMs()) })
	t.Run("lists", k.lists)
}

// serve starts the proxy and returns its credential.
func (k *keeper) serve() *types.XksProxyAuthenticationCredentialType {
	k.t.Helper()
	p, err := xksproxy.Open(k.proxy, "xks.example.com", slog.New(slog.DiscardHandler))
	ok(k.t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	ok(k.t, err)
	ctx, ended := k.t.Context(), make(chan error, 1)
	go func() { ended <- p.Serve(ctx, l) }()
	t := k.t // the next subtest puts its own there
	t.Cleanup(func() { ok(t, <-ended) })
	ok(k.t, p.Route(l.Addr().String()).Save(k.routes, p.Host))
	c := p.Settings().Credentials[0]
	return &types.XksProxyAuthenticationCredentialType{AccessKeyId: new(c.AccessKeyID), RawSecretAccessKey: new(c.Secret)}
}

// fault gives the proxy a fault for as long as f runs.
func (k *keeper) fault(fault xksproxy.Fault, f func()) {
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

// leadNowhere makes a host known at which nobody answers.
func (k *keeper) leadNowhere(hosts ...string) {
	k.t.Helper()
	for _, host := range hosts {
		ok(k.t, xks.Route{Address: "127.0.0.1:1"}.Save(k.routes, host))
	}
}

func (k *keeper) become(id *string, state types.ConnectionStateType) *types.CustomKeyStoresListEntry {
	k.t.Helper()
	var entry types.CustomKeyStoresListEntry
	k.w.cluster.Eventually("the store is "+string(state), func() bool {
		out := must[kms.DescribeCustomKeyStoresOutput](k.t)(k.client.DescribeCustomKeyStores(k.t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreId: id}))
		entry = out.CustomKeyStores[0]
		return entry.ConnectionState == state
	})
	return &entry
}

func (k *keeper) connect(id *string) {
	k.t.Helper()
	must[kms.ConnectCustomKeyStoreOutput](k.t)(k.client.ConnectCustomKeyStore(k.t.Context(), &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: id}))
}

func (k *keeper) disconnect(id *string) {
	k.t.Helper()
	must[kms.DisconnectCustomKeyStoreOutput](k.t)(k.client.DisconnectCustomKeyStore(k.t.Context(), &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: id}))
	k.become(id, types.ConnectionStateTypeDisconnected)
}

// refused makes a call that must fail with an error.
func (k *keeper) refused(code string, in any) {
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
	case *kms.EncryptInput:
		operation = "Encrypt"
	}
	fails(k.t, k.client, operation, code, in)
}

const (
	vpcHere      = "com.amazonaws.vpce.us-east-1.vpce-svc-1"
	vpcElsewhere = "com.amazonaws.vpce.eu-west-1.vpce-svc-1"
)

func (k *keeper) external(t *testing.T, credential *types.XksProxyAuthenticationCredentialType) {
	k.t = t
	k.leadNowhere("silent.example.com", "private.example.com")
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
	k.refused("XksProxyIncorrectAuthenticationCredential", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	k.refused("XksProxyInvalidConfiguration", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	k.refused("XksProxyUriUnreachable", external(func(in *kms.CreateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	k.refused("XksProxyVpcEndpointServiceNotFound", private("private", "unknown.example.com", vpcHere))
	k.refused("XksProxyVpcEndpointServiceInvalidConfiguration", private("private", "private.example.com", vpcElsewhere))
	same := func(*kms.CreateCustomKeyStoreInput) {}
	k.fault(xksproxy.Garbage, func() { k.refused("XksProxyInvalidResponse", external(same)) })

	store := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), external(same))).CustomKeyStoreId
	must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), private("private", "private.example.com", vpcHere))) // its proxy need not answer yet
	k.refused("CustomKeyStoreNameInUse", external(same))
	k.refused("XksProxyUriInUse", external(func(in *kms.CreateCustomKeyStoreInput) { in.CustomKeyStoreName = new("again") }))
	k.refused("XksProxyUriEndpointInUse", private("again", "xks.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	k.refused("XksProxyVpcEndpointServiceInUse", private("again", "unknown.example.com", vpcHere))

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
	k.refused("CustomKeyStoreNameInUse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.NewCustomKeyStoreName = new("private") }))
	k.refused("XksProxyIncorrectAuthenticationCredential", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = wrong }))
	k.refused("XksProxyInvalidConfiguration", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriPath = new("/other/kms/xks/v1") }))
	k.refused("XksProxyUriUnreachable", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyUriEndpoint = new("https://silent.example.com") }))
	k.refused("XksProxyUriInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/private/kms/xks/v1")
	}))
	k.refused("XksProxyUriEndpointInUse", update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyUriEndpoint, in.XksProxyUriPath = new("https://private.example.com"), new("/other/kms/xks/v1")
	}))
	k.refused("XksProxyVpcEndpointServiceInUse", toVPC("unknown.example.com", vpcHere))
	k.refused("XksProxyVpcEndpointServiceNotFound", toVPC("unknown.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2"))
	k.refused("XksProxyVpcEndpointServiceInvalidConfiguration", toVPC("silent.example.com", vpcElsewhere))
	away := toVPC("silent.example.com", "com.amazonaws.vpce.us-east-1.vpce-svc-2")
	away.NewCustomKeyStoreName, away.XksProxyUriPath, away.XksProxyAuthenticationCredential = new("moved"), new("/moved/kms/xks/v1"), wrong
	back := update(func(in *kms.UpdateCustomKeyStoreInput) {
		in.XksProxyConnectivity, in.XksProxyUriEndpoint, in.XksProxyUriPath = types.XksProxyConnectivityTypePublicEndpoint, new("https://xks.example.com"), new("/kms/xks/v1")
		in.XksProxyAuthenticationCredential = credential
	})
	for _, in := range []*kms.UpdateCustomKeyStoreInput{away, back} {
		must[kms.UpdateCustomKeyStoreOutput](t)(k.client.UpdateCustomKeyStore(t.Context(), in))
	}
	moved := must[kms.DescribeCustomKeyStoresOutput](t)(k.client.DescribeCustomKeyStores(t.Context(), &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("moved")})).CustomKeyStores[0]
	equal(t, "the store that was moved and came back", *moved.XksProxyConfiguration.UriEndpoint+*moved.XksProxyConfiguration.AccessKeyId, "https://xks.example.com"+*credential.AccessKeyId)

	k.fault(xksproxy.Garbage, func() {
		k.refused("XksProxyInvalidResponse", update(func(in *kms.UpdateCustomKeyStoreInput) { in.XksProxyAuthenticationCredential = credential }))
		k.connect(store)
		equal(t, "the reason", k.become(store, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyInvalidResponse)
	})

	key := func(id string) *kms.CreateKeyInput {
		return &kms.CreateKeyInput{Origin: types.OriginTypeExternalKeyStore, CustomKeyStoreId: store, XksKeyId: new(id)}
	}
	k.refused("CustomKeyStoreInvalidState", key("key-1"))
	k.refused("CustomKeyStoreInvalidState", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	k.disconnect(store)
	k.connect(store)
	k.become(store, types.ConnectionStateTypeConnected)
	k.refused("XksKeyNotFound", key("nobody"))
	ok(t, xksproxy.Change(k.proxy, func(s *xksproxy.Settings) error {
		s.Key("key-2").Disabled = true
		return nil
	}))
	k.refused("XksKeyInvalidConfiguration", key("key-2"))
	made := create(t, k.client, *key("key-1"))
	equal(t, "the external key", *made.XksKeyConfiguration.Id, "key-1")
	k.refused("XksKeyAlreadyInUse", key("key-1"))
	k.refused("UnsupportedOperation", &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store})
	k.refused("CustomKeyStoreInvalidState", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: func() *string {
		must[kms.ScheduleKeyDeletionOutput](t)(k.client.ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: made.KeyId}))
		id := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), external(func(in *kms.CreateCustomKeyStoreInput) {
			k.leadNowhere("failing.example.com")
			in.CustomKeyStoreName, in.XksProxyUriEndpoint, in.XksProxyConnectivity = new("failing"), new("https://failing.example.com"), types.XksProxyConnectivityTypeVpcEndpointService
			in.XksProxyVpcEndpointServiceName = new("com.amazonaws.vpce.us-east-1.vpce-svc-3")
		}))).CustomKeyStoreId
		k.connect(id)
		equal(t, "the reason", k.become(id, types.ConnectionStateTypeFailed).ConnectionErrorCode, types.ConnectionErrorCodeTypeXksProxyNotReachable)
		return id
	}()})
	k.refused("CustomKeyStoreHasCMKs", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: store})
}

func (k *keeper) hsms(t *testing.T, folder string) {
	k.t = t
	const password = "a password of kmsuser"
	cluster := func(backupOf string, zones int) *hsm.Cluster {
		c, err := hsm.Create(folder, "us-east-1", backupOf, password, zones)
		ok(t, err)
		return c
	}
	first, stranger, small := cluster("", 2), cluster("", 2), cluster("", 1)
	copied := cluster(first.ID, 1)
	down := func(c *hsm.Cluster, down bool, hsms ...int) {
		ok(t, hsm.Change(folder, c.ID, func(c *hsm.Cluster) error {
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
	k.refused("CloudHsmClusterNotFound", input("hsm", nowhere, first.TrustAnchor))
	k.refused("IncorrectTrustAnchor", input("hsm", first.ID, stranger.TrustAnchor))
	k.refused("CloudHsmClusterInvalidConfiguration", input("hsm", small.ID, small.TrustAnchor))
	store := must[kms.CreateCustomKeyStoreOutput](t)(k.client.CreateCustomKeyStore(t.Context(), input("hsm", first.ID, first.TrustAnchor))).CustomKeyStoreId
	k.refused("CloudHsmClusterInUse", input("again", copied.ID, copied.TrustAnchor))

	update := func(id string) *kms.UpdateCustomKeyStoreInput {
		return &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: store, CloudHsmClusterId: new(id), KeyStorePassword: new(password)}
	}
	k.refused("CloudHsmClusterNotFound", update(nowhere))
	k.refused("CloudHsmClusterNotRelated", update(stranger.ID))
	k.refused("CloudHsmClusterInvalidConfiguration", update(copied.ID))
	must[kms.UpdateCustomKeyStoreOutput](t)(k.client.UpdateCustomKeyStore(t.Context(), update(first.ID)))

	random := &kms.GenerateRandomInput{NumberOfBytes: new(int32(8)), CustomKeyStoreId: store}
	k.refused("CustomKeyStoreInvalidState", random)
	down(first, true, 0, 1)
	k.refused("CloudHsmClusterInvalidConfiguration", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: store})
	down(first, false, 0)
	k.connect(store)
	k.become(store, types.ConnectionStateTypeConnected)
	key := kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: store}
	k.refused("CloudHsmClusterInvalidConfiguration", &key)
	k.refused("CustomKeyStoreInvalidState", update(copied.ID))
	down(first, false, 1)
	made := create(t, k.client, key)
	equal(t, "the cluster", *made.CloudHsmClusterId, first.ID)
	equal(t, "random bytes", len(must[kms.GenerateRandomOutput](t)(k.client.GenerateRandom(t.Context(), random)).Plaintext), 8)
	sealed := must[kms.EncryptOutput](t)(k.client.Encrypt(t.Context(), &kms.EncryptInput{KeyId: made.KeyId, Plaintext: []byte("hsm")}))
	opened := must[kms.DecryptOutput](t)(k.client.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob}))
	equal(t, "the plaintext", string(opened.Plaintext), "hsm")
	k.refused("UnsupportedOperation", &kms.GetKeyRotationStatusInput{KeyId: made.KeyId})
	k.disconnect(store)
	equal(t, "its key", describe(t, k.client, made.KeyId).KeyState, types.KeyStateUnavailable)
	k.refused("KMSInvalidState", &kms.EncryptInput{KeyId: made.KeyId, Plaintext: []byte("hsm")})
	k.refused("CustomKeyStoreInvalidState", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: store})
}

func (k *keeper) lists(t *testing.T) {
	k.t = t
	nobody := new("cks-1234567890abcdef0")
	k.refused("CustomKeyStoreNotFound", &kms.UpdateCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.refused("CustomKeyStoreNotFound", &kms.ConnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.refused("CustomKeyStoreNotFound", &kms.DisconnectCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.refused("CustomKeyStoreNotFound", &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: nobody})
	k.refused("CustomKeyStoreNotFound", &kms.DescribeCustomKeyStoresInput{CustomKeyStoreName: new("nobody")})
	k.refused("CustomKeyStoreNotFound", &kms.CreateKeyInput{Origin: types.OriginTypeAwsCloudhsm, CustomKeyStoreId: nobody})
	k.refused("InvalidMarker", &kms.DescribeCustomKeyStoresInput{Marker: new("nothing")})

	count := 0
	pages := kms.NewDescribeCustomKeyStoresPaginator(k.client, &kms.DescribeCustomKeyStoresInput{Limit: new(int32(1))})
	for pages.HasMorePages() {
		page := must[kms.DescribeCustomKeyStoresOutput](t)(pages.NextPage(t.Context()))
		count += len(page.CustomKeyStores)
	}
	equal(t, "stores", count, 4)
	fill := func(i int) *kms.CreateCustomKeyStoreInput {
		host := string(rune('a'+i)) + ".example.com"
		k.leadNowhere(host)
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
	k.refused("LimitExceeded", fill(10))
	must[kms.DeleteCustomKeyStoreOutput](t)(k.client.DeleteCustomKeyStore(t.Context(), &kms.DeleteCustomKeyStoreInput{CustomKeyStoreId: last}))
}
