package operate

import (
	"errors"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

// TestLogging checks the logger's output for each format and level.
func TestLogging(t *testing.T) {
	for _, tc := range []struct {
		options Logging
		lines   []string // expected line prefixes after logging at debug, info and warn
		err     bool
	}{
		{options: Logging{}, lines: []string{"time=", "time="}},
		{options: Logging{LogFormat: "text", LogLevel: "info"}, lines: []string{"time=", "time="}},
		{options: Logging{LogFormat: "json"}, lines: []string{`{"time":"`, `{"time":"`}},
		{options: Logging{LogFormat: "json", LogLevel: "debug"}, lines: []string{`{"time":"`, `{"time":"`, `{"time":"`}},
		{options: Logging{LogLevel: "error"}},
		{options: Logging{LogFormat: "xml"}, err: true},
		{options: Logging{LogLevel: "loud"}, err: true},
	} {
		file := &layout.Cluster{}
		if err := tc.options.apply(file); (err != nil) != tc.err || err != nil && !errors.Is(err, ErrUsage) {
			t.Errorf("applying %+v returned %v, want a usage error: %t", tc.options, err, tc.err)
		}
		if tc.err {
			continue
		}
		var out strings.Builder
		log := Logger(file, &out)
		log.Debug("d")
		log.Info("i")
		log.Warn("w")
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if out.Len() == 0 {
			lines = nil
		}
		if len(lines) != len(tc.lines) {
			t.Errorf("%+v writes %q", tc.options, lines)
			continue
		}
		for i, begin := range tc.lines {
			if !strings.HasPrefix(lines[i], begin) {
				t.Errorf("%+v writes %q", tc.options, lines[i])
			}
		}
	}
}
