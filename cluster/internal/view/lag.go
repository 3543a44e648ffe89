package view

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication/relay"
)

// Lags is the result of `meridian lag`: the replication backlog for each ordered pair of Regions.
type Lags []relay.Lag

// Text renders the output of `meridian lag`.
func (l Lags) Text() string {
	if len(l) == 0 {
		return ""
	}
	return Table(func(row func(string, ...any)) {
		row("FROM\tTO\tLINK\tKEYS WAITING\tDELAYED\tOLDEST")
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

// MarkPartitions marks the links that an injected partition has cut. Without it, such a link would appear
// up for the five seconds that a leader needs to detect the failure.
func (l Lags) MarkPartitions(faults []fault.Rule) {
	for i := range l {
		from, to := l[i].From, l[i].To
		// A one-way partition counts too, because it blocks either requests or responses.
		blocks := func(r fault.Rule) bool {
			forward := r.A == from && r.B == to
			backward := r.A == to && r.B == from
			return r.Kind == fault.Partition && (forward || backward)
		}
		if slices.ContainsFunc(faults, blocks) {
			l[i].Cut, l[i].LinkUp = true, false
		}
	}
}

// backlogText describes a link's replication backlog: the number of keys, its age and any known
// cause.
func backlogText(l *relay.Lag) string {
	age := time.Duration(l.OldestMillis) * time.Millisecond
	text := fmt.Sprintf("%s for %v", Count(l.PendingKeys, "key"), age.Round(time.Second))
	switch {
	case l.Paused:
		text += " (replication is paused)"
	case !l.LinkUp:
		text += " (link down)"
	case l.DelayedKeys > 0:
		text += " (delayed by the lag profile)"
	}
	return text
}

// WhyUnconverged explains why the Regions have not converged, or returns "" if they have. The silent
// argument lists the Regions that did not respond.
func (l Lags) WhyUnconverged(silent []string) string {
	var parts []string
	for _, l := range l {
		if l.PendingKeys == 0 && l.LinkUp {
			continue
		}
		link := "link down"
		if l.Paused {
			link = "replication is paused"
		}
		switch {
		case l.LinkUp:
			parts = append(parts, PendingText(l.From, l.To, l.PendingKeys))
		case l.PendingKeys == 0:
			parts = append(parts, fmt.Sprintf("%s cannot reach %s (%s)", l.From, l.To, link))
		default:
			parts = append(parts, fmt.Sprintf("%s (%s)", PendingText(l.From, l.To, l.PendingKeys), link))
		}
	}
	for _, r := range silent {
		parts = append(parts, r+" has no reachable leader")
	}
	return strings.Join(parts, "; ")
}

// PendingText describes the number of keys that one Region has yet to replicate to another.
func PendingText(from, to string, keys int) string {
	return fmt.Sprintf("%s has %s waiting to replicate to %s", from, Count(keys, "key"), to)
}

// KeyLags is the result of `meridian lag --key` and `meridian lag --keys`: replication lag per key
// and pair of Regions.
type KeyLags []*KeyLag

// Behind returns the entries that have pending replication.
func (l KeyLags) Behind() KeyLags {
	return append(KeyLags{}, slices.DeleteFunc(slices.Clone(l), func(l *KeyLag) bool { return !l.Behind() })...)
}

// Summary renders the output of `meridian lag --keys`. A positive limit caps the number of rows.
func (l KeyLags) Summary(limit int) string {
	if behind := l.Behind(); len(behind) > 0 {
		return behind.Text(limit)
	}
	return "no key has pending replication\n"
}

// Text renders the output of `meridian lag --key`. A positive limit caps the number of rows.
func (l KeyLags) Text(limit int) string {
	list, more := limitRows(l, limit)
	return Table(func(row func(string, ...any)) {
		row("KEY\tFROM\tTO\tHAS\tNEWEST\tRECORDS\tSTATUSES\tMATERIALS\tBEHIND FOR")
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
			row("%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s",
				l.Key, l.From, l.To, orDash(l.Received), orDash(l.Newest), l.Records, l.Statuses, l.Materials, behind)
		}
	}) + more
}

// WhyUnconverged explains why a key has not converged, or returns "" if it has. The silent argument lists
// the Regions that did not respond.
func (l KeyLags) WhyUnconverged(silent []string) string {
	var parts []string
	for _, l := range l.Behind() {
		part := fmt.Sprintf("%s is behind %s", l.To, l.From)
		if l.Paused {
			part += " (replication is paused)"
		}
		parts = append(parts, part)
	}
	for _, r := range silent {
		parts = append(parts, "no node of "+r+" is responding")
	}
	return strings.Join(parts, "; ")
}

// KeyLag is the replication lag of one key from Region From to Region To.
type KeyLag struct {
	Key       string `json:"key"` // key ID
	From      string `json:"from"`
	To        string `json:"to"`
	Received  string `json:"has"`       // key record version at To; empty if To does not have the key
	Newest    string `json:"newest"`    // key record version at From
	Records   int    `json:"records"`   // number of key record versions that To has not received
	Statuses  int    `json:"statuses"`  // number of From's status reports that the primary at To has not received
	Materials int    `json:"materials"` // number of key materials that To has not received
	Pending   bool   `json:"owed"`      // From has an update that it resends until To acknowledges it
	// BehindMillis is the age of the oldest update that To has not received, by From's clock.
	BehindMillis int64 `json:"behindMillis"`
	// Paused means that replication between the two Regions is paused.
	Paused bool `json:"-"`

	knownSV uint64
	since   int64
}

// Behind reports whether Region To has yet to receive any update to the key from Region From.
func (l *KeyLag) Behind() bool { return l.Records+l.Statuses+l.Materials > 0 || l.Pending }

// KeyLagsOf computes each key's lag in both directions: replicated key records from the most
// up-to-date Region to the others, and status reports from the replicas to the primary. Exact
// record counts and ages need the sender's event log; see [KeyLag.Count].
func KeyLagsOf(states []adminapi.KeyState) KeyLags {
	lags := KeyLags{}
	for _, f := range families(states) {
		lags = append(lags, f.lags()...)
	}
	return lags
}

func (f *keyFamily) lags() KeyLags {
	newest := f.newest(anyRegion)
	if w := f.at(newest.Shared.Writer); w != nil && w.Shared.Version == newest.Shared.Version {
		newest = w
	}
	lags := f.recordLags(newest)
	if p := f.at(newest.Shared.Primary); live(p) {
		lags = append(lags, f.statusLags(p)...)
	}
	return lags
}

// missingRecord returns the lag of a Region that has yet to receive a key record, or nil. A deleted replica's record
// stays old, but nothing is pending for it.
func (l KeyLags) missingRecord(region string) *KeyLag {
	if i := slices.IndexFunc(l, func(l *KeyLag) bool { return l.To == region && l.Records > 0 }); i >= 0 {
		return l[i]
	}
	return nil
}

// recordLags returns how far each other Region of a multi-Region key lags behind the Region of newest,
// which has the latest key record (the key's replicated, versioned state). It counts missing record
// versions and key materials.
func (f *keyFamily) recordLags(newest *adminapi.KeyState) (lags []*KeyLag) {
	for _, member := range newest.Shared.Members {
		to := member.Region
		pending := hasPendingUpdate(newest, to)
		// A removed replica counts only while an update for it is still unacknowledged.
		if to == newest.Region || (member.Gone && !pending) {
			continue
		}
		l := &KeyLag{Key: f.key, From: newest.Region, To: to, Newest: newest.Shared.Version, Pending: pending}
		receiver := f.at(to) // nil if that Region does not have the key
		if receiver != nil {
			l.Received = receiver.Shared.Version
		}
		if timeline.Older(l.Received, l.Newest) {
			l.Records = 1 // a lower bound, which KeyLag.Count refines from the event log
		}
		// Imported material is never replicated, and a removed replica gets no material.
		sendsMaterial := newest.Shared.Origin != external && listed(newest.Shared, to)
		for _, material := range newest.Shared.Materials {
			senderHas := slices.Contains(newest.Own.Held, material.ID)
			receiverHas := receiver != nil && slices.Contains(receiver.Own.Held, material.ID)
			if sendsMaterial && senderHas && !receiverHas {
				l.Materials++
			}
		}
		lags = append(lags, l)
	}
	return lags
}

// statusLags returns, for each replica, how many of its status reports the primary has not received. A
// replica numbers the reports of its own state with a status version (SV), so the lag is its SV minus
// the last one that the primary knows.
func (f *keyFamily) statusLags(primary *adminapi.KeyState) (lags []*KeyLag) {
	for _, replica := range f.states {
		if replica == primary || !live(replica) {
			continue
		}
		// Count only a replica that reports to this primary: each must know the other, and the replica
		// must not be halted by an invariant violation or waiting for peers after losing part of its log.
		isMember := replica.Shared.Primary == primary.Region && listed(primary.Shared, replica.Region)
		suspended := replica.Own.Halted != "" || len(replica.Own.AwaitedRegions) > 0
		if !isMember || suspended {
			continue
		}
		l := &KeyLag{
			Key:      f.key,
			From:     replica.Region,
			To:       primary.Region,
			Received: primary.Shared.Version,
			Newest:   replica.Shared.Version,
			Pending:  hasPendingUpdate(replica, primary.Region),
		}
		for _, report := range primary.Own.ReplicaStatuses { // the latest report that it has from each replica
			// The incarnation (Inc) tells this replica from a deleted one in the same Region.
			if report.From == replica.Region && report.Incarnation == replica.Own.Incarnation {
				l.knownSV = report.StatusVersion
			}
		}
		if replica.Own.StatusVersion > l.knownSV {
			l.Statuses = int(replica.Own.StatusVersion - l.knownSV)
		}
		lags = append(lags, l)
	}
	return lags
}

func hasPendingUpdate(s *adminapi.KeyState, to string) bool {
	return slices.ContainsFunc(s.Own.Obligations, func(m adminapi.PendingMessage) bool { return m.To == to })
}

// Count sets Records and BehindMillis from the sending Region's events for the key. The now
// argument is that Region's time in Unix milliseconds.
func (l *KeyLag) Count(events []adminapi.Event, now int64) {
	records := 0
	for i := range events {
		e := &events[i]
		if e.Region != l.From || e.Key != l.Key || !l.unreplicated(e, &records) {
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

// unreplicated reports whether e wrote a key record or replica status report that Region To has not
// received. For a key record, it also increments *records.
func (l *KeyLag) unreplicated(e *adminapi.Event, records *int) bool {
	payload := logevent.Decode(e)
	if l.Records > 0 && payload.Record != nil && timeline.Older(l.Received, payload.Record.Version) {
		*records++
		return true
	}
	return l.Statuses > 0 && payload.Type == logevent.StatusAdvanced && payload.SV > l.knownSV
}
