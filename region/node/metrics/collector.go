package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Parts holds the functions that report a node's component statistics. They are called on each
// scrape.
type Parts struct {
	Log    func() raftlog.Stats
	Region func() region.Stats
	Store  func() statedb.Stats
	Audit  func() audit.Stats
	Relay  func() replication.Stats
	Lag    func() []relay.Lag // returns nil unless the node is the leader
	Ready  func() bool
}

// Watch registers a collector for the statistics in p. Call it only once.
func (n *Node) Watch(p Parts) {
	n.registerer.MustRegister(&collector{
		parts:     p,
		perNode:   nodeMetrics(),
		perRegion: perRegion(),
		roles:     roles(),
		members:   members(),
	})
}

// sample holds the component statistics read in one scrape.
type sample struct {
	log    raftlog.Stats
	region region.Stats
	store  statedb.Stats
	audit  audit.Stats
	relay  replication.Stats
	ready  bool
}

// metric is a Prometheus metric whose value is computed from a T.
type metric[T any] struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*T) float64
	known func(*T) bool // whether to export the metric; nil means always
}

// collector is a prometheus.Collector that reads component statistics on each scrape.
type collector struct {
	parts     Parts
	perNode   []metric[sample]
	perRegion []metric[relay.Lag]
	roles     *prometheus.Desc
	members   *prometheus.Desc
}

var _ prometheus.Collector = (*collector)(nil)

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range c.perNode {
		to <- m.desc
	}
	for _, m := range c.perRegion {
		to <- m.desc
	}
	to <- c.roles
	to <- c.members
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	now := sample{
		log:    c.parts.Log(),
		region: c.parts.Region(),
		store:  c.parts.Store(),
		audit:  c.parts.Audit(),
		relay:  c.parts.Relay(),
		ready:  c.parts.Ready(),
	}
	for _, m := range c.perNode {
		m.collect(to, &now)
	}
	for _, lag := range c.parts.Lag() {
		for _, m := range c.perRegion {
			m.collect(to, &lag, lag.To)
		}
	}
	for _, role := range []string{raftlog.RoleLeader, raftlog.RoleFollower, raftlog.RoleCandidate} {
		to <- prometheus.MustNewConstMetric(c.roles, prometheus.GaugeValue, boolValue(now.log.Role == role), role)
	}
	to <- prometheus.MustNewConstMetric(c.members, prometheus.GaugeValue, float64(now.log.Voters), "voter")
	to <- prometheus.MustNewConstMetric(c.members, prometheus.GaugeValue, float64(now.log.Nonvoters), "nonvoter")
}

func (m *metric[T]) collect(to chan<- prometheus.Metric, from *T, labels ...string) {
	if m.known == nil || m.known(from) {
		to <- prometheus.MustNewConstMetric(m.desc, m.kind, m.value(from), labels...)
	}
}

func roles() *prometheus.Desc {
	const help = "1 for this node's current Raft role, 0 for the other roles."
	return prometheus.NewDesc("meridian_raft_role", help, []string{"role"}, nil)
}

func members() *prometheus.Desc {
	const help = "Number of voters and non-voters in this node's Raft configuration."
	return prometheus.NewDesc("meridian_raft_members", help, []string{"suffrage"}, nil)
}

// boolValue returns 1 for true and 0 for false.
func boolValue(v bool) float64 {
	if v {
		return 1
	}
	return 0
}
