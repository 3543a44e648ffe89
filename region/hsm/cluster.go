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

	"github.com/meridian-kms/meridian/region/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/xks"
)

// Cluster is a CloudHSM cluster as its operators see it.
type Cluster struct {
	Format int    `json:"format"` // layout.Format
	ID     string `json:"id"`
	Region string `json:"region"`
	// Lineage is the same in clusters that were made from each other's backups. Here they have the same keys.
	Lineage     string `json:"lineage"`
	Token       string `json:"token"`       // the kind of token that has the keys
	TrustAnchor string `json:"trustAnchor"` // customerCA.crt, in PEM
	HSMs        []HSM  `json:"hsms"`
	KMSUser     *User  `json:"kmsuser,omitempty"` // nil: the cluster has no such user
}

// HSM is one of a cluster's.
type HSM struct {
	ID   string `json:"id"`
	Zone string `json:"zone"` // Availability Zone
	Down bool   `json:"down,omitempty"`
}

// Active returns how many HSMs work, and in how many zones.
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

func clusterFile(folder, id string) string { return filepath.Join(folder, id+".json") }

// Read reads a cluster. Without it the error is a keymanager.ClusterNotFound.
func Read(folder, id string) (*Cluster, error) {
	if !clusterID.MatchString(id) {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound, "%.100q is not the id of a cluster", id)
	}
	c := new(Cluster)
	err := layout.ReadFile(clusterFile(folder, id), c)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound, "there is no %s", id)
	}
	return c, err
}

// List reads all clusters, ordered by Region.
func List(folder string) ([]*Cluster, error) {
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	all := []*Cluster{}
	for _, e := range entries {
		id, ok := strings.CutSuffix(e.Name(), ".json")
		if !ok || !clusterID.MatchString(id) {
			continue
		}
		c, err := Read(folder, id)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	slices.SortStableFunc(all, func(a, b *Cluster) int { return strings.Compare(a.Region, b.Region) })
	return all, nil
}

// Create makes a cluster in a Region, with so many HSMs, each in a zone of its own, and the user kmsuser. If backupOf names another
// cluster, the new one has its trust anchor and its keys.
func Create(folder, region, backupOf, password string, hsms int) (*Cluster, error) {
	c := &Cluster{Format: layout.Format, ID: "cluster-" + shortID(), Region: region, Lineage: shortID(), Token: tokenKind}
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
		from, err := Read(folder, backupOf)
		if err != nil {
			return nil, err
		}
		c.Lineage, c.Token, c.TrustAnchor = from.Lineage, from.Token, from.TrustAnchor
	}
	for i := range hsms {
		c.HSMs = append(c.HSMs, HSM{ID: "hsm-" + shortID(), Zone: region + string(rune('a'+i))})
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	unlock, err := layout.Dir(folder).Lock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := c.SetPassword(folder, password); err != nil {
		return nil, err
	}
	return c, layout.WriteFile(clusterFile(folder, c.ID), c, 0o600)
}

// Change changes a cluster. When it returns, every process uses the new state.
func Change(folder, id string, change func(*Cluster) error) error {
	unlock, err := layout.Dir(folder).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	c, err := Read(folder, id)
	if err != nil {
		return err
	}
	before, err := json.Marshal(c)
	if err != nil {
		return err
	}
	said := change(c)
	if after, err := json.Marshal(c); err != nil || slices.Equal(before, after) {
		return errors.Join(said, err)
	}
	err = layout.WriteFile(clusterFile(folder, id), c, 0o600) // also if change modified c and then failed
	return errors.Join(said, err)
}

// shortID is 11 letters and digits of those that ids of AWS CloudHSM have.
func shortID() string { return strings.ToLower(rand.Text())[:11] }
