package simulator

const root = "../../../"

// A defect is a deliberate bug in the server that shows only under a fault or in a race. It replaces text that must
// occur exactly once in a file.
type defect struct{ area, name, file, text, replacement string }

// isReal reports whether a release has had the bug. So far, those are the mistakes in the use of Raft.
func (d defect) isReal() bool { return d.area == "raft" }

// defects is the test set of TestDetectionScore. It has the kinds of bug that fault injection has found in other
// replicated stores. Do not remove a defect because the search misses it.
var defects = []defect{{
	"raft", "responses to earlier requests confirm a deposed leader",
	"eventlog/raftlog/raftlog.go", "if err == nil {\n\t\terr = l.awaitQuorum(",
	"if err == nil && len(l.voters()) < len(l.raft.GetConfiguration().Configuration().Servers) {\nerr = l.awaitQuorum(",
}, {
	"raft", "a read replica confirms a deposed leader",
	"eventlog/raftlog/confirm.go", "confirmed := 0\n\tfor _, m := range voters {",
	"all := []Member{{ID: self}}\nfor id := range c.latest {\nall = append(all, Member{ID: string(id)})\n}\n" +
		"confirmed := 0\nfor _, m := range all {",
}, {
	"raft", "a vote's term is stored before its candidate",
	"eventlog/raftlog/guard.go", "switch string(key) {", `switch "" {`,
}, {
	"raft", "a replacement votes under its predecessor's ID",
	"region/node/node.go", "byID := func(id string) string { return id }", `byID := func(id string) string {
		for _, old := range c.Region.Nodes {
			if now, ok := n.reloader.currentLayout().Node(old.Name); ok && old.ID == id {
				return now.ID
			}
		}
		return id
	}`,
}, {
	"durability", "the Raft log is never synced",
	"eventlog/raftlog/bolt.go", "NoSync: noSync", "NoSync: true",
}, {
	"durability", "the Raft directory is never synced",
	"eventlog/raftlog/stores.go", "errors.Join(fsync.Dir(dir), fsync.Dir(filepath.Dir(dir)))", "error(nil)",
}, {
	"durability", "the key ring's files are not synced",
	"keyengine/keyring/file.go", "err = f.Sync()", "",
}, {
	"durability", "the key ring's directory is not synced",
	"keyengine/keyring/file.go", "return fsync.Dir(dir)", "_ = fsync.Dir; return nil",
}, {
	"durability", "a half-saved key ring does not open",
	"keyengine/keyring/store.go", "Decode(b, after); err == nil", "Decode(b, root); err == nil",
}, {
	"durability", "a restarted node applies entries again",
	"region/storage/statedb/apply.go", "if e.Index > s.Meta().Index {", "if true {",
}, {
	"snapshots", "a snapshot's directory is not synced",
	"eventlog/raftlog/stores.go", `fsync.Dir(filepath.Join(s.dir, sink.ID()+".tmp"))`, "error(nil)",
}, {
	"snapshots", "a follower ignores the snapshot that it receives",
	"region/storage/statedb/restore.go", "if s.contains(in.header.Meta) {", "if true {",
}, {
	"snapshots", "the state is not flushed before the Raft log is truncated",
	"region/storage/statedb/snapshot.go",
	"s.view.gen.db.Flush(); err != nil {\n\t\treturn nil, ", "error(nil); err != nil {\n\t\treturn nil, ",
}, {
	"leases", "a node reads under an expired lease",
	"region/peer/lease/holder.go", "int64(clock()) >= until", "until <= 0",
}, {
	"leases", "a new leader does not wait for earlier leases",
	"region/peer/lease/lessor.go", "case l.priorEnded:", "case l != nil:",
}, {
	"leases", "a leader grants leases without a majority",
	"region/peer/lease/lessor.go", "confirmed[(len(confirmed)-1)/2]", "confirmed[len(confirmed)-1]",
}, {
	"leases", "a write does not wait for the lease holders",
	"region/peer/lease/lessor.go", "wait = max(wait, n.unackedExpiry-now)", "wait = max(wait, 0*n.unackedExpiry)",
}, {
	"leases", "a read goes ahead when its barrier fails",
	"region/read_barrier.go", "return r.CatchUp(ctx) == nil", "_ = r.CatchUp(ctx)\nreturn true",
}, {
	"leases", "a lagging node ignores the session token",
	"region/route.go", "kmsapi.Mutation, r.behind, ", "kmsapi.Mutation, ",
}, {
	"caches", "the row cache survives a snapshot install",
	"region/material_cache.go", "r.cache.clear()", "",
}, {
	"caches", "the row cache keeps a row that changed while it was read",
	"region/read_rowcache.go", "cached || c.generation != asOf", "cached",
}, {
	"retries", "a retried write takes effect twice",
	"region/leader_submit.go", "id := call.InvocationID", `id := ""`,
}, {
	"retries", "a deposed leader's record takes effect in a later term",
	"region/storage/statedb/apply.go", "if record.Term != e.Term {", "if false {",
}, {
	"replication", "a leader that inherits keys does not replicate",
	"region/leader_term.go", "if r.relay != nil {", "if r.relay != nil && r.Store.Applied().Seq < 10 {",
}, {
	"replication", "a rotation does not wait for the replicas",
	"keyengine/family/rotation.go", "confirmed || d.allHold(r.Pending)", "confirmed || true",
}, {
	"replication", "the primary hands off without the target's consent",
	"keyengine/family/primary.go", "d.emit(HandoffBegun{Record: r, At: d.env.Now})",
	"d.emit(HandoffBegun{Record: r, At: d.env.Now})\nd.relinquish()",
}, {
	"replication", "a repeated message brings back a deleted replica",
	"keyengine/family/receive.go", "!m.Gone && d.local.Inc.Less(m.Inc):",
	"!m.Gone && (d.local.Inc.Less(m.Inc) || !d.local.Live()):",
}, {
	"time", "the leader believes the fastest clock",
	"region/internal/clockvote/clockvote.go", "return lower", "return ranks[len(ranks)-1]",
}, {
	"time", "Region time can go backwards",
	"region/clock.go", "return max(last, ", "return max(0, ",
}, {
	"access", "revoked grants stay cached after a snapshot install",
	"region/read_rowcache.go", "c.grants.clear()", "",
}, {
	"shredding", "an unreachable node counts as having shredded",
	"region/node/featurelevel.go", "s.err != nil || s.ShreddedSeq < seq", "s.err == nil && s.ShreddedSeq < seq",
}, {
	"shredding", "a node confirms shredding before it has saved its key ring",
	"region/material_shred.go", " && r.Ring.Changes() == r.rings.saved.Load()", "",
}, {
	"shredding", "material erased by a snapshot install is not shredded",
	"region/material_cache.go", "r.requestRingReconcile()", "",
}, {
	"audit", "the audit log's directory is not synced",
	"region/api/audit/log.go", "errors.Join(fsync.Dir(c.Dir), fsync.Dir(filepath.Dir(c.Dir)))",
	"func() error { _ = fsync.Dir; return errors.Join() }()",
}, {
	"audit", "a crash leaves no mark in the audit log",
	"region/api/audit/crash.go", "if IsOpen(c.Dir) {", "if false {",
}, {
	"audit", "requests that fail for lack of a leader are not audited",
	"region/api/audit/log.go", "l.enqueue(&queueItem{call: c,",
	"if c.Err != nil && c.Err.StatusCode() >= 500 {\nreturn\n}\nl.enqueue(&queueItem{call: c,",
}}
