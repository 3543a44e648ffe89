package hsm

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
)

// Cluster is the stored state of a simulated CloudHSM cluster.
type Cluster struct {
	Format int    `json:"format"` // layout.Format
	ID     string `json:"id"`
	Region string `json:"region"`
	// Lineage is shared by clusters created from each other's backups. Such clusters share all
	// keys.
	Lineage     string `json:"lineage"`
	Token       string `json:"token"`       // key storage backend: "files" or "softhsm"
	TrustAnchor string `json:"trustAnchor"` // customerCA.crt, in PEM
	HSMs        []HSM  `json:"hsms"`
	KMSUser     *User  `json:"kmsuser,omitempty"` // nil if the cluster has no kmsuser account
}

// HSM is one hardware security module in a cluster.
type HSM struct {
	ID   string `json:"id"`
	Zone string `json:"zone"` // Availability Zone
	Down bool   `json:"down,omitempty"`
}

// Active returns the number of active HSMs and of the Availability Zones that they span.
func (c *Cluster) Active() (hsms, zones int) {
	seen := map[string]bool{}
	for _, h := range c.HSMs {
		if !h.Down {
			hsms++
			seen[h.Zone] = true
		}
	}
	return hsms, len(seen)
}

var clusterID = regexp.MustCompile(`\Acluster-[2-7a-zA-Z]{11,16}\z`)

func clusterFile(dir, id string) string { return filepath.Join(dir, id+".json") }

// read loads a cluster. If it does not exist, the error has kind keymanager.ClusterNotFound.
func read(dir, id string) (*Cluster, error) {
	if !clusterID.MatchString(id) {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound, "%.100q is not a valid CloudHSM cluster ID", id)
	}
	c := new(Cluster)
	err := layout.ReadFile(clusterFile(dir, id), c)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound, "CloudHSM cluster %s not found", id)
	}
	return c, err
}

// List returns all clusters in dir, sorted by Region.
func List(dir string) ([]*Cluster, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := []*Cluster{}
	for _, e := range entries {
		id, ok := strings.CutSuffix(e.Name(), ".json")
		if !ok || !clusterID.MatchString(id) {
			continue
		}
		c, err := read(dir, id)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	slices.SortStableFunc(all, func(a, b *Cluster) int { return strings.Compare(a.Region, b.Region) })
	return all, nil
}

// Create stores a new simulated CloudHSM cluster in dir. It has the given number of HSMs, one per
// Availability Zone, and a kmsuser account with the given password. If backupOf names another cluster, the
// new one shares its trust anchor and keys.
func Create(dir, region, backupOf, password string, hsms int) (*Cluster, error) {
	c := &Cluster{
		Format:  layout.Format,
		ID:      "cluster-" + shortID(),
		Region:  region,
		Lineage: shortID(),    // identifies its set of keys
		Token:   defaultToken, // the backend that stores them
	}
	if hsms < 1 || hsms > 6 {
		return nil, fmt.Errorf("a cluster has 1 to 6 HSMs, not %d", hsms)
	}

	if backupOf == "" {
		authority, err := xks.NewAuthority("Customer CA of "+c.ID, time.Now())
		if err != nil {
			return nil, err
		}
		c.TrustAnchor = string(authority.PEM())
	} else {
		from, err := read(dir, backupOf)
		if err != nil {
			return nil, err
		}
		c.Lineage = from.Lineage
		c.Token = from.Token
		c.TrustAnchor = from.TrustAnchor
	}

	for i := range hsms {
		zone := region + string(rune('a'+i)) // us-east-1a, us-east-1b, ...
		c.HSMs = append(c.HSMs, HSM{ID: "hsm-" + shortID(), Zone: zone})
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	unlock, err := layout.Dir(dir).Lock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := c.SetPassword(dir, password); err != nil { // creates kmsuser
		return nil, err
	}
	return c, layout.WriteFile(clusterFile(dir, c.ID), c, 0o600)
}

// Change updates a cluster under a file lock. Once it returns, all processes see the new state.
func Change(dir, id string, change func(*Cluster) error) error {
	unlock, err := layout.Dir(dir).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	c, err := read(dir, id)
	if err != nil {
		return err
	}
	before, err := json.Marshal(c)
	if err != nil {
		return err
	}
	changeErr := change(c)
	if after, err := json.Marshal(c); err != nil || slices.Equal(before, after) {
		return errors.Join(changeErr, err)
	}
	err = layout.WriteFile(clusterFile(dir, id), c, 0o600) // save even if change failed, to count failed logins
	return errors.Join(changeErr, err)
}

// shortID returns 11 random characters from the alphabet of CloudHSM IDs.
func shortID() string { return strings.ToLower(rand.Text())[:11] }
