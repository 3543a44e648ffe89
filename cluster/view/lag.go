package view

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Lags is how far Regions are behind each other, as `lag` shows it.
type Lags []relay.Lag

// Text is what `lag` prints.
func (l Lags) Text() string {
	if len(l) == 0 {
		return ""
	}
	return Table(func(row func(string, ...any)) {
		row("FROM\tTO\tLINK\tKEYS WAITING\tHELD BACK\tOLDEST")
		for _, l := range l {
			link, oldest := "down", "-"
			switch {
			case l.Paused:
				link = "paused"
			case l.Cut:
				link = "cut"
			case l.LinkUp:
				link = "up"
			}
			if l.PendingKeys > 0 {
				oldest = (time.Duration(l.OldestMillis) * time.Millisecond).String()
			}
			row("%s\t%s\t%s\t%d\t%d\t%s", l.From, l.To, link, l.PendingKeys, l.DelayedKeys, oldest)
		}
	})
}

// MarkCuts marks the links between Regions that are cut apart. A leader takes five seconds to notice that.
func (l Lags) MarkCuts(faults []fault.Rule) {
	for i := range l {
		from, to := l[i].From, l[i].To
		if slices.ContainsFunc(faults, func(f fault.Rule) bool {
			return f.Kind == fault.Partition && (f.A == from && f.B == to || f.A == to && f.B == from) // a request needs its answer
		}) {
			l[i].Cut, l[i].LinkUp = true, false
		}
	}
}

// waits says of how many keys one Region has news for another, for how long, and what stands between them.
func waits(l *relay.Lag) string {
	text := fmt.Sprintf("%s for %v", Count(l.PendingKeys, "key"), (time.Duration(l.OldestMillis) * time.Millisecond).Round(time.Second))
	switch {
	case l.Paused:
		text += " (synchronisation is paused)"
	case !l.LinkUp:
		text += " (link down)"
	case l.DelayedKeys > 0:
		text += " (held back by the lag profile)"
	}
	return text
}

// Missing says why the Regions have not converged; empty: they have. Silent are the Regions that did not answer.
func (l Lags) Missing(silent []string) string {
	var parts []string
	for _, l := range l {
		if l.PendingKeys == 0 && l.LinkUp {
			continue
		}
		link := "link down"
		if l.Paused {
			link = "synchronisation is paused"
		}
		switch {
		case l.LinkUp:
			parts = append(parts, Untold(l.From, l.To, l.PendingKeys))
		case l.PendingKeys == 0:
			parts = append(parts, fmt.Sprintf("%s cannot reach %s (%s)", l.From, l.To, link))
		default:
			parts = append(parts, fmt.Sprintf("%s (%s)", Untold(l.From, l.To, l.PendingKeys), link))
		}
	}
	for _, r := range silent {
		parts = append(parts, r+" has no leader that answers")
	}
	return strings.Join(parts, "; ")
}

// Untold says of how many keys a Region has news that another has not heard.
func Untold(from, to string, keys int) string {
	return fmt.Sprintf("%s has news of %s for %s", from, Count(keys, "key"), to)
}

// KeyLags is how far Regions are behind each other with keys, as `lag --key` and `lag --keys` show it.
type KeyLags []*KeyLag

// Behind leaves out the lags in which nothing is behind.
func (l KeyLags) Behind() KeyLags {
	return append(KeyLags{}, slices.DeleteFunc(slices.Clone(l), func(l *KeyLag) bool { return !l.Behind() })...)
}

// Summary is what `lag --keys` prints; limit bounds the lines unless it is 0.
func (l KeyLags) Summary(limit int) string {
	if behind := l.Behind(); len(behind) > 0 {
		return behind.Text(limit)
	}
	return "no Region is behind with a key\n"
}

// Text is what `lag --key` prints; limit bounds the lines unless it is 0.
func (l KeyLags) Text(limit int) string {
	list, more := first(l, limit)
	return Table(func(row func(string, ...any)) {
		row("KEY\tFROM\tTO\tHAS\tOF\tRECORDS\tSTATUSES\tMATERIALS\tBEHIND FOR")
		for _, l := range list {
			behind := "-"
			switch {
			case l.BehindMillis > 0:
				behind = (time.Duration(l.BehindMillis) * time.Millisecond).Round(time.Millisecond).String()
			case l.Behind():
				behind = "now"
			}
			if l.Behind() && l.Paused {
				behind += " (paused)"
			}
			row("%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s", l.Key, l.From, l.To, orDash(l.Has), orDash(l.Newest), l.Records, l.Statuses, l.Materials, behind)
		}
	}) + more
}

// Missing says why a key has not converged in all Regions; empty: it has. Silent are the Regions that did not answer.
func (l KeyLags) Missing(silent []string) string {
	var parts []string
	for _, l := range l.Behind() {
		part := fmt.Sprintf("%s is behind %s", l.To, l.From)
		if l.Paused {
			part += " (synchronisation is paused)"
		}
		parts = append(parts, part)
	}
	for _, r := range silent {
		parts = append(parts, "no node of "+r+" answers")
	}
	return strings.Join(parts, "; ")
}

// KeyLag is how far one Region is behind another with one key.
type KeyLag struct {
	Key       string `json:"key"` // id
	From      string `json:"from"`
	To        string `json:"to"`
	Has       string `json:"has"`       // version of the record at To; empty: it knows no such key
	Newest    string `json:"newest"`    // at From
	Records   int    `json:"records"`   // that From has and To lacks
	Statuses  int    `json:"statuses"`  // that the member at From has written about itself, and the primary at To lacks
	Materials int    `json:"materials"` // that From holds and To lacks
	Owed      bool   `json:"owed"`      // From sends something, again and again, until To answers
	// BehindMillis is for how long: since the first of these records and statuses was written, in From's time.
	BehindMillis int64 `json:"behindMillis"`
	// Paused says that the synchronisation between the two stands still.
	Paused bool `json:"-"`

	knownSV uint64
	since   int64
}

// Behind reports whether To lacks anything that From has.
func (l *KeyLag) Behind() bool { return l.Records+l.Statuses+l.Materials > 0 || l.Owed }

// KeyLagsOf says for each key how far Regions are behind each other: the members behind the Region with the newest record, and
// the primary behind the members that report to it. Only the log of the Region that has the missing records tells how many there are,
// and since when: see Count.
func KeyLagsOf(states []control.KeyState) KeyLags {
	lags := KeyLags{}
	for _, f := range families(states) {
		newest := f.newest(anyRegion)
		if w := f.at(newest.Shared.Writer); w != nil && w.Shared.Version == newest.Shared.Version {
			newest = w
		}
		lags = append(lags, f.behind(newest)...)
		if p := f.at(newest.Shared.Primary); live(p) {
			lags = append(lags, f.reports(p)...)
		}
	}
	return lags
}

// behind is how far Regions are behind the one with the newest record.
func (f *relatives) behind(from *control.KeyState) (lags []*KeyLag) {
	var to []string
	for _, m := range from.Shared.Members {
		if m.Region != from.Region && (!m.Gone || owes(from, m.Region)) {
			to = append(to, m.Region)
		}
	}
	for _, region := range to {
		l := &KeyLag{Key: f.key, From: from.Region, To: region, Newest: from.Shared.Version, Owed: owes(from, region)}
		other := f.at(region)
		if other != nil {
			l.Has = other.Shared.Version
		}
		if timeline.Older(l.Has, l.Newest) {
			l.Records = 1 // at least; Count knows
		}
		for _, m := range from.Shared.Materials {
			if from.Shared.Origin != external && slices.Contains(from.Own.Held, m.ID) && (other == nil || !slices.Contains(other.Own.Held, m.ID)) && listed(from.Shared, region) {
				l.Materials++
			}
		}
		lags = append(lags, l)
	}
	return lags
}

// reports is how far the primary is behind the statuses of the members.
func (f *relatives) reports(primary *control.KeyState) (lags []*KeyLag) {
	for _, s := range f.states {
		if s == primary || !live(s) || s.Shared.Primary != primary.Region || !listed(primary.Shared, s.Region) || s.Own.Halted != "" || len(s.Own.Awaits) > 0 {
			continue
		}
		l := &KeyLag{Key: f.key, From: s.Region, To: primary.Region, Has: primary.Shared.Version, Newest: s.Shared.Version, Owed: owes(s, primary.Region)}
		for _, k := range primary.Own.Knows {
			if k.From == s.Region && k.Inc == s.Own.Inc {
				l.knownSV = k.SV
			}
		}
		if s.Own.SV > l.knownSV {
			l.Statuses = int(s.Own.SV - l.knownSV)
		}
		lags = append(lags, l)
	}
	return lags
}

func owes(s *control.KeyState, to string) bool {
	return slices.ContainsFunc(s.Own.Owes, func(o control.OwedMessage) bool { return o.To == to })
}

// Count takes From's events about the key, counts the records that To lacks, and finds since when there are any. Now is From's
// time, ms since 1970 UTC.
func (l *KeyLag) Count(events []control.Event, now int64) {
	records := 0
	for i := range events {
		e := &events[i]
		if e.Region != l.From || e.Key != l.Key || !l.unheard(e, &records) {
			continue
		}
		if at, err := time.Parse(time.RFC3339, e.Time); err == nil && (l.since == 0 || at.UnixMilli() < l.since) {
			l.since = at.UnixMilli()
		}
	}
	if l.Records > 0 {
		l.Records = max(l.Records, records)
	}
	if l.since > 0 {
		l.BehindMillis = max(now-l.since, 0)
	}
}

// unheard says whether an event wrote a record or a status that To lacks.
func (l *KeyLag) unheard(e *control.Event, records *int) bool {
	var says struct {
		Record *struct {
			Version string `json:"version"`
		} `json:"record"`
		SV uint64 `json:"sv"`
	}
	if json.Unmarshal(e.Data, &says) != nil {
		return false
	}
	if l.Records > 0 && says.Record != nil && timeline.Older(l.Has, says.Record.Version) {
		*records++
		return true
	}
	return l.Statuses > 0 && e.Type == "StatusAdvanced" && says.SV > l.knownSV
}
