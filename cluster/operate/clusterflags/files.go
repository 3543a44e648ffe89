package clusterflags

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/keyengine/attestation"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/api/throttle"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// readCertificate validates the files of --tls-certificate and --tls-key and returns their absolute
// paths. The gateway loads the files itself and reloads them when they change.
func (flags *Flags) readCertificate() (*layout.Certificate, error) {
	file, key := flags.certificate, flags.key
	if file == "" && key == "" {
		return new(layout.Certificate), nil
	}
	if file == "" || key == "" {
		return nil, fmt.Errorf("%w: --tls-certificate and --tls-key must be used together", operate.ErrUsage)
	}
	pair, err := trust.ReadPair(file, key)
	if err != nil {
		return nil, fmt.Errorf("%w: --tls-certificate %s: %w", operate.ErrUsage, file, err)
	}
	c := &layout.Certificate{Names: pair.Leaf.DNSNames}
	if c.File, err = flags.gatewayPath(file); err != nil {
		return nil, fmt.Errorf("%w: --tls-certificate: %w", operate.ErrUsage, err)
	}
	if c.Key, err = flags.gatewayPath(key); err != nil {
		return nil, fmt.Errorf("%w: --tls-key: %w", operate.ErrUsage, err)
	}
	return c, nil
}

// gatewayPath returns the path by which the gateway can read a file again. The name of a descriptor is resolved if
// possible, because it is valid only in this process. Other symbolic links are kept, because a renewal may change
// their targets.
func (flags *Flags) gatewayPath(name string) (string, error) {
	path, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}
	if dir := filepath.Dir(path); dir == "/dev/fd" || dir == "/proc/self/fd" || path == "/dev/stdin" {
		target, _ := filepath.EvalSymlinks(path) // empty for a pipe or a deleted file
		if target != "" || !flags.Exclusive {
			path = target
		}
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return "", fmt.Errorf("the gateway cannot read %s again: save it in a file", name)
	}
	return path, nil
}

// readRoots reads and validates the --attestation-roots file: the root certificates trusted to sign
// enclave attestation documents.
func readRoots(path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(os.Open, path, attestation.MaxRootsBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --attestation-roots: %w", operate.ErrUsage, err)
	}
	if _, err := attestation.ParseRoots(text); err != nil {
		return nil, fmt.Errorf("%w: --attestation-roots %s: %w", operate.ErrUsage, path, err)
	}
	return text, nil
}

// ReadSeeds parses the --seed-file file. It returns nil if path is empty.
func ReadSeeds(path string) (*seed.File, error) {
	if path == "" {
		return nil, nil
	}
	text, err := textfile.ReadFile(os.Open, path, seed.MaxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: --seed-file: %w", operate.ErrUsage, err)
	}
	f, err := seed.Parse(text, builtin.Set())
	if err != nil {
		return nil, fmt.Errorf("%w: --seed-file %s: %w", operate.ErrUsage, path, err)
	}
	return f, nil
}

// ReadThrottle returns the quota configuration for a --throttle value: aws, off or a file. A nil
// result leaves the cluster's quotas unchanged, and an empty one disables them.
func ReadThrottle(value string) ([]byte, error) {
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
		return nil, fmt.Errorf("%w: --throttle must be aws, off or a readable file: %w", operate.ErrUsage, err)
	}
	if len(text) == 0 {
		return nil, fmt.Errorf("%w: --throttle file %s is empty: use --throttle off to disable quotas",
			operate.ErrUsage, value)
	}
	// The Region affects only the rates, not the file's validity, so parse without one.
	if _, err := throttle.Parse(text, ""); err != nil {
		return nil, fmt.Errorf("%w: --throttle %s: %w", operate.ErrUsage, value, err)
	}
	return text, nil
}

// readIdentity reads and validates the --identity file. It returns nil if path is empty.
func readIdentity(path string) (*operate.Identity, error) {
	if path == "" {
		return nil, nil
	}
	_, text, err := ParseIdentity(path)
	if err != nil {
		return nil, fmt.Errorf("%w: --identity: %w", operate.ErrUsage, err)
	}
	return &operate.Identity{Path: path, Text: text}, nil
}

// identityWarnings returns the warnings about an identity file, which may be nil.
func identityWarnings(id *operate.Identity) (warnings []string) {
	if id == nil {
		return nil
	}
	d, _ := identity.Parse(id.Text) // it has been validated
	for _, warning := range d.Warnings() {
		warnings = append(warnings, escape.Sprintf("%s: %s", id.Path, warning))
	}
	return warnings
}

// ParseIdentity reads and parses an identity file, and also returns its text.
func ParseIdentity(path string) (*identity.Directory, []byte, error) {
	text, err := textfile.ReadFile(os.Open, path, identity.MaxBytes)
	if err != nil {
		return nil, nil, err
	}
	d, err := identity.Parse(text)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, text, nil
}

// ReadProfile returns the built-in lag profile with the given name, or else parses the file at that
// path.
func ReadProfile(name string) (lagprofile.Profile, error) {
	if slices.Contains(lagprofile.Presets(), name) {
		return lagprofile.Preset(name)
	}
	text, err := textfile.ReadFile(os.Open, name, lagprofile.MaxBytes)
	if errors.Is(err, textfile.ErrTooLarge) {
		return lagprofile.Profile{}, fmt.Errorf("%w: lag profile: %w", operate.ErrUsage, err)
	}
	if err != nil {
		return lagprofile.Profile{}, fmt.Errorf("%w: lag profile %q is neither a built-in profile (%s) nor a readable "+
			"file%s",
			operate.ErrUsage, name, strings.Join(lagprofile.Presets(), ", "), typo.Hint(name, lagprofile.Presets()))
	}
	p, err := lagprofile.Parse(text)
	if err != nil {
		return p, fmt.Errorf("%w: lag profile %s: %w", operate.ErrUsage, name, err)
	}
	if p.Name == "" {
		p.Name = "without a name"
	}
	return p, nil
}
