package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// maxSettings is the maximum size of the settings file, in bytes.
const maxSettings = 1 << 20

// checkFileSize returns an error if s, once stored as indented JSON, would be too large to load. YAML aliases let a
// small lag profile expand that far.
func (s *Settings) checkFileSize() error {
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("replication settings: %w", err)
	}
	if size := len(b) + len("\n"); size > maxSettings {
		return fmt.Errorf("lag profile is too large: storing it takes %d bytes; the limit is %d", size, maxSettings)
	}
	return nil
}

// ParseSettings decodes and validates replication settings from untrusted JSON.
func ParseSettings(b []byte) (Settings, error) {
	var s Settings
	if len(b) > maxSettings {
		return Settings{}, fmt.Errorf("replication settings: more than %d bytes", maxSettings)
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return Settings{}, fmt.Errorf("replication settings: %w", err)
	}
	if err := s.Validate(); err != nil {
		return Settings{}, err
	}
	return s, nil
}

// LoadSettings reads the replication settings file at path. A missing file means no delays or
// pauses.
func LoadSettings(path string) (Settings, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Settings{Format: SettingsFormat}, nil
	}
	if err != nil {
		return Settings{}, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSettings+1))
	if err != nil {
		return Settings{}, err
	}
	s, err := ParseSettings(b)
	if err != nil {
		return Settings{}, fmt.Errorf("%s: %w", path, err)
	}
	return s, nil
}
