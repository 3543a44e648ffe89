// Package layout says where a cluster's files and ports are, and what cluster.json and node.json hold.
//
// ReadCluster reads the description of a cluster, Dir gives the paths in its folder, and RegionPort and NodePort the ports.
//
// A file appears as a whole or not at all, because it is written under another name first. The package refuses damaged and
// contradictory files, and those of a newer version. It never repairs one. It starts no goroutine.
package layout

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// Format is the version of the files of this package.
const Format = 1

// Offsets of a node's ports from its KMS port.
const (
	InternalOffset = 1000
	NATSOffset     = 2000
)

// Limits of a cluster.
const (
	MaxNodes   = 9 // in a Region
	MaxRegions = 20
)

// Cluster is cluster.json: what all parts of a cluster agree on, and its anchor of trust. Regions
// learn each other's public keys from it and from nothing else.
type Cluster struct {
	Format            int    `json:"format"`
	ID                string `json:"clusterId"`                   // UUID
	Host              string `json:"host"`                        // every listener binds it, but for what the next two say
	Listen            string `json:"listen,omitempty"`            // the front door binds this instead: an address, or a name by which callers know it
	ListenPeers       string `json:"listenPeers,omitempty"`       // nodes bind this for each other, and other machines reach them by it
	PublicCredentials bool   `json:"publicCredentials,omitempty"` // the access keys of development work although other machines can call
	// DevelopmentKeysStay: the first release made the cluster, where an identity file had to say so to turn the access keys of development off.
	DevelopmentKeysStay bool `json:"developmentKeysStay,omitempty"`
	// Level is the feature level that all Regions had when they were last seen; 0: it was not written down.
	Level              uint32 `json:"featureLevel,omitempty"`
	Port               int    `json:"port"` // of the front door
	Consistency        string `json:"consistency,omitempty"`
	Authorization      string `json:"authorization,omitempty"`    // soft: what policies deny goes on, and is in the log
	Explain            bool   `json:"explain,omitempty"`          // callers may ask why they are allowed or denied
	DropIn             bool   `json:"dropIn,omitempty"`           // any access key may call, and tags choose ids and material of new keys
	GrantDelayMillis   *int64 `json:"grantDelayMillis,omitempty"` // until a grant counts without its token; nil: as the lag profile says
	RootKey            string `json:"rootKey,omitempty"`          // what keeps the nodes' root keys: see package rootlock; empty: files
	LogFormat          string `json:"logFormat,omitempty"`        // json; empty: text
	LogLevel           string `json:"logLevel,omitempty"`         // debug, warn, error; empty: info
	ClockOffsetSeconds int64  `json:"clockOffsetSeconds"`
	// Backups says where backups of all Regions go by themselves; nil: none are made.
	Backups *Backups `json:"backups,omitempty"`
	// RestoredFrom has the IDs of the clusters that this one descends from by restore.
	RestoredFrom []string `json:"restoredFrom,omitempty"`
	// History says when records leave the event logs of the nodes; nil: never.
	History   *History `json:"history,omitempty"`
	Fixed     Fixed    `json:"fixed,omitzero"`
	Ephemeral bool     `json:"fleeting,omitempty"` // it ends with the process that made it, so its logs need not reach the disk
	Identity  string   `json:"identity,omitempty"` // where identity.yaml was copied from
	// Authority is the certificate (DER) by which the cluster's processes know each other; empty: an earlier version
	// made the cluster, and its processes do not authenticate each other.
	Authority []byte `json:"authority,omitempty"`
	// Certificate is for callers that connect by one of its names; nil: there is only the cluster's own.
	Certificate *Certificate `json:"certificate,omitempty"`
	Regions     []Region     `json:"regions"` // in the order given; Region i (from 1) has ports Port+10*i…
}

// History is how much of a Region's history its nodes keep, and where the rest is.
type History struct {
	Millis  int64  `json:"keepMillis,omitempty"` // age of a record that leaves; 0: none is too old
	Bytes   int64  `json:"keepBytes,omitempty"`  // of the event log on a node's disk; 0: it is never too large
	Archive string `json:"archive,omitempty"`    // as package storage names a place; empty: a folder of the cluster's
}

// Backups is how often all Regions are backed up, and for how long backups are kept.
type Backups struct {
	To      string `json:"to"` // as package storage names a place
	Every   int64  `json:"everyMillis"`
	Keep    int64  `json:"keepMillis"`
	Keyring string `json:"keyring,omitempty"` // folder of the key rings' copies; empty: none are made
}

// Archive is where records are that have left the event logs.
func (d Dir) Archive(c *Cluster) string {
	if c.History == nil || c.History.Archive == "" {
		return filepath.Join(string(d), "archive")
	}
	return c.History.Archive
}

// Fixed is what is the same each time, for tests that compare with a recording.
type Fixed struct {
	Clock *time.Time `json:"clock,omitempty"` // Region time begins here, and only `clock advance` moves it; nil: it follows the nodes' clocks
	IDs   string     `json:"ids,omitempty"`   // ids follow from this text and the calls before; empty: they are random
}

// Certificate is a certificate for the front door that another authority made.
type Certificate struct {
	File  string   `json:"file"`  // absolute path, PEM
	Key   string   `json:"key"`   // likewise
	Names []string `json:"names"` // by which callers know the front door
}

// CallerNames are the names by which callers may reach the cluster, beside those that always mean this machine.
func (c *Cluster) CallerNames() []string {
	names := []string{c.Listen, c.ListenPeers}
	if c.Certificate != nil {
		names = append(names, c.Certificate.Names...)
	}
	for _, r := range c.Regions {
		for _, n := range r.Nodes {
			if n.Remote {
				names = append(names, n.Host())
			}
		}
	}
	return names
}

// KeepsDevelopmentKeys says whether an identity file turns the access keys of development off only by saying so.
func (c *Cluster) KeepsDevelopmentKeys() bool { return c.DevelopmentKeysStay || len(c.Authority) == 0 }

// Open says whether other machines can call.
func (c *Cluster) Open() bool {
	hosts := []string{c.Host, c.Listen}
	for _, r := range c.Regions {
		for _, n := range r.Nodes {
			host, _, _ := net.SplitHostPort(n.KMS)
			hosts = append(hosts, host)
		}
	}
	return slices.ContainsFunc(hosts, func(host string) bool {
		return host != "" && host != "localhost" && !net.ParseIP(host).IsLoopback()
	})
}

// GrantDelay is how long a grant takes to count for those without its token; nil: as long as the lag profile says.
func (c *Cluster) GrantDelay() *time.Duration {
	if c.GrantDelayMillis == nil {
		return nil
	}
	d := time.Duration(*c.GrantDelayMillis) * time.Millisecond
	return &d
}

// Region is one Region of a cluster.
type Region struct {
	Name       string `json:"name"`
	Port       int    `json:"port"`       // of its endpoint
	SigningKey []byte `json:"signingKey"` // Ed25519 public key
	NKey       string `json:"nkey"`       // NATS public user key
	// FormerKeys are signing keys that were lost with all nodes of the Region. Older records are signed with them.
	FormerKeys   [][]byte `json:"formerKeys,omitempty"`
	Bootstrapped bool     `json:"bootstrapped"`
	Life         uint64   `json:"life,omitempty"` // the least life number that the Region must be in; see NewLife
	Nodes        []Node   `json:"nodes"`
	// Awaits are nodes that machines are to have which have not joined yet.
	Awaits []Awaited `json:"awaits,omitempty"`
	// StandIn is the node that has the Region's state here until the machines in Awaits have it; empty: none.
	StandIn string `json:"standIn,omitempty"`
	// RingLineage is nil unless the key ring was derived from another by a restore or recovery.
	RingLineage *RingLineage `json:"ringLineage,omitempty"`
}

// RingLineage records which key rings a Region's ring descends from, so that deleted key material
// can be crypto-shredded in retained copies of them.
type RingLineage struct {
	Generation string `json:"generation"` // of the ring described; see keyring.Ring.Generation
	// Ancestors maps each earlier generation to the first leaf that the two rings do not share.
	Ancestors map[string]uint64 `json:"ancestors"`
}

// Awaited is a node that is no member yet, and the machine that it will run on.
type Awaited struct {
	Name string `json:"name"`
	Host string `json:"host"`
}

// SigningKeys are the public keys with which the Region signed, the present one first.
func (r *Region) SigningKeys() [][]byte { return append([][]byte{r.SigningKey}, r.FormerKeys...) }

// NewLife says that the Region's history was cut short, because it was restored from a backup or formed
// anew from a node that was behind: seen is the greatest life number that is known of it, from its own files
// or from another Region. When its nodes start again, the leader begins the new life before it does
// anything else.
func (r *Region) NewLife(seen uint64) { r.Life = max(r.Life, seen, 1) + 1 }

// Node is one node of a Region.
type Node struct {
	Name     string `json:"name"` // "us-east-1/2"
	ID       string `json:"id"`   // Raft server id: a UUID, new whenever a node is replaced
	KMS      string `json:"kms"`  // addresses host:port
	Internal string `json:"internal"`
	NATS     string `json:"nats"`
	// ReadReplica says that the node never has a vote: it answers as far as it has followed, and no majority counts it.
	ReadReplica bool `json:"readReplica,omitempty"`
	// Remote says that the node runs on a machine that joined, in a folder of its own there.
	Remote bool `json:"away,omitempty"`
}

// Host is where other machines reach the node: an address or a name.
func (n *Node) Host() string {
	host, _, _ := net.SplitHostPort(n.Internal) // a file that was read has addresses
	return host
}

// Bind is where a process listens that others reach at an address. A name may lead to other addresses while the process runs, so it
// listens on all that its machine has.
func Bind(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "localhost" || net.ParseIP(host) != nil {
		return addr
	}
	return net.JoinHostPort("", port)
}

// Here returns the names of the nodes that run in the cluster's own folder, in order.
func (c *Cluster) Here() (names []string) {
	for _, r := range c.Regions {
		names = append(names, r.Here()...)
	}
	return names
}

// Here is that of one Region.
func (r *Region) Here() (names []string) {
	for _, n := range r.Nodes {
		if !n.Remote {
			names = append(names, n.Name)
		}
	}
	return names
}

// Nodes returns the names of all nodes, in order.
func (c *Cluster) Nodes() (names []string) {
	for _, r := range c.Regions {
		names = append(names, r.Names()...)
	}
	return names
}

// Names returns the names of the Region's nodes, in order.
func (r *Region) Names() (names []string) {
	for _, n := range r.Nodes {
		names = append(names, n.Name)
	}
	return names
}

// Voters are the nodes of a Region that have, or get, a vote.
func (r *Region) Voters() (voters []Node) {
	for _, n := range r.Nodes {
		if !n.ReadReplica {
			voters = append(voters, n)
		}
	}
	return voters
}

// NodeFile is node.json in a node's folder: the node that the folder belongs to.
type NodeFile struct {
	Format    int    `json:"format"`
	ClusterID string `json:"clusterId"`
	Region    string `json:"region"`
	Name      string `json:"name"`
	ID        string `json:"id"`
	// Joining says that the Region does not count on this folder yet: an empty log in it is a new one, not a lost
	// one. The node takes it away once its log says that it is a member.
	Joining bool `json:"joining,omitempty"`
	// TakenBy is the attempt to join that got the folder of a node on another machine; empty: it still waits for the first one.
	TakenBy string `json:"takenBy,omitempty"`
}

// BackupsFile is backups.json.
type BackupsFile struct {
	Format int               `json:"format"`
	Newest map[string]Backup `json:"newest"` // by Region
	// Earlier has the backups before the newest, by Region and newest first. They may have expired.
	Earlier map[string][]Backup `json:"earlier,omitempty"`
	// Keyrings has every directory that a key ring was copied to, by Region, for crypto-shredding.
	Keyrings map[string][]string `json:"keyrings,omitempty"`
}

// Backup says where a backup is.
type Backup struct {
	File    string `json:"file"`
	Keyring string `json:"keyring,omitempty"` // the folder with its key ring; empty: not known
	Time    string `json:"time"`              // when it was made, RFC 3339
}

// AdminFile is admin.json in a node's folder: where its admin socket listens, mode 0600.
type AdminFile struct {
	Format int    `json:"format"`
	Addr   string `json:"addr"` // 127.0.0.1:port
	Token  string `json:"token"`
}

// ExitFile is exit.json in a node's folder: how its process ended, as its parent saw it or, where it stopped
// because it does not trust itself, as it said before.
type ExitFile struct {
	Format int    `json:"format"`
	PID    int    `json:"pid"`
	Code   int    `json:"code"` // as a shell tells it: 128 + the number of a signal
	At     string `json:"at"`
}

// RegionPort is the port of Region i's endpoint, i from 1; NodePort that of its node n, n from 1.
func RegionPort(port, i int) int { return port + 10*i }

// NodePort is the KMS port of node n (from 1) of Region i (from 1).
func NodePort(port, i, n int) int { return RegionPort(port, i) + n }

// NodeName is the name of node n of a Region.
func NodeName(region string, n int) string { return fmt.Sprintf("%s/%d", region, n) }

// NodeNumber is n in the name of node n of a Region; 0: it is not the name of a node.
func NodeNumber(name string) int {
	_, digits, _ := strings.Cut(name, "/")
	if n, err := strconv.Atoi(digits); err == nil && n >= 1 && n <= MaxNodes && strconv.Itoa(n) == digits {
		return n
	}
	return 0
}

// Dir is the folder of a cluster.
type Dir string

// ClusterFile is the path of cluster.json.
func (d Dir) ClusterFile() string { return filepath.Join(string(d), "cluster.json") }

// FaultsFile is the path of faults.json.
func (d Dir) FaultsFile() string { return filepath.Join(string(d), "faults.json") }

// DialsFile is the path of dials.json: the lag profile, and for which Regions the synchronisation is paused.
func (d Dir) DialsFile() string { return filepath.Join(string(d), "dials.json") }

// AttestationRoots is the path of the certificates that attestation documents must lead to, in PEM. Without the
// file none is trusted.
func (d Dir) AttestationRoots() string { return filepath.Join(string(d), "attestation-roots.pem") }

// IdentityFile is the path of identity.yaml: who may call, mode 0600. Without the file the development access keys may.
func (d Dir) IdentityFile() string { return filepath.Join(string(d), "identity.yaml") }

// LastIdentity is the path of the copy of the identity file that was last in force.
func LastIdentity(file string) string { return file + ".last" }

// ConsoleCode is the path of the code that opens the console where not everybody may use it, mode 0600.
func (d Dir) ConsoleCode() string { return filepath.Join(string(d), "console.code") }

// SessionKey is the path of the key that seals session tokens, mode 0600. The first node that starts makes it.
func (d Dir) SessionKey() string { return filepath.Join(string(d), "session.key") }

// BackupsFile is the path of backups.json: the newest backup of each Region that was made from here.
func (d Dir) BackupsFile() string { return filepath.Join(string(d), "backups.json") }

// XKSRoutes is the folder that says where the proxies of external key managers really are.
func (d Dir) XKSRoutes() string { return filepath.Join(string(d), "xks-routes") }

// XKSProxy is the folder of the proxy for tests that has this host.
func (d Dir) XKSProxy(host string) string { return filepath.Join(string(d), "xks-proxy", host) }

// HSMs is the folder of the simulated CloudHSM clusters. It belongs to no Region, as real HSMs would not.
func (d Dir) HSMs() string { return filepath.Join(string(d), "hsm") }

// AuthorityKey is the path of the key that signs the certificates of the cluster's processes, mode 0600.
func (d Dir) AuthorityKey() string { return filepath.Join(string(d), "authority.key") }

// AuthorityBundle is the path of the authority's certificate in PEM, by which callers may know the front door.
func (d Dir) AuthorityBundle() string { return filepath.Join(string(d), "authority.pem") }

// Joined is the path of the certificate and key of the one node that a folder on a machine that joined is for, mode 0600. The folder of
// the cluster itself has no such file.
func (d Dir) Joined() string { return filepath.Join(string(d), "joined.pem") }

// ThrottleFile is the path of the request quotas, in YAML. Without the file calls are not counted.
func (d Dir) ThrottleFile() string { return filepath.Join(string(d), "throttle.yaml") }

// RecordFile says what the front door records, while it does.
func (d Dir) RecordFile() string { return filepath.Join(string(d), "record.json") }

// SupervisorFile is the path of supervisor.json: which process supervises, and which one is the front door.
func (d Dir) SupervisorFile() string { return filepath.Join(string(d), "supervisor.json") }

// SupervisorLog is the path of what a detached supervisor writes.
func (d Dir) SupervisorLog() string { return filepath.Join(string(d), "supervisor.log") }

// FrontPID is the path of the front door's pid file, FrontLog that of its log.
func (d Dir) FrontPID() string { return filepath.Join(string(d), "front.pid") }

// FrontLog is the path of the front door's log.
func (d Dir) FrontLog() string { return filepath.Join(string(d), "front.log") }

// KeptAudit is the folder of a Region that has the records of calls of nodes that are gone, a folder for each.
func (d Dir) KeptAudit(region string) string { return filepath.Join(string(d), region, "audit") }

// Node is the folder of the node with that name ("us-east-1/2").
func (d Dir) Node(name string) NodeDir {
	return NodeDir(filepath.Join(string(d), filepath.FromSlash(name)))
}

// NodeDir is the folder of a node.
type NodeDir string

// Files and folders of a node.
func (d NodeDir) NodeFile() string { return filepath.Join(string(d), "node.json") }
func (d NodeDir) Keystore() string { return filepath.Join(string(d), "keystore") }
func (d NodeDir) Raft() string     { return filepath.Join(string(d), "raft") }
func (d NodeDir) State() string    { return filepath.Join(string(d), "state") }
func (d NodeDir) Log() string      { return filepath.Join(string(d), "log") }
func (d NodeDir) Audit() string    { return filepath.Join(string(d), "audit") }
func (d NodeDir) Heads() string    { return filepath.Join(string(d), "heads.jsonl") } // what other Regions said of their histories
func (d NodeDir) Admin() string    { return filepath.Join(string(d), "admin.json") }
func (d NodeDir) PID() string      { return filepath.Join(string(d), "pid") }
func (d NodeDir) Exit() string     { return filepath.Join(string(d), "exit.json") }

// Unseal is the pipe by which a sealed node hears secrets, Sealed the file that says that it is sealed.
func (d NodeDir) Unseal() string { return filepath.Join(string(d), "unseal") }

// Sealed is there while the node is sealed.
func (d NodeDir) Sealed() string { return filepath.Join(string(d), "sealed.json") }

// Ring is where the node keeps its Region's key ring.
func (d NodeDir) Ring() keyring.Safe {
	return keyring.Safe{Root: filepath.Join(string(d), "root.key"), Keystore: d.Keystore()}
}
