package clients

import (
	"strings"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// An object is a key, alias or grant in one Region. Linearizability is checked separately for each
// object.
type object struct {
	Region string
	Kind   string // "key", "alias" or "grant"
	ID     string
}

// A step is one request in an object's history. If fresh is true, the history includes the object's
// creation, so the object is initially absent.
type step struct {
	object object
	fresh  bool
	entry  *history.Entry
}

// objects partitions a history by key, alias and grant, and returns the number of requests
// included. It keeps all writes, but only strongly consistent reads.
func objects(h *history.History) (map[object][]step, int) {
	created := map[object]bool{}
	parts, counted := map[object][]step{}, 0
	for i := range h.Entries {
		e := &h.Entries[i]
		about := touched(e)
		for _, o := range about {
			created[o] = created[o] || creates(e, o)
			parts[o] = append(parts[o], step{object: o, entry: e})
		}
		if len(about) > 0 {
			counted++
		}
	}
	addListReads(h, parts)
	for o, steps := range parts {
		for i := range steps {
			steps[i].fresh = created[o]
		}
	}
	return parts, counted
}

// creates reports whether request e created object o.
func creates(e *history.Entry, o object) bool {
	if e.Outcome != history.OK {
		return false
	}
	switch o.Kind {
	case "key":
		return e.Operation == "CreateKey"
	case "grant":
		return e.Operation == "CreateGrant"
	}
	return false // an alias name may have been in use before the recording
}

// isRelevant reports whether a request matters for linearizability. Those that do are writes other
// than dry runs, and strongly consistent reads with a known outcome.
func isRelevant(e *history.Entry) bool {
	if e.Ask.DryRun {
		return false
	}
	if op, ok := kmsapi.Lookup(e.Operation); ok && op.Mutating() {
		return true
	}
	return isStrong(e) && e.Outcome != history.Unknown
}

// isStrong reports whether the request's consistency level guarantees linearizable reads.
func isStrong(e *history.Entry) bool {
	return e.Level == "" || e.Level == "default" || e.Level == "strong"
}

// touched returns the keys, aliases and grants that a request reads or writes. List operations are
// handled by addListReads.
func touched(e *history.Entry) []object {
	if !isRelevant(e) {
		return nil
	}
	switch e.Operation {
	case "CreateAlias", "UpdateAlias", "DeleteAlias":
		return []object{{e.Region, "alias", aliasID(e, e.Ask.Alias)}}
	case "CreateGrant":
		return name(e.Region, "grant", e.Answer.Grant)
	case "RevokeGrant", "RetireGrant":
		return name(e.Region, "grant", e.Ask.Grant)
	case "CreateKey":
		return name(e.Region, "key", e.Answer.Key)
	case "EnableKey", "DisableKey", "ScheduleKeyDeletion", "CancelKeyDeletion", "UpdateKeyDescription",
		"RotateKeyOnDemand", "EnableKeyRotation", "ImportKeyMaterial", "DeleteImportedKeyMaterial",
		"DescribeKey", "Encrypt", "Decrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext":
	default:
		return nil
	}
	key := e.Ask.Key
	if key == "" {
		key = e.Answer.Key
	}
	about := name(e.Region, "key", key)
	if e.Ask.Alias != "" && e.Operation == "DescribeKey" {
		about = append(about, object{e.Region, "alias", aliasID(e, e.Ask.Alias)})
	}
	return about
}

// aliasID qualifies an alias name with the caller's account, because each account has its own alias
// namespace.
func aliasID(e *history.Entry, alias string) string {
	if e.Account == "" {
		return alias
	}
	return e.Account + ":" + alias
}

// accountOfAlias returns the account prefix of an ID built by aliasID, or "" for the default
// account.
func accountOfAlias(id string) string {
	account, _, found := strings.Cut(id, ":alias/")
	if !found {
		return ""
	}
	return account
}

func name(region, kind, id string) []object {
	if id == "" {
		return nil
	}
	return []object{{region, kind, id}}
}

// addListReads adds each complete ListAliases and ListGrants response to the histories of the
// objects that it covers, as a read of their existence.
func addListReads(h *history.History, parts map[object][]step) {
	lists := map[[2]string][]*history.Entry{} // by Region and object kind
	for i := range h.Entries {
		e := &h.Entries[i]
		if !isStrong(e) || e.Outcome != history.OK || e.Answer.More || e.Ask.Page {
			continue
		}
		switch {
		case e.Operation == "ListGrants" && e.Ask.Grant == "":
			lists[[2]string{e.Region, "grant"}] = append(lists[[2]string{e.Region, "grant"}], e)
		case e.Operation == "ListAliases" && e.Ask.Key == "":
			lists[[2]string{e.Region, "alias"}] = append(lists[[2]string{e.Region, "alias"}], e)
		}
	}
	for o, steps := range parts {
		for _, e := range lists[[2]string{o.Region, o.Kind}] {
			if o.Kind == "grant" && !sameKey(steps, e.Ask.Key) || o.Kind == "alias" && e.Account != accountOfAlias(o.ID) {
				continue
			}
			parts[o] = append(parts[o], step{object: o, entry: e})
		}
	}
}

// sameKey reports whether the grant with the given history was created on key.
func sameKey(steps []step, key string) bool {
	for _, s := range steps {
		if s.entry.Operation == "CreateGrant" {
			return s.entry.Ask.Key == key
		}
	}
	return false // no CreateGrant was recorded, so the grant's key is unknown
}
