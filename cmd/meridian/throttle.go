package main

import (
	"fmt"
	"os"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/keyengine/textfile"
	"github.com/meridian-kms/meridian/region/throttle"
)

// readThrottle returns the quota configuration for a --throttle value: aws, off or a file. A nil
// result leaves the cluster's quotas unchanged, and an empty one disables them.
func readThrottle(value string) ([]byte, error) {
	switch value {
	case "":
		return nil, nil
	case "off":
		return []byte{}, nil
	case "aws":
		return []byte("base: aws\n"), nil
	}
	text, err := textfile.ReadFile(os.Open, value, throttle.MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --throttle is aws, off or a file: %w", cluster.ErrUsage, err)
	}
	// The Region affects only the rates, not the file's validity, so parse without one.
	if _, err := throttle.Parse(text, ""); err != nil {
		return nil, fmt.Errorf("%w: --throttle %s: %w", cluster.ErrUsage, value, err)
	}
	if len(text) == 0 {
		return nil, fmt.Errorf("%w: --throttle %s is empty: say off for no quotas", cluster.ErrUsage, value)
	}
	return text, nil
}
