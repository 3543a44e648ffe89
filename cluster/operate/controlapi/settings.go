package controlapi

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/region/api/stale"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

func getLag(r request, _ none) (Lag, error) {
	settings, err := r.cluster.Client().ReplicationSettings()
	return Lag{Definition: &settings.Lag}, err
}

func (s *Server) setLag(r request, l Lag) (Lag, error) {
	change, err := l.change()
	if err != nil {
		return Lag{}, err
	}
	var named []string
	for _, link := range change(lagprofile.Profile{}).Links {
		named = append(named, link.From, link.To)
	}
	r, err = s.withRegions(r, named...)
	if err != nil {
		return Lag{}, err
	}
	update := func(settings *replication.Settings) { settings.Lag = change(settings.Lag) }
	if err := r.cluster.UpdateReplicationSettings(r.Context(), update); err != nil {
		return Lag{}, err
	}
	return getLag(r, none{})
}

func (s *Server) restoreLag(r request, _ none) (Lag, error) {
	return s.setLag(r, Lag{Definition: &s.startLag})
}

// change validates l and returns the function that applies it to the active lag profile (the configured
// replication delays). A Definition or the name of a preset Profile replaces the whole profile, and
// allows no other field. A Latency sets one fixed delay in it, optionally for only one link or class of
// update.
func (l Lag) change() (func(lagprofile.Profile) lagprofile.Profile, error) {
	onlyDefinition := l.Definition != nil && l == Lag{Definition: l.Definition}
	onlyProfile := l.Profile != "" && l == Lag{Profile: l.Profile}
	switch {
	case onlyDefinition:
		return func(lagprofile.Profile) lagprofile.Profile { return *l.Definition }, nil
	case onlyProfile:
		p, err := lagprofile.Preset(l.Profile)
		if err != nil {
			return nil, invalid("%v", err)
		}
		return func(lagprofile.Profile) lagprofile.Profile { return p }, nil
	case l.Latency == "" || l.Profile != "" || l.Definition != nil:
		return nil, invalid("specify exactly one of profile, latency and definition; " +
			"class, from, to and both require latency")
	}
	latency, err := parseDuration("latency", l.Latency, lagprofile.MaxDelay)
	if err != nil {
		return nil, err
	}
	link, class := lagprofile.Link{From: l.From, To: l.To}, lagprofile.Class(l.Class)
	if link != (lagprofile.Link{}) && slices.Contains(lagprofile.LocalClasses(), class) {
		return nil, invalid("class %s applies within a Region and cannot be used with from or to", class)
	}
	bothDirections := l.Both || link == lagprofile.Link{}
	return func(p lagprofile.Profile) lagprofile.Profile {
		return p.With(link, bothDirections, class, lagprofile.Fixed(latency))
	}, nil
}

// parseDuration parses a duration from 0 to limit, which may include days.
func parseDuration(field, text string, limit time.Duration) (time.Duration, error) {
	d, err := duration.Parse(text)
	if err != nil || d < 0 || d > limit {
		return 0, invalid("%s %.40q must be a duration from 0s to %v, such as 250ms or 5s", field, text, limit)
	}
	return d, nil
}

// ParseThrottle converts request quotas from the YAML format of package throttle.
func ParseThrottle(text []byte) (Throttle, error) {
	quotas, err := faultlog.ParseQuotas(text)
	return Throttle(quotas), err
}

// String describes the quotas in one line.
func (t Throttle) String() string { return faultlog.Quotas(t).String() }

func getThrottle(r request, _ none) (Throttle, error) {
	text, err := faultlog.ReadQuotas(r.cluster.Dir)
	if err != nil {
		return Throttle{}, err
	}
	return ParseThrottle(text)
}

const maxRates = 1000

func setThrottle(r request, t Throttle) (_ Throttle, err error) {
	t.Profile = cmp.Or(t.Profile, "off")
	if t.Profile != "aws" && t.Profile != "off" {
		return t, invalid("profile %.40q must be aws or off", t.Profile)
	}
	if len(t.Rates) > maxRates { // encoding a huge map is slow
		return t, invalid("rates has %d entries, but there are fewer than %d quotas", len(t.Rates), maxRates)
	}
	var text []byte
	if !faultlog.Quotas(t).Off() {
		if text, err = yaml.Marshal(t); err != nil {
			return t, err
		}
	}
	return t, r.cluster.SetThrottle(r.Context(), text)
}

func (s *Server) restoreThrottle(r request, _ none) (Throttle, error) {
	if err := r.cluster.SetThrottle(r.Context(), s.startThrottle); err != nil {
		return Throttle{}, err
	}
	return getThrottle(r, none{})
}

func (s *Server) getConsistency(request, none) (Consistency, error) {
	now := s.gateway.EventualConsistency().Get()
	return Consistency{Window: now.Window.String(), Seed: now.Seed}, nil
}

func (s *Server) setConsistency(r request, c Consistency) (Consistency, error) {
	window, err := parseDuration("window", c.Window, stale.MaxAge)
	if err != nil {
		return c, err
	}
	switch err := s.gateway.EventualConsistency().Set(eventual.Settings{Window: window, Seed: c.Seed}); {
	case errors.Is(err, eventual.ErrNotAllowed):
		return c, errorf(http.StatusConflict, "%v", err)
	case err != nil:
		return c, invalid("%v", err)
	}
	return s.getConsistency(r, none{})
}

func (s *Server) restoreConsistency(r request, _ none) (Consistency, error) {
	s.gateway.EventualConsistency().Reset()
	return s.getConsistency(r, none{})
}
