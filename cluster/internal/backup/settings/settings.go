// Package settings declares everything that a data directory stores besides its Regions, and what a
// restart, a copy and a restore do with it. Saving a key ring, restoring a cluster and reverting a
// failed command all read this one table.
//
// Its tests fail until a new field of cluster.json, a new file of [layout.Dir] or a new flag of
// `meridian up` is in it.
package settings

import (
	"reflect"

	"github.com/meridian-kms/meridian/region/layout"
)

// Effect is what an event does with a setting.
type Effect int

// The zero Effect is invalid.
const (
	// Keep means that the value stays. A file that a restore keeps is saved beside each key ring.
	Keep Effect = iota + 1
	// KeepIfUsable means that a restore keeps the value unless a flag replaces it or it cannot work on
	// the new machine. Package operate has the rule for each.
	KeepIfUsable
	// Reset means that the setting returns to its default, unless the command gives it again.
	Reset
	// Renew means that Meridian generates another value.
	Renew
)

// Setting is a field of cluster.json, or a file or directory in the data directory.
type Setting struct {
	Name    string // of the field in [layout.Cluster], or of the file
	Flags   string // of `up` or `serve` that store it, separated by spaces
	Restart Effect
	Copy    Effect
	Restore Effect
}

// Fields lists the fields of cluster.json, each with the flags that set it and with what becomes of its
// value at a restart, in a copy of the data directory and after a restore from backups. The struct
// literals are unkeyed, so that a row without all three effects does not compile.
//
// The value stays (Keep), is generated anew (Renew), returns to its default (Reset), or stays unless a flag
// replaces it or it cannot work on the new machine (KeepIfUsable).
func Fields() []Setting {
	return []Setting{
		// name, flags, restart, copy, restore
		{"Format", "", Keep, Keep, Renew},
		{"ID", "", Keep, Keep, Renew},
		{"Level", "", Keep, Keep, Renew},
		{"Authority", "", Keep, Keep, Renew},
		{"RestoredFrom", "", Keep, Keep, Renew},
		{"Omitted", "", Keep, Keep, Renew},
		{"ClockOffsetSeconds", "", Keep, Keep, Renew}, // from the backups
		{"Regions", "regions nodes host", Keep, Keep, Renew},
		{"Host", "", Keep, Keep, Renew},
		{"Port", "port", Keep, Keep, KeepIfUsable},
		{"Listen", "listen", Keep, Keep, KeepIfUsable},
		{"ListenPeers", "listen-peers", Keep, Keep, Reset},
		{"Certificate", "tls-certificate tls-key", Keep, Keep, KeepIfUsable},
		{"PublicCredentials", "public-credentials", Keep, Keep, KeepIfUsable},
		{"RootKey", "root-key", Keep, Keep, KeepIfUsable},
		{"History", "keep-events event-archive", Keep, Keep, KeepIfUsable},
		{"Backups", "backup-to backup-every backup-keep backup-keyring", Keep, Keep, KeepIfUsable},
		{"Consistency", "consistency", Keep, Keep, Keep},
		{"Authorization", "authorization", Keep, Keep, Keep},
		{"Explain", "explain", Keep, Keep, Keep},
		{"GrantDelayMillis", "grant-delay", Keep, Keep, Keep},
		{"ElectionTimeoutMillis", "election-timeout", Keep, Keep, Keep},
		{"LogFormat", "log-format", Keep, Keep, Keep},
		{"LogLevel", "log-level", Keep, Keep, Keep},
		{"DropInAccount", "", Keep, Keep, Keep},
		{"Identity", "identity", Keep, Keep, Reset},
		{"DevelopmentKeysStay", "", Keep, Keep, Reset},
		// Only an in-memory cluster has these two, and no flag of `up` could clear them.
		{"Fixed", "", Keep, Keep, Reset},
		{"Ephemeral", "", Keep, Keep, Reset},
		// These weaken DisableKey and RevokeGrant, so each start must ask for them.
		{"StaleReads", "allow-stale-reads eventual-consistency eventual-consistency-seed", Reset, Reset, Reset},
		// Drop-in mode turns authentication off, so each start must ask for it too.
		{"DropIn", "drop-in", Reset, Reset, Reset},
		{"DropInHost", "drop-in", Reset, Reset, Reset},
	}
}

// Files lists the files and directories that hold settings.
func Files() []Setting {
	return []Setting{
		// name, flags, restart, copy, restore
		{"throttle.yaml", "throttle", Keep, Keep, Keep},
		{"attestation-roots.pem", "attestation-roots", Keep, Keep, Keep},
		{"dials.json", "lag", Keep, Keep, Keep},
		{"identity.yaml", "identity", Keep, Keep, Reset}, // has secrets; a restore keeps only its shares
		{"source-shares.yaml", "identity", Keep, Keep, Reset},
		{"seeded.json", "", Keep, Keep, Reset},
		{"xks-routes", "xks-endpoint-map", Keep, Keep, Reset},
		{"record.json", "record", Keep, Keep, Reset},
		{"start-rules.yaml", "rules", Reset, Reset, Reset},
		{"faults.json", "", Keep, Keep, Reset},
		{"rules.json", "", Keep, Keep, Reset}, // exists only while the gateway runs, or after its crash
		{"backups.json", "", Keep, Keep, Renew},
		{"owner.json", "backup-to backup-keyring", Keep, Renew, Renew},
	}
}

// Restored returns the names of the files that a restore keeps.
func Restored() (names []string) {
	for _, s := range Files() {
		if s.Restore == Keep {
			names = append(names, s.Name)
		}
	}
	return names
}

// Restore copies the fields that a restore always keeps from the backed-up cluster to the new one.
func Restore(to, from *layout.Cluster) {
	for _, s := range Fields() {
		if s.Restore == Keep {
			s.field(to).Set(s.field(from))
		}
	}
}

// Restart clears the fields that do not carry over from an earlier start.
func Restart(c *layout.Cluster) {
	for _, s := range Fields() {
		if s.Restart == Reset {
			s.field(c).SetZero()
		}
	}
}

// Revert undoes in c each change from before to after, in the fields that only flags set.
func Revert(c, before, after *layout.Cluster) {
	for _, s := range Fields() {
		changed := !reflect.DeepEqual(s.field(before).Interface(), s.field(after).Interface())
		if changed && s.Flags != "" && s.Restore != Renew {
			s.field(c).Set(s.field(before))
		}
	}
}

func (s Setting) field(c *layout.Cluster) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByName(s.Name)
}
