package cause

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// This file explains why a Region did not find a key or an alias.

func (f *failure) notFound(ctx context.Context) Explanation {
	for _, field := range []string{"keyId", "sourceKeyId", "targetKeyId", "destinationKeyId", "aliasName"} {
		name := f.parameter(field)
		if name == "" {
			continue
		}
		switch e := f.missing(ctx, name); {
		case e.Cause == "":
		case field == "destinationKeyId":
			return f.missingDestination(ctx, name, e)
		default:
			return e
		}
	}
	switch f.Operation {
	case "RevokeGrant", "RetireGrant":
		if name := f.parameter("keyId"); f.Operation == "RetireGrant" && arn.ValidKeyID(name) {
			return because("RetireGrant takes a key's ARN, but got its ID.").then("Pass the key's ARN.")
		}
		return because("The key has no such grant in %s. It was retired or revoked, or is another key's or "+
			"another Region's: grants are not replicated.", f.Region).
			then("Find the grant with ListGrants, in the Region where it was created.")
	case "GetKeyPolicy", "PutKeyPolicy":
		return Explanation{}.then("Omit PolicyName: a key's only policy is named default.")
	}
	return Explanation{}
}

// missingDestination replaces the next step of e if another Region has the destination key of a ReEncrypt. To send
// the request there would not help, because that Region may lack the source key.
func (f *failure) missingDestination(ctx context.Context, text string, e Explanation) Explanation {
	name, err := arn.Parse(text)
	if err != nil {
		return e
	}
	regions, _ := f.cluster.RegionsWith(ctx, cmp.Or(name.Account, f.record.UserIdentity.AccountID), name.ID)
	if len(regions) == 0 || slices.Contains(regions, f.Region) {
		return e
	}
	return e.and("ReEncrypt needs both keys in one Region.").
		then("Name a key or an Enabled replica in %s, or call Decrypt there and then Encrypt in %s.",
			f.Region, regions[0])
}

// missing explains why the request's Region lacked a key or alias. The result is empty if it did not.
func (f *failure) missing(ctx context.Context, text string) Explanation {
	name, err := arn.Parse(text)
	if err != nil {
		return f.malformedName(ctx, text)
	}
	name.Account = cmp.Or(name.Account, f.record.UserIdentity.AccountID)
	switch {
	case name.Form.IsARN() && name.Region != f.Region:
		return f.foreignARN(ctx, name)
	case name.Form.IsAlias():
		return f.missingAlias(ctx, name)
	}
	return f.missingKey(ctx, name.Account, name.ID)
}

func (f *failure) malformedName(ctx context.Context, text string) Explanation {
	account := f.record.UserIdentity.AccountID
	chosen, _ := f.cluster.RegionsWith(ctx, account, text) // a key can have an ID that a client chose
	switch {
	case slices.Contains(chosen, f.Region):
		return Explanation{}
	case len(chosen) > 0:
		return because("%.256q is in %s, but the request was for %s.", text, strings.Join(chosen, ", "), f.Region).
			then("Set the client's Region to %s.", chosen[0])
	}

	e := because("%.256q is not a key ID, a key ARN, an alias name or an alias ARN.", text)
	if regions, _ := f.cluster.RegionsWith(ctx, account, "alias/"+text); len(regions) > 0 {
		return e.then("Write alias/%s, which exists in %s.", text, strings.Join(regions, ", "))
	}
	return e.then("Pass KeyId or Arn exactly as CreateKey returned it, without quotes or spaces. " +
		"An alias name starts with alias/. `meridian keys` lists the keys.")
}

// foreignARN explains the ARN of another Region.
func (f *failure) foreignARN(ctx context.Context, name arn.Name) Explanation {
	e := because("The ARN names %s, but the request was sent to %s. A Region serves only its own keys and aliases.",
		name.Region, f.Region)
	if !awsregion.Exists(name.Region) && !slices.Contains(f.cluster.Layout.Names(), name.Region) {
		return e.then("Correct the ARN: %s is not a Region.", name.Region)
	}
	local := name
	local.Region = f.Region
	regions, _ := f.cluster.RegionsWith(ctx, name.Account, name.ID)
	switch {
	case slices.Contains(primaryOperations, f.Operation):
		primary := name.Region
		if k := f.pastKey(ctx, name.Account, name.ID); len(k.states) > 0 {
			primary = k.latest().Primary
		}
		return e.then("Send %s to the primary's Region, %s, with the key's ID or its ARN there.", f.Operation, primary)
	case slices.Contains(regions, f.Region) && f.health.isDown(name.Region):
		return e.then("Pass %s.", local)
	case slices.Contains(regions, f.Region):
		return e.then("Pass %s, or send the request to %s.", local, name.Region)
	case strings.HasPrefix(name.ID, "mrk-"):
		return e.then("Set the client's Region to %s. To use the key in %s, which has no replica now, "+
			"call ReplicateKey and pass the replica's ARN.", name.Region, f.Region)
	}
	return e.then("Set the client's Region to %s.", name.Region)
}

func (f *failure) missingAlias(ctx context.Context, alias arn.Name) Explanation {
	regions, silent := f.cluster.RegionsWith(ctx, alias.Account, alias.ID)
	isAboutAlias := f.Error != kmsapi.NotFoundException || strings.Contains(f.Message, alias.ID+" ")
	switch {
	case !isAboutAlias: // the request names something else too
		return Explanation{}
	case slices.Contains(regions, f.Region):
		return because("%s exists in %s now, but did not yet at that time.", alias.ID, f.Region).
			then("Repeat the request. After CreateAlias, retry this error.")
	case slices.Contains(silent, f.Region):
		return unreadable(silent)
	}

	var others []string // accounts
	for _, r := range f.earlier(ctx, alias.ID, "CreateAlias", "DeleteAlias") {
		account := r.UserIdentity.AccountID
		switch {
		case r.Parameters()["aliasName"] != alias.ID || r.AWSRegion != f.Region:
		case account == alias.Account && r.EventName == "DeleteAlias":
			return because("%s was deleted by %s.", alias.ID, cite(r)).then("Create it again with CreateAlias.")
		case account != alias.Account:
			others = append(others, account)
		}
	}
	if len(regions) > 0 {
		return because("%s is in %s, but the request was for %s. An alias belongs to one Region, "+
			"and ReplicateKey does not copy it.", alias.ID, strings.Join(regions, ", "), f.Region).
			then("Call CreateAlias in %s for a key or replica there, or set the client's Region to %s.",
				f.Region, regions[0])
	}
	if len(others) > 0 {
		if regions, _ := f.cluster.RegionsWith(ctx, others[0], alias.ID); slices.Contains(regions, f.Region) {
			partition := arn.PartitionOf(f.Region)
			full := arn.Alias{Partition: partition, Region: f.Region, Account: others[0], Name: alias.ID}
			return because("%s is in account %s, but the request looked for it in account %s.",
				alias.ID, others[0], alias.Account).
				then("Use the credentials of account %s, or pass %s if its key policy allows you.", others[0], full)
		}
	}
	e := because("Account %s has no %s in any Region%s.", alias.Account, alias.ID, except(silent))
	if len(silent) > 0 || len(f.health.recovered) > 0 {
		return e.and("Aliases are not replicated.").
			then("Call CreateAlias in %s, unless the name is mistyped.", f.Region)
	}
	return e.then("Check the spelling with ListAliases, or call CreateAlias. " + keepKeys)
}

const keepKeys = "A reset, or the restart of a server without --data, deletes all keys and aliases."

// missingKey explains why the request's Region lacked a key. The result is empty if it did not.
func (f *failure) missingKey(ctx context.Context, account, id string) Explanation {
	k := f.pastKey(ctx, account, id)
	local, regions := k.in(f.Region), k.regions()
	switch {
	case exists(local):
		return Explanation{}
	case slices.Contains(k.silent, f.Region):
		return unreadable(k.silent)
	case local != nil && local.Own.State == "Deleted" && !awaitsReplica(k.latest(), local):
		e := because("Key %s had been deleted in %s.", id, f.Region).and(f.origin(ctx, local))
		if len(regions) > 0 {
			return e.then("Use the key in %s, or call ReplicateKey again.", strings.Join(regions, ", "))
		}
		if len(k.silent) > 0 && local.Shared.MultiRegion {
			return e.and("It may still exist in " + strings.Join(k.silent, ", ") + ".")
		}
		return e.then("Create a new key. Nothing can decrypt the ciphertexts of a deleted one.")
	case len(regions) == 0:
		return f.unknownKey(ctx, account, id, k.silent)
	}

	shared := k.latest()
	e := because("Key %s was in %s, but the request was for %s.", id, strings.Join(regions, ", "), f.Region)
	switch {
	case !shared.MultiRegion:
		return e.and("It is a single-Region key, which cannot be replicated.").
			then("Set the client's Region to %s, or use a key that was created with MultiRegion.", regions[0])
	case hasMember(shared, f.Region):
		return e.and("ReplicateKey had been accepted, but the replica had not arrived.").then(awaitReplica, f.Region)
	case slices.ContainsFunc(shared.Members, func(m adminapi.ListedMember) bool { return m.Region == f.Region }):
		return e.and("ReplicateKey had been accepted, but the replica was gone, as when its Region rejects it later.").
			then("Find the reason with `meridian events --key %s`, and call ReplicateKey again.", id)
	}
	return e.and("A multi-Region key works only in the Regions to which it was replicated.").
		then("Call ReplicateKey in %s with the ReplicaRegion %s, or set the client's Region to %[1]s.",
			shared.Primary, f.Region)
}

const awaitReplica = "Retry until DescribeKey in %s reports Enabled. `meridian lag` shows what delays replication."

func hasMember(shared *adminapi.SharedState, region string) bool {
	return slices.ContainsFunc(shared.Members, func(m adminapi.ListedMember) bool {
		return m.Region == region && !m.Gone
	})
}

// awaitsReplica reports whether the key record lists a later replica than the deleted one.
func awaitsReplica(shared *adminapi.SharedState, deleted *adminapi.KeyState) bool {
	return slices.ContainsFunc(shared.Members, func(m adminapi.ListedMember) bool {
		return m.Region == deleted.Region && !m.Gone && m.Incarnation != deleted.Own.Incarnation
	})
}

// unknownKey explains a key that an account had in no Region.
func (f *failure) unknownKey(ctx context.Context, account, id string, silent []string) Explanation {
	const anyAccount = ""
	other := f.pastKey(ctx, anyAccount, id)
	if regions := other.regions(); len(regions) > 0 && other.latest().Account != account {
		partition := arn.PartitionOf(f.Region)
		owner := arn.Key{Partition: partition, Region: regions[0], Account: other.latest().Account, ID: id}
		if slices.Contains(regions, f.Region) {
			owner.Region = f.Region
		}
		return because("Key %s is in account %s, but the request looked for it in account %s.",
			id, owner.Account, account).
			then("Use the credentials of account %s, or pass %s if its key policy allows you.", owner.Account, owner)
	}

	e := because("Account %s had no key %s in any Region%s.", account, id, except(silent))
	switch {
	case len(silent) > 0:
		return e.and("It may be there, without a replica in " + f.Region + ".")
	case len(f.health.recovered) > 0:
		return e.and("The recovery has lost it, unless it is another server's or is mistyped.").
			then("Only a backup that has the key can bring it back: see docs/backup.md.")
	}
	return e.and("It is another server's, is mistyped, or is gone.").
		then("Compare it with `meridian keys`. " + keepKeys + " A seed file gives keys fixed IDs.")
}

func except(silent []string) string {
	if len(silent) == 0 {
		return ""
	}
	return " that can be read, which excludes " + strings.Join(silent, ", ")
}

func unreadable(regions []string) Explanation {
	return because("The cause is unknown, because the keys of %s cannot be read for that time.",
		strings.Join(regions, ", ")).then("Repeat the request, and explain that.")
}
