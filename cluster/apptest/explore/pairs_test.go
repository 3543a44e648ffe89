package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
)

// A pair is a program under test with one bug, which the argument "fixed" corrects. It panics at an
// error that it does not handle.
type pair struct {
	ctx        context.Context
	east, west *kms.Client
	fixed      bool
}

var pairs = map[string]func(pair){
	"round-trip":        pair.roundTrip,
	"marked-round-trip": pair.markedRoundTrip,
	"grantee":           pair.encryptAsGrantee,
	"find-alias":        pair.findAlias,
	"enable-rotation":   pair.enableRotation,
	"rotate":            pair.rotate,
	"check-rotated":     pair.checkRotated,
	"fail-over":         pair.failOver,
	"catch-errors":      pair.catchErrors,
	"service":           pair.serve,
	"load":              pair.load,
	"call-sts":          pair.callSTS,
	"hedge":             pair.hedge,
	"ensure-key":        pair.ensureKey,
	"add-replica":       pair.addReplica,
	"delete-family":     pair.deleteFamily,
	"new-aliased-key":   pair.newAliasedKey,
	"rotate-manually":   pair.rotateManually,
	"lock-out":          pair.lockOut,
	"second-client":     pair.secondClient,
	"use-replica":       pair.useReplica,
	"await-rotation":    pair.awaitRotation,
	"vary-region":       pair.varyRegion,
	"heal-and-stop":     pair.healAndStop,
}

// run returns the panic of a program as an error.
func (p pair) run(program func(pair)) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%v", cause)
		}
	}()
	program(p)
	return nil
}

var ordersAlias = new("alias/orders")

func mustGet[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func require(ok bool, what string) {
	if !ok {
		panic(what)
	}
}

func post(variable, path, body string) {
	resp := mustGet(http.Post(os.Getenv(variable)+path, "application/json", strings.NewReader(body)))
	defer resp.Body.Close()
	require(resp.StatusCode < 300, path+": "+resp.Status)
}

func postControl(path, body string) { post("MERIDIAN_ENDPOINT", "/_meridian/v1"+path, body) }

func scratchFile(name string) string { return filepath.Join(os.Getenv("MERIDIAN_EXPLORE_DIR"), name) }

func noRetries(o *kms.Options) { o.Retryer = aws.NopRetryer{} }

func (p pair) encrypt(c *kms.Client, key *string) *kms.EncryptOutput {
	return mustGet(c.Encrypt(p.ctx, &kms.EncryptInput{KeyId: key, Plaintext: []byte("order")}))
}

func (p pair) describe(key *string) *types.KeyMetadata {
	return mustGet(p.east.DescribeKey(p.ctx, &kms.DescribeKeyInput{KeyId: key})).KeyMetadata
}

func (p pair) createKey() *string {
	return mustGet(p.east.CreateKey(p.ctx, &kms.CreateKeyInput{})).KeyMetadata.KeyId
}

func (p pair) roundTrip() {
	sealed, key := p.encrypt(p.east, ordersAlias), ordersAlias
	if p.fixed {
		key = sealed.KeyId
	}
	mustGet(p.east.Decrypt(p.ctx, &kms.DecryptInput{KeyId: key, CiphertextBlob: sealed.CiphertextBlob}))
}

// encryptAsGrantee needs a moved alias to work in each Region, and for the grantees of the old key.
func (p pair) encryptAsGrantee() {
	key := p.encrypt(p.east, ordersAlias).KeyId
	replica := p.encrypt(newClient("eu-west-1", "111122223333"), new("arn:aws:kms:eu-west-1:000000000000:alias/orders")).KeyId
	require(filepath.Base(*key) == filepath.Base(*replica), "the Regions have different keys")
}

func (p pair) markedRoundTrip() {
	const account = "?account=444455556666"
	p.east = newClient("us-east-1", "444455556666")
	post("MERIDIAN_EXPLORE_URL", "/setup/begin"+account, "")
	post("MERIDIAN_EXPLORE_URL", "/setup/begin"+account, "")
	key := p.createKey()
	post("MERIDIAN_EXPLORE_URL", "/setup/end"+account, "")
	mustGet(p.east.CreateAlias(p.ctx, &kms.CreateAliasInput{AliasName: ordersAlias, TargetKeyId: key}))
	mustGet(p.west.GenerateRandom(p.ctx, &kms.GenerateRandomInput{NumberOfBytes: new(int32(1))})) // another account
	post("MERIDIAN_EXPLORE_URL", "/setup/end"+account, "")
	p.roundTrip()
}

func (p pair) findAlias() {
	var aliases []types.AliasListEntry
	for pages := kms.NewListAliasesPaginator(p.east, nil); pages.HasMorePages(); {
		aliases = append(aliases, mustGet(pages.NextPage(p.ctx)).Aliases...)
		if !p.fixed {
			break
		}
	}
	require(slices.ContainsFunc(aliases, func(a types.AliasListEntry) bool { return *a.AliasName == *ordersAlias }), "no alias")
	ofKey := mustGet(p.east.ListAliases(p.ctx, &kms.ListAliasesInput{KeyId: new(globalKey)}))
	require(len(ofKey.Aliases) == 1, "a key's aliases fit into one page")
}

func (p pair) enableRotation() {
	primary := p.east
	if p.fixed {
		primary = newClient(*p.describe(ordersAlias).MultiRegionConfiguration.PrimaryKey.Region, "test")
	}
	mustGet(primary.EnableKeyRotation(p.ctx, &kms.EnableKeyRotationInput{KeyId: new(globalKey)}))
}

// rotate writes a record that must be under new key material.
func (p pair) rotate() {
	old := p.describe(ordersAlias).CurrentKeyMaterialId
	mustGet(p.east.RotateKeyOnDemand(p.ctx, &kms.RotateKeyOnDemandInput{KeyId: new(globalKey)}))
	for {
		out := mustGet(p.east.GenerateDataKey(p.ctx, &kms.GenerateDataKeyInput{KeyId: new(globalKey), KeySpec: "AES_256"}))
		rotated := *out.KeyMaterialId != *old
		require(os.WriteFile(scratchFile("rotated"), fmt.Append(nil, rotated), 0o600) == nil, "cannot write")
		if rotated || !p.fixed {
			return
		}
	}
}

func (p pair) checkRotated() {
	require(string(mustGet(os.ReadFile(scratchFile("rotated")))) == "true", "the record is under the old material")
}

// awaitRotation depends on eu-west-1 without calling it.
func (p pair) awaitRotation() {
	mustGet(p.east.RotateKeyOnDemand(p.ctx, &kms.RotateKeyOnDemandInput{KeyId: new(globalKey)}))
	rotations := mustGet(p.east.ListKeyRotations(p.ctx, &kms.ListKeyRotationsInput{KeyId: new(globalKey)})).Rotations
	require(p.fixed || len(rotations) == 1, "the rotation is not complete")
}

// awaitHeld returns once the server holds a request to us-east-1, or has served it.
func (p pair) awaitHeld() {
	for {
		resp := mustGet(http.Get(os.Getenv("MERIDIAN_ENDPOINT") + "/_meridian/v1/calls?region=us-east-1"))
		var text strings.Builder
		_ = resp.Write(&text)
		if strings.Contains(text.String(), "Encrypt") {
			return
		}
	}
}

// failOver abandons us-east-1 only if it is fixed.
func (p pair) failOver() {
	if !p.fixed {
		p.encrypt(p.east, ordersAlias)
		return
	}
	ctx, abandon := context.WithCancel(p.ctx)
	go func() { _, _ = p.east.Encrypt(ctx, &kms.EncryptInput{KeyId: ordersAlias, Plaintext: []byte("order")}) }()
	p.awaitHeld()
	abandon()
	p.encrypt(p.west, ordersAlias)
}

// catchErrors falls back to eu-west-1. The buggy version does so only after an API error.
func (p pair) catchErrors() {
	_, err := p.east.Encrypt(p.ctx, &kms.EncryptInput{KeyId: ordersAlias, Plaintext: []byte("order")})
	if err != nil {
		require(p.fixed || isError[*types.KMSInternalException](err), "no failover")
		p.encrypt(p.west, ordersAlias)
	}
}

// hedge uses eu-west-1 while its own rule holds a request to us-east-1.
func (p pair) hedge() {
	postControl("/rules", `{"effect": "outage", "region": "us-east-1", "mode": "hang"}`)
	go func() {
		_, _ = p.east.Encrypt(p.ctx, &kms.EncryptInput{KeyId: ordersAlias, Plaintext: []byte("order")})
	}()
	p.awaitHeld()
	p.encrypt(p.west, ordersAlias)
}

func (p pair) ensureKey() {
	alias := new("alias/tenant")
	if _, err := p.east.DescribeKey(p.ctx, &kms.DescribeKeyInput{KeyId: alias}); err == nil {
		return
	}
	key := p.createKey()
	_, err := p.east.CreateAlias(p.ctx, &kms.CreateAliasInput{AliasName: alias, TargetKeyId: key})
	switch {
	case !isError[*types.AlreadyExistsException](err):
		mustGet(0, err)
	case p.fixed:
		mustGet(p.east.ScheduleKeyDeletion(p.ctx, &kms.ScheduleKeyDeletionInput{KeyId: key}))
	default:
		mustGet(p.east.UpdateAlias(p.ctx, &kms.UpdateAliasInput{AliasName: alias, TargetKeyId: key}))
	}
}

func (p pair) grant(c *kms.Client) {
	mustGet(c.CreateGrant(p.ctx, &kms.CreateGrantInput{
		KeyId: new(globalKey), GranteePrincipal: new("arn:aws:iam::111122223333:root"), Operations: []types.GrantOperation{"Encrypt"},
	}))
}

func (p pair) addReplica() {
	south := newClient("ap-southeast-2", "test")
	mustGet(p.east.ReplicateKey(p.ctx, &kms.ReplicateKeyInput{KeyId: new(globalKey), ReplicaRegion: new("ap-southeast-2")}))
	p.grant(p.east)
	if p.fixed {
		mustGet(south.CreateAlias(p.ctx, &kms.CreateAliasInput{AliasName: ordersAlias, TargetKeyId: new(globalKey)}))
		p.grant(south)
		p.grant(p.west)
	}
}

func (p pair) deleteFamily() {
	mustGet(p.east.ScheduleKeyDeletion(p.ctx, &kms.ScheduleKeyDeletionInput{KeyId: new(globalKey)}))
	if p.fixed {
		mustGet(p.west.ScheduleKeyDeletion(p.ctx, &kms.ScheduleKeyDeletionInput{KeyId: new(globalKey)}))
	}
}

func (p pair) newAliasedKey() {
	key := p.createKey()
	_, err := p.east.CreateAlias(p.ctx, &kms.CreateAliasInput{AliasName: new("alias/new"), TargetKeyId: key})
	if err != nil && p.fixed {
		mustGet(p.east.ScheduleKeyDeletion(p.ctx, &kms.ScheduleKeyDeletionInput{KeyId: key}))
	}
	mustGet(0, err)
}

// rotateManually moves the alias of newAliasedKey to a key that looks the same.
func (p pair) rotateManually() {
	_, err := p.east.UpdateAlias(p.ctx, &kms.UpdateAliasInput{AliasName: new("alias/new"), TargetKeyId: p.createKey()})
	require(err == nil || !p.fixed, "cannot move the alias")
}

// lockOut tags a key, and then denies everyone all access to it.
func (p pair) lockOut() {
	key := p.createKey()
	_, err := p.east.TagResource(p.ctx, &kms.TagResourceInput{KeyId: key, Tags: []types.Tag{{TagKey: new("a"), TagValue: new("b")}}})
	require(err == nil || !p.fixed, "cannot tag")
	mustGet(p.east.PutKeyPolicy(p.ctx, &kms.PutKeyPolicyInput{
		KeyId: key, BypassPolicyLockoutSafetyCheck: true,
		Policy: new(`{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"kms:*","Resource":"*"}]}`),
	}))
}

func (p pair) secondClient() {
	p.describe(ordersAlias)
	var options []func(*kms.Options)
	if !p.fixed {
		options = append(options, noRetries)
	}
	mustGet(p.west.GenerateRandom(p.ctx, &kms.GenerateRandomInput{NumberOfBytes: new(int32(1))}, options...))
}

func (p pair) useReplica() {
	mustGet(p.east.ReplicateKey(p.ctx, &kms.ReplicateKeyInput{KeyId: new(globalKey), ReplicaRegion: new("ap-southeast-2")}))
	if p.fixed {
		postControl("/converge", "{}")
	}
	p.encrypt(newClient("ap-southeast-2", "test"), new(globalKey))
}

// varyRegion calls eu-west-1 in some runs only, as a program does that picks a Region at random.
func (p pair) varyRegion() {
	text, err := os.ReadFile(os.Getenv("COUNTER"))
	require(err == nil || errors.Is(err, os.ErrNotExist), "cannot read")
	require(os.WriteFile(os.Getenv("COUNTER"), append(text, '.'), 0o600) == nil, "cannot write")
	p.encrypt(cmp.Or(map[int]*kms.Client{1: p.west, 7: p.west}[len(text)], p.east), ordersAlias)
}

// healAndStop must not remove the fault, nor keep the final state from being read.
func (p pair) healAndStop() {
	postControl("/heal", "{}")
	mustGet(p.east.DescribeKey(p.ctx, &kms.DescribeKeyInput{KeyId: ordersAlias}, noRetries))
	postControl("/regions/eu-west-1/stop", "{}")
}
