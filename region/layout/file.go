package layout

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// maxFile limits the size in bytes of the files that this package reads.
const maxFile = 1 << 20

// ReadCluster reads and validates cluster.json. If the file is missing, the error wraps
// fs.ErrNotExist.
func ReadCluster(d Dir) (*Cluster, error) {
	c := new(Cluster)
	if err := ReadFile(d.ClusterFile(), c); err != nil {
		return nil, err
	}
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", d.ClusterFile(), err)
	}
	return c, nil
}

// ParseCluster decodes and validates the contents of cluster.json.
func ParseCluster(text []byte) (*Cluster, error) {
	c := new(Cluster)
	if err := decode("cluster.json", text, c); err != nil {
		return nil, err
	}
	return c, c.Validate()
}

// WriteCluster writes cluster.json durably, together with the names of new Regions' directories.
func WriteCluster(d Dir, c *Cluster) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if err := WriteFile(d.ClusterFile(), c, 0o644); err != nil {
		return err
	}
	return fsync.Dir(string(d))
}

// ReadNode reads a node's node.json.
func ReadNode(d NodeDir) (NodeFile, error) {
	var f NodeFile
	err := ReadFile(d.NodeFile(), &f)
	return f, err
}

// WriteNode writes node.json durably, because the node relies on that file to distinguish a new
// Raft log from a lost one.
func WriteNode(d NodeDir, f NodeFile) error {
	if err := WriteFile(d.NodeFile(), f, 0o644); err != nil {
		return err
	}
	return fsync.Dir(string(d))
}

// WriteFile atomically replaces path with the JSON encoding of v.
func WriteFile(path string, v any, mode os.FileMode) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return WriteText(path, append(b, '\n'), mode)
}

// WriteText atomically replaces path by writing a temporary file and renaming it.
func WriteText(path string, text []byte, mode os.FileMode) error {
	temp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(temp.Name()) // no-op after a successful rename
	_, err = temp.Write(text)
	err = errors.Join(err, temp.Chmod(mode), temp.Sync(), temp.Close())
	if err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}

// Load reads a file of up to limit bytes and decodes it with parse. It returns absent if the file
// does not exist. Errors include the path.
func Load[T any](path string, limit int, absent T, parse func([]byte) (T, error)) (T, error) {
	b, err := readBounded(path, limit)
	if errors.Is(err, fs.ErrNotExist) {
		return absent, nil
	}
	var none T
	if err != nil {
		return none, err
	}
	v, err := parse(b)
	if err != nil {
		return none, fmt.Errorf("%s: %w", path, err)
	}
	return v, nil
}

// ReadFile decodes a size-limited JSON file into v after checking its format version.
func ReadFile(path string, v any) error {
	b, err := readBounded(path, maxFile)
	if err != nil {
		return err
	}
	return decode(path, b, v)
}

// readBounded reads a whole file, failing if it exceeds limit bytes.
func readBounded(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > limit {
		return nil, fmt.Errorf("%s is damaged: more than %d bytes", path, limit)
	}
	return b, nil
}

func decode(path string, b []byte, v any) error {
	var head struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return fmt.Errorf("%s is damaged: %w", path, err)
	}
	if err := format.Check(path, head.Format, Format); err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%s is damaged: %w", path, err)
	}
	return nil
}

// checkRegion validates a Region name, which is used in paths and host names.
func checkRegion(name string) error {
	if !arn.ValidRegion(name) {
		return fmt.Errorf("%q is not the name of a Region, such as us-east-1", name)
	}
	return nil
}

// Validate checks that cluster.json is consistent and that no name in it can escape the cluster
// directory.
func (c *Cluster) Validate() error {
	if c.Format != Format {
		return fmt.Errorf("format %d, want %d", c.Format, Format)
	}
	if c.ID == "" || c.Host == "" {
		return errors.New("cluster ID or host is missing")
	}

	named := 0 // AWS Regions that start on demand do not count toward the limit
	for _, r := range c.Regions {
		if !r.OnDemand || !awsregion.Exists(r.Name) {
			named++
		}
	}
	if named < 1 || named > MaxRegions {
		return fmt.Errorf("%d Regions, want 1 to %d", named, MaxRegions)
	}

	if err := checkPort(c.Port); err != nil {
		return err
	}
	if c.ClockOffsetSeconds < 0 {
		return fmt.Errorf("clock offset of %d s must not be negative", c.ClockOffsetSeconds)
	}

	seen := make(map[string]bool)
	for i, r := range c.Regions {
		if err := checkRegion(r.Name); err != nil {
			return err
		}
		if seen[r.Name] {
			return fmt.Errorf("Region %s is listed twice", r.Name)
		}
		seen[r.Name] = true
		if err := r.validateNodes(); err != nil {
			return fmt.Errorf("Region %d: %w", i+1, err)
		}
		if c.History != nil && c.History.Archive == "" && len(r.LocalNodes()) < len(r.Nodes) {
			return fmt.Errorf("%s has nodes on other machines, but the event log archive is a local directory: "+
				"use an archive that all nodes can reach, such as s3://bucket/name", r.Name)
		}
	}
	return nil
}

// validateNodes checks a Region's node list. Node numbers must increase, but removed nodes may
// leave gaps.
func (r *Region) validateNodes() error {
	if len(r.Nodes) < 1 || len(r.Nodes) > MaxNodes {
		return fmt.Errorf("%s has %d nodes, want 1 to %d", r.Name, len(r.Nodes), MaxNodes)
	}
	if len(r.Voters()) == 0 {
		return fmt.Errorf("%s has only read replicas and needs at least one voter", r.Name)
	}
	last := 0
	for i, node := range r.Nodes {
		n := NodeNumber(node.Name)
		if n <= last || node.Name != NodeName(r.Name, n) || node.ID == "" {
			return fmt.Errorf("node %d (%q) has an invalid or out-of-order name, or no ID", i+1, node.Name)
		}
		last = n
		for _, addr := range []string{node.KMS, node.Internal, node.NATS} {
			if _, _, err := net.SplitHostPort(addr); err != nil {
				return fmt.Errorf("node %s: %w", node.Name, err)
			}
		}
	}
	return nil
}

// checkPort checks that the base port leaves room above it for all ports of a maximum-size cluster.
func checkPort(port int) error {
	if last := 65535 - NATSOffset - 10*MaxRegions - MaxNodes; port < 1 || port > last {
		return fmt.Errorf("port %d is not between 1 and %d: a cluster needs ports above it", port, last)
	}
	return nil
}

// Addr returns host:port for the cluster's host.
func (c *Cluster) Addr(port int) string { return net.JoinHostPort(c.Host, strconv.Itoa(port)) }

// RegionAddr returns the host:port at which clients reach Region r.
func (c *Cluster) RegionAddr(r *Region) string {
	if r.OnDemand {
		return c.Addr(c.Port)
	}
	return c.Addr(r.Port)
}

// Region returns a Region by its name.
func (c *Cluster) Region(name string) (*Region, bool) {
	i := slices.IndexFunc(c.Regions, func(r Region) bool { return r.Name == name })
	if i < 0 {
		return nil, false
	}
	return &c.Regions[i], true
}

// Node returns a node by its name.
func (c *Cluster) Node(name string) (*Node, bool) {
	r, ok := c.Region(RegionOf(name))
	if !ok {
		return nil, false
	}
	i := slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return nil, false
	}
	return &r.Nodes[i], true
}

// IDAt returns the ID of the node that listens on addr, or "" if there is none.
func (c *Cluster) IDAt(addr string) string {
	for _, r := range c.Regions {
		for _, n := range r.Nodes {
			if n.Internal == addr || n.NATS == addr || n.KMS == addr {
				return n.ID
			}
		}
	}
	return ""
}

// NodesOf returns the names of a Region's nodes, or nil if there is no such Region.
func (c *Cluster) NodesOf(region string) []string {
	r, ok := c.Region(region)
	if !ok {
		return nil
	}
	return r.Names()
}

// Names returns the names of all Regions, in order.
func (c *Cluster) Names() []string {
	names := make([]string, len(c.Regions))
	for i, r := range c.Regions {
		names[i] = r.Name
	}
	return names
}

// RegionOf returns the Region part of a node name such as "us-east-1/2".
func RegionOf(node string) string {
	region, _, _ := strings.Cut(node, "/")
	return region
}

// Covers reports whether place, such as one end of a fault, is the node or its Region.
func Covers(place, node string) bool { return place == node || place == RegionOf(node) }

// KnownFormat returns an error if a newer release wrote the JSON file at path. Missing and
// malformed files are accepted, since no release can use them.
func KnownFormat(path string) error {
	var head struct {
		Format int `json:"format"`
	}
	b, err := readBounded(path, maxFile)
	if err != nil || json.Unmarshal(b, &head) != nil || head.Format <= Format {
		return nil
	}
	return format.Check(path, head.Format, Format)
}
