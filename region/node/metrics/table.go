package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/replication/relay"
)

func counter[T any](name, help string, value func(*T) float64, labels ...string) metric[T] {
	return metric[T]{desc: prometheus.NewDesc(name, help, labels, nil), kind: prometheus.CounterValue, value: value}
}

func gauge[T any](name, help string, value func(*T) float64, labels ...string) metric[T] {
	return metric[T]{desc: prometheus.NewDesc(name, help, labels, nil), kind: prometheus.GaugeValue, value: value}
}

// where returns a copy of m that is omitted from a scrape when known returns false.
func (m metric[T]) where(known func(*T) bool) metric[T] {
	m.known = known
	return m
}

// nodeMetrics returns the metrics that have only the region and node labels.
func nodeMetrics() []metric[sample] {
	all := []metric[sample]{
		gauge("meridian_node_ready",
			"1 if this node is ready: it has caught up and has had recent contact with the leader.",
			func(s *sample) float64 { return boolValue(s.ready) }),
		gauge("meridian_node_staleness_seconds",
			"Upper bound on the staleness of reads from this node's applied state.",
			func(s *sample) float64 { return s.region.Staleness.Seconds() }).
			where(func(s *sample) bool { return s.region.Staleness != region.UnknownStaleness }),
		gauge("meridian_region_life",
			"The Region's recovery epoch (life); greater than 1 after a recovery that lost data.",
			func(s *sample) float64 { return float64(s.region.Life) }),
		gauge("meridian_materials_unwrapped",
			"Number of unwrapped key materials in this node's memory.",
			func(s *sample) float64 { return float64(s.region.Materials) }),
		gauge("meridian_usage_unreported_keys",
			"Keys whose last use this node has not yet reported to the leader.",
			func(s *sample) float64 { return float64(s.region.UnreportedKeys) }),
		gauge("meridian_audit_queue_records",
			"Records queued for writing to this node's audit log.",
			func(s *sample) float64 { return float64(s.audit.Queued) }),
		counter("meridian_audit_lost_records_total",
			"Records dropped from this node's audit log because the queue or the disk was full.",
			func(s *sample) float64 { return float64(s.audit.Lost) }),
		gauge("meridian_proposer_queue_commands",
			"Write commands queued for group commit on this node.",
			func(s *sample) float64 { return float64(s.region.Queued) }),
		counter("meridian_proposer_refused_commands_total",
			"Write commands throttled because the group commit queue was too long.",
			func(s *sample) float64 { return float64(s.region.Throttled) }),
	}
	all = append(all, raftMetrics()...)
	all = append(all, storeMetrics()...)
	return append(all, relayMetrics()...)
}

// raftMetrics returns the metrics for this node's Raft log, elections and snapshots.
func raftMetrics() []metric[sample] {
	return []metric[sample]{
		gauge("meridian_raft_term",
			"This node's current Raft term.",
			func(s *sample) float64 { return float64(s.log.Term) }),
		gauge("meridian_raft_last_index",
			"Index of the last entry in this node's Raft log.",
			func(s *sample) float64 { return float64(s.log.Last) }),
		gauge("meridian_raft_commit_index",
			"Highest Raft index that this node knows to be committed.",
			func(s *sample) float64 { return float64(s.log.Commit) }),
		gauge("meridian_raft_applied_index",
			"Highest Raft index that this node has applied.",
			func(s *sample) float64 { return float64(s.log.Applied) }),
		gauge("meridian_raft_leader_contact_seconds",
			"Time since this node's last contact with the leader; 0 on the leader.",
			func(s *sample) float64 { return s.log.SinceContact.Seconds() }).
			where(func(s *sample) bool { return s.log.HadContact && s.log.Role != raftlog.RoleNone }),
		gauge("meridian_raft_appends_in_flight",
			"Raft log appends in flight.",
			func(s *sample) float64 { return float64(s.log.InFlight) }),
		counter("meridian_raft_elections_total",
			"Raft elections started by this node.",
			func(s *sample) float64 { return float64(s.log.Elections) }),
		counter("meridian_raft_leader_changes_total",
			"Raft leader changes observed by this node.",
			func(s *sample) float64 { return float64(s.log.LeaderChanges) }),
		counter("meridian_raft_snapshots_made_total",
			"Raft snapshots created by this node.",
			func(s *sample) float64 { return float64(s.log.SnapshotsCreated) }),
		counter("meridian_raft_snapshots_received_total",
			"Raft snapshots that this node received from a leader and installed.",
			func(s *sample) float64 { return float64(s.log.SnapshotsInstalled) }),
	}
}

// storeMetrics returns the metrics for the state store and its Pebble database.
func storeMetrics() []metric[sample] {
	return []metric[sample]{
		gauge("meridian_store_seq",
			"Sequence number of the last event log record applied by this node.",
			func(s *sample) float64 { return float64(s.store.Seq) }),
		counter("meridian_store_applied_entries_total",
			"Raft entries applied to the state store.",
			func(s *sample) float64 { return float64(s.store.Entries) }),
		counter("meridian_store_batches_total",
			"Write batches committed to the state store.",
			func(s *sample) float64 { return float64(s.store.Batches) }),
		counter("meridian_store_apply_seconds_total",
			"Total time spent applying Raft entries to the state store.",
			func(s *sample) float64 { return s.store.ApplyTime.Seconds() }),
		gauge("meridian_store_disk_bytes",
			"Size of the state store on disk.",
			func(s *sample) float64 { return float64(s.store.DiskBytes) }),
		gauge("meridian_store_wal_bytes",
			"Size of the state store's write-ahead log.",
			func(s *sample) float64 { return float64(s.store.WALBytes) }),
		gauge("meridian_store_memtable_bytes",
			"Size of the state store's memtables.",
			func(s *sample) float64 { return float64(s.store.MemTableBytes) }),
		gauge("meridian_store_tables",
			"Number of SSTables in the state store.",
			func(s *sample) float64 { return float64(s.store.TableFiles) }),
		gauge("meridian_store_top_level_tables",
			"Number of level 0 SSTables in the state store.",
			func(s *sample) float64 { return float64(s.store.L0Files) }),
		gauge("meridian_store_read_amplification",
			"Read amplification of the state store: the number of SSTables that a read may have to search.",
			func(s *sample) float64 { return float64(s.store.ReadAmp) }),
		counter("meridian_store_flushes_total",
			"Memtable flushes in the state store.",
			func(s *sample) float64 { return float64(s.store.Flushes) }),
		counter("meridian_store_compactions_total",
			"Compactions in the state store.",
			func(s *sample) float64 { return float64(s.store.Compactions) }),
		counter("meridian_store_compacted_bytes_total",
			"Bytes written by state store compactions.",
			func(s *sample) float64 { return float64(s.store.CompactionBytes) }),
		gauge("meridian_store_cache_bytes",
			"Size of the state store's block cache.",
			func(s *sample) float64 { return float64(s.store.CacheBytes) }),
		counter("meridian_store_cache_hits_total",
			"Block cache hits in the state store.",
			func(s *sample) float64 { return float64(s.store.CacheHits) }),
		counter("meridian_store_cache_misses_total",
			"Block cache misses in the state store.",
			func(s *sample) float64 { return float64(s.store.CacheMisses) }),
	}
}

// relayMetrics returns the counters for cross-Region replication messages.
func relayMetrics() []metric[sample] {
	return []metric[sample]{
		counter("meridian_replication_requests_sent_total",
			"Replication requests sent to other Regions, including probes and anti-entropy.",
			func(s *sample) float64 { return float64(s.relay.Sent) }),
		counter("meridian_replication_requests_answered_total",
			"Replication requests to other Regions that received a response.",
			func(s *sample) float64 { return float64(s.relay.Responses) }),
		counter("meridian_replication_requests_received_total",
			"Replication requests received from other Regions.",
			func(s *sample) float64 { return float64(s.relay.Received) }),
		counter("meridian_replication_requests_refused_total",
			"Replication requests from this node that another Region rejected.",
			func(s *sample) float64 { return float64(s.relay.Rejected) }),
		counter("meridian_replication_poison_messages_total",
			"Replication messages that this node rejected as malformed or unauthenticated.",
			func(s *sample) float64 { return float64(s.relay.Poison) }),
		counter("meridian_replication_reseals_total",
			"Batches of key material that were encrypted again for a peer Region's newer key.",
			func(s *sample) float64 { return float64(s.relay.Resealed) }),
		counter("meridian_replication_materials_received_total",
			"Key materials received from other Regions.",
			func(s *sample) float64 { return float64(s.relay.Rewrapped) }),
		counter("meridian_replication_comparisons_total",
			"Anti-entropy comparisons with another Region started by this node.",
			func(s *sample) float64 { return float64(s.relay.Comparisons) }),
		counter("meridian_replication_differences_total",
			"Keys that anti-entropy found to differ from another Region.",
			func(s *sample) float64 { return float64(s.relay.Differing) }),
	}
}

// perRegion returns the leader's replication metrics, with the peer Region in the label "to".
func perRegion() []metric[relay.Lag] {
	return []metric[relay.Lag]{
		gauge("meridian_replication_link_up",
			"1 if the peer Region is reachable. Only the leader exports metrics with the label 'to'.",
			func(l *relay.Lag) float64 { return boolValue(l.LinkUp) }, "to"),
		gauge("meridian_replication_paused",
			"1 while replication to the peer Region is paused.",
			func(l *relay.Lag) float64 { return boolValue(l.Paused) }, "to"),
		gauge("meridian_replication_pending_keys",
			"Keys with an update to send to the peer Region or waiting for that Region's status.",
			func(l *relay.Lag) float64 { return float64(l.PendingKeys) }, "to"),
		gauge("meridian_replication_awaited_keys",
			"Pending keys whose updates were all sent and that are waiting for the peer Region's status.",
			func(l *relay.Lag) float64 { return float64(l.SaidKeys) }, "to"),
		gauge("meridian_replication_delayed_keys",
			"Pending keys delayed by a lag profile.",
			func(l *relay.Lag) float64 { return float64(l.DelayedKeys) }, "to"),
		gauge("meridian_replication_oldest_pending_seconds",
			"How long the oldest key has been pending replication under the current leader.",
			func(l *relay.Lag) float64 { return float64(l.OldestMillis) / 1000 }, "to"),
	}
}
