package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file chooses among the backups in a directory. No time or name shows which of two histories the operator wants:
// a drill, a copy and the empty cluster that replaced a lost one all write newer files than the original. So a choice
// needs either a single history, or the catalog of the cluster that is being recovered.

// Selection describes the backups that a restore or a recovery can use.
type Selection struct {
	Region string           // empty for all
	Accept func(Info) error // may be nil
	// Catalog is that of the cluster that is being recovered, if any. The newest backup that it lists wins.
	Catalog *Catalog
	Logf    Logf
}

// AmbiguousError means that a directory has backups of several histories, or may have.
type AmbiguousError struct {
	Place   string
	choices []alternative
	readErr error // why a file that may be of another history cannot be read
}

// alternative is one backup for each Region of a history.
type alternative struct {
	files []string
	about string
}

func (e *AmbiguousError) Error() string {
	return e.Explain(func(files []string) string { return strings.Join(files, " ") })
}

// Explain returns the error's text, given a function that returns the command for a choice of files.
func (e *AmbiguousError) Explain(command func(files []string) string) string {
	var text strings.Builder
	if e.readErr != nil {
		fmt.Fprintf(&text, "%s has a file that may be the better backup, but cannot be read (%v).", e.Place, e.readErr)
	} else {
		fmt.Fprintf(&text, "%s has backups of several clusters or histories, as after a restore, a recovery, a reset "+
			"or a copy.", e.Place)
	}
	text.WriteString(" Nothing was restored. Name the files that you want:")
	for _, c := range e.choices {
		fmt.Fprintf(&text, "\n  # %s\n  %s", c.about, command(c.files))
	}
	return text.String()
}

// Select returns the backups to restore from name, which is a file or a directory. From a directory it selects, for
// each Region, the backup that continues all the others, or fails with an [*AmbiguousError]. It skips with a warning
// the files that are damaged, have no key ring in r, or are not accepted.
//
// The second result maps each Region whose files were all skipped to the reason for its newest file.
func (r *Rings) Select(name string, s Selection) (chosen []Info, skipped map[string]error, err error) {
	entries, err := expand(r.ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if entries == nil { // name is a file
		info, err := Inspect(r.ctx, name)
		return []Info{info}, nil, err
	}
	if len(r.places) == 0 {
		return nil, nil, fmt.Errorf("the backups in %s need their key rings: %s", name, keyringAdvice)
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return b.time.Compare(a.time) }) // newest first

	search := &search{Selection: s, rings: r, skipped: map[string]error{}, warned: map[string]bool{}}
	if s.Catalog != nil {
		if err := search.run(s.Catalog.written(s.Region, entries)); err != nil {
			return nil, nil, err
		}
		if len(search.histories) > 0 {
			return []Info{search.histories[0].Info}, nil, nil
		}
	}
	if err := search.run(entries); err != nil {
		return nil, nil, err
	}
	for _, h := range search.histories {
		chosen = append(chosen, h.Info)
		delete(search.skipped, h.Region)
	}
	if len(chosen) == 0 && len(search.skipped) > 0 {
		region := slices.Sorted(maps.Keys(search.skipped))[0]
		return nil, nil, fmt.Errorf("%s has no usable backup of %s: %w", name, region, search.skipped[region])
	}
	if len(chosen) == 0 {
		return nil, nil, usagef("%s has no usable backup", name)
	}
	if sets := search.alternatives(); len(sets) > 1 || search.readErr != nil {
		return nil, nil, UsageError{search.ambiguity(name, sets)}
	}
	return chosen, search.skipped, nil
}

// history is a set of backups of one Region and writer, each of which is an earlier state of the head, Info.
type history struct {
	Info
	time   time.Time  // of the newest file
	writer Info       // any of the backups that records its origin, or else the first
	state  *inventory // of the head; nil until it is needed
}

// search sorts backups into histories.
type search struct {
	Selection
	rings     *Rings
	histories []*history // in the order of their first files
	skipped   map[string]error
	warned    map[string]bool // by reason
	readErr   error           // the first failure to read a file that follows a usable one of its Region
}

// run adds the files, which come newest first.
func (s *search) run(entries []entry) error {
	for _, e := range entries {
		if e.failed || !s.wants(e.region) {
			continue
		}
		err := s.add(e)
		if err == nil {
			continue
		}
		mayBeOfRegion := func(h *history) bool { return e.region == "" || e.region == h.Region }
		if !slices.ContainsFunc(s.histories, mayBeOfRegion) || s.rings.ctx.Err() != nil {
			return err
		}
		s.readErr = cmp.Or(s.readErr, err)
	}
	return nil
}

func (s *search) wants(region string) bool {
	return s.Region == "" || region == "" || region == s.Region
}

// add adds one file. It reads only the header of most. An error means that the file may be intact.
func (s *search) add(e entry) error {
	ctx := s.rings.ctx
	b, err := readHeader(ctx, e.path)
	if err != nil {
		return s.skipUnusable(e, err)
	}
	if !s.wants(b.Region) {
		return nil
	}
	e.region = b.Region
	for _, h := range s.histories {
		included, err := h.includes(ctx, b)
		if err != nil {
			return s.skipUnusable(e, err)
		}
		if included {
			h.noteWriter(b)
			return nil
		}
	}

	if b, err = Inspect(ctx, e.path); err != nil {
		return s.skipUnusable(e, err)
	}
	// A key ring that is locked or not accessible is no reason to prefer another backup.
	if err := s.rings.Find(b); err != nil && len(s.rings.unopenedFor(b)) == 0 {
		s.skip(e, err)
		return nil
	}
	if s.Accept != nil {
		if err := s.Accept(b); err != nil {
			s.skip(e, err)
			return nil
		}
	}

	for _, h := range s.histories { // a node that is behind may have supplied the newer file
		longer, err := extends(ctx, e.path, h.Info)
		if err != nil {
			return err
		}
		if longer && sameWriter(h.writer, b) {
			h.Info, h.state = b, nil
			h.noteWriter(b)
			return nil
		}
	}
	s.histories = append(s.histories, &history{Info: b, time: e.time, writer: b})
	return nil
}

// skipUnusable skips e if err is a fault of the file, and otherwise returns err.
func (s *search) skipUnusable(e entry, err error) error {
	if !unusable(err) {
		return err
	}
	s.skip(e, err)
	return nil
}

// skip warns once about each reason to skip a file.
func (s *search) skip(e entry, reason error) {
	if !s.warned[reason.Error()] {
		s.Logf("warning: skipping %s: %v", e.path, reason)
	}
	s.warned[reason.Error()] = true
	if e.region != "" && s.skipped[e.region] == nil {
		s.skipped[e.region] = reason
	}
}

// sameWriter reports whether two backups may come from one data directory.
func sameWriter(a, b Info) bool {
	return a.ClusterID == b.ClusterID && (!a.hasOrigin() || !b.hasOrigin() || a.origin.Writer == b.origin.Writer)
}

func (h *history) noteWriter(info Info) {
	if info.hasOrigin() {
		h.writer = info
	}
}

// includes reports whether the backup with that header is the head's state, or an earlier one, from the same writer.
func (h *history) includes(ctx context.Context, info Info) (included bool, err error) {
	if !mayShareLog(h.Info, info) || !sameWriter(h.writer, info) || info.Seq > h.Seq {
		return false, nil
	}
	if err := h.load(ctx); err != nil {
		return false, fmt.Errorf("read %s: %s", h.File, err.Error()) // not wrapped, or info would count as unusable
	}
	if info.Seq <= h.state.archived.Seq && info.firstAt == 0 { // the header does not tell
		if info, err = Inspect(ctx, info.File); err != nil {
			return false, err
		}
	}
	return h.state.hasLastRecordOf(info), nil
}

func (h *history) load(ctx context.Context) error {
	if h.state != nil {
		return nil
	}
	state, err := loadInventory(ctx, h.File)
	if err == nil {
		h.state = state
	}
	return err
}

// alternatives returns sets of histories, with at most one for each Region, such that every history is in a set.
// Each set has one writer. If that has several histories of a Region, the set takes the nearest in time.
func (s *search) alternatives() (sets [][]*history) {
	for _, h := range s.histories {
		if slices.ContainsFunc(sets, func(set []*history) bool { return slices.Contains(set, h) }) {
			continue
		}
		nearestFirst := slices.SortedStableFunc(slices.Values(s.histories), func(a, b *history) int {
			return cmp.Compare(a.time.Sub(h.time).Abs(), b.time.Sub(h.time).Abs())
		})
		set := []*history{h}
		for _, other := range nearestFirst {
			conflicts := func(in *history) bool {
				return in.Region == other.Region || !sameWriter(in.writer, other.writer)
			}
			if !slices.ContainsFunc(set, conflicts) {
				set = append(set, other)
			}
		}
		sets = append(sets, set)
	}
	return sets
}

// ambiguity describes each set of histories by what tells it from the others.
func (s *search) ambiguity(place string, sets [][]*history) *AmbiguousError {
	e := &AmbiguousError{Place: place, readErr: s.readErr}
	for _, set := range sets {
		var files, regions []string
		slices.SortFunc(set, func(a, b *history) int { return cmp.Compare(a.Region, b.Region) })
		for _, h := range set {
			files = append(files, h.File)
			regions = append(regions, h.describe(s.rings.ctx))
		}
		about := "cluster " + set[0].ClusterID
		if writer := set[0].writer.origin.Writer; writer != "" {
			about = "copy " + writer + " of " + about
		}
		e.choices = append(e.choices, alternative{files, about + ": " + strings.Join(regions, "; ")})
	}
	return e
}

func (h *history) describe(ctx context.Context) string {
	text := fmt.Sprintf("%s in life %d at log record %d", h.Region, max(h.Life, 1), h.Seq)
	if h.load(ctx) != nil {
		return text
	}
	keys := map[keyengine.Ref]bool{}
	for _, m := range h.state.materials {
		keys[m.key] = true
	}
	return fmt.Sprintf("%s, keys with material: %d", text, len(keys))
}

// written returns those of a directory's files that the data directory wrote or was restored from, in the catalog's
// order. The backups that the catalog has forgotten come last.
func (c Catalog) written(region string, newestFirst []entry) (own []entry) {
	f, _ := c.Read() // a damaged catalog is no evidence
	l, _ := readLedger(c.Dir, region)
	for _, b := range slices.Concat([]layout.Backup{f.Newest[region]}, f.Earlier[region]) {
		if i := slices.IndexFunc(newestFirst, func(e entry) bool { return sameFile(e.path, b.File) }); i >= 0 {
			own = append(own, newestFirst[i])
		}
	}
	entryOf := l.finder()
	for _, e := range newestFirst {
		if known := entryOf(e.path); (known.Scheduled || known.Manual) && !slices.Contains(own, e) {
			own = append(own, e)
		}
	}
	return own
}
