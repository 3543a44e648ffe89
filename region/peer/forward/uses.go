package forward

import (
	"fmt"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// maxUsesBytes is the size limit of a key usage report. Each entry is under 200 bytes.
const maxUsesBytes = keyengine.MaxUses * 256

func writeUses(uses []keyengine.Use) []byte { return canonical.Marshal(uses) }

// readUses decodes a key usage report. Its entries are validated later, when they are recorded.
func readUses(body []byte) ([]keyengine.Use, error) {
	var uses []keyengine.Use
	if err := canonical.Unmarshal(body, &uses); err != nil {
		return nil, fmt.Errorf("decode key usage report: %w", err)
	}
	if len(uses) > keyengine.MaxUses {
		return nil, fmt.Errorf("key usage report has %d entries, more than the limit of %d",
			len(uses), keyengine.MaxUses)
	}
	return uses, nil
}
