package datadir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// contents describes what Meridian writes into one kind of directory. Everything else in it is the user's. The names of
// earlier releases stay, because their data directories still open.
type contents struct {
	whole  *regexp.Regexp // files, and directories that are Meridian's with everything in them
	shared []subdirectory
}

// A subdirectory is one of Meridian's that may hold files of the user's too.
type subdirectory struct {
	name     *regexp.Regexp
	contents *contents
}

const (
	anyRegion   = `[a-z]+(-[a-z]+)+-\d+`
	asideSuffix = `(\.(lost|removed)-\d{8}T[\d.]+Z)?` // see AsidePath
)

// names matches each of the expressions, and also the temporary file of an interrupted [layout.WriteText] of that name.
func names(expressions ...string) *regexp.Regexp {
	return regexp.MustCompile(fmt.Sprintf(`^(%s|\.(%[1]s)-\d+)$`, strings.Join(expressions, "|")))
}

// clusterContents describes a data directory.
func clusterContents() *contents {
	node := contents{whole: names(
		`(admin|exit|node|sealed|unreported-usage)\.json`, `(keystore|root\.key)(\.tmp-\d+)?`, `checkpoint-[0-9a-z]+`,
		`audit`, `faults\.mark`, `heads\.jsonl`, `log(\.old)?`, `pid`, `raft`, `state`, `unseal`, `\.modes-\d+`,
		`cluster\.json`, `materials\.[0-9a-f]+(\.imports)?`, // beside the key ring that a recovery has set aside
	)}
	region := contents{
		whole:  names(`\.new-node`, `\.state-\d+`, `audit`),
		shared: []subdirectory{{names(`\d+` + asideSuffix), &node}},
	}
	archive := contents{
		shared: []subdirectory{{names(anyRegion), &contents{whole: names(`\d{20}-\d{20}-.*\.gz`, `\.part-\d+`)}}},
	}
	return &contents{
		whole: names(
			`\.new-regions`, `\.lost-\d.*`, `\.meridian-new-\d+`, `\.trial-\d+`,
			`(backups|cluster|dials|failed-nodes|failed-start|faults|owner|record)\.json`,
			`(seeded|seeding-scope|supervisor)\.json`,
			`(backups|keyrings)\.`+anyRegion+`\.json`, `(fault-history|processes)\.jsonl`,
			`(attestation-roots|authority|joined)\.pem`, `(authority|session)\.key`, `console\.code`,
			`identity\.yaml(\.last)?`, `(source-shares|start-rules|throttle)\.yaml`,
			`(front|supervisor)\.log(\.old)?`, `front\.pid`, `nodes\.sock`, `seeding(-scope)?\.lock`,
			`hsm`, `owner\.mark`, `removed-nodes`, `rules\.json(\.new)?`, `terraform\.lock`, `tool-keys`,
			`unfinished\.mark`, `watermarks`, `xks-proxy`, `xks-routes`,
		),
		shared: []subdirectory{{names(`archive`), &archive}, {names(anyRegion + asideSuffix), &region}},
	}
}

// owns reports whether an entry is Meridian's as a whole.
func (c *contents) owns(name string) bool { return c.whole != nil && c.whole.MatchString(name) }

// below returns the contents of a shared subdirectory, or nil if name is not one.
func (c *contents) below(name string) *contents {
	for _, s := range c.shared {
		if s.name.MatchString(name) {
			return s.contents
		}
	}
	return nil
}

// split divides the entries below dir into Meridian's, which can be deleted with all that is in them, and the user's.
func (c *contents) split(dir string) (own, users []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		sub := c.below(e.Name())
		movedToOtherDisk := sub != nil && e.Type() == fs.ModeSymlink
		switch {
		case c.owns(e.Name()), e.Name() == finderFile, isOwnIgnoreFile(path), movedToOtherDisk:
			own = append(own, path)
		case sub != nil && e.IsDir():
			ownBelow, usersBelow, err := sub.split(path)
			if err != nil {
				return nil, nil, err
			}
			if len(usersBelow) == 0 {
				ownBelow = []string{path}
			}
			own = append(own, ownBelow...)
			users = append(users, usersBelow...)
		default:
			users = append(users, path)
		}
	}
	return own, users, nil
}

// IsClusterData reports whether the file at an absolute path is one of Meridian's in a cluster's data directory.
func IsClusterData(path string) bool {
	for dir := filepath.Dir(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := layout.ReadCluster(layout.Dir(dir)); err != nil {
			continue
		}
		c := clusterContents()
		for name := range strings.SplitSeq(strings.TrimPrefix(path, dir+"/"), "/") {
			if c.owns(name) {
				return true
			}
			if c = c.below(name); c == nil {
				break
			}
		}
	}
	return false
}
