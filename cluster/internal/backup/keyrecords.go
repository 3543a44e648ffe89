package backup

import (
	"bytes"
	"cmp"
	"fmt"
	"os"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// KeyRecords returns the key record of each multi-Region key in a state snapshot, in the admin API's format.
func KeyRecords(snapshot string) (map[keyengine.Ref]*adminapi.SharedState, error) {
	in, err := os.Open(snapshot)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	records := map[keyengine.Ref]*adminapi.SharedState{}
	var rowErr error
	_, _, err = statedb.Inspect(in, func(key, row []byte) {
		if !bytes.HasPrefix(key, []byte("f/")) {
			return
		}
		var member family.MemberState
		if err := canonical.UnmarshalTrusted(row, &member); err != nil {
			rowErr = fmt.Errorf("row %q: %w", key, err)
			return
		}
		if member.Record.Multi {
			ref, _ := keyengine.FamilyOfRow(key)
			var state adminapi.KeyState
			state.Fill(&keyengine.Inspection{Ref: ref, Local: &member})
			records[ref] = state.Shared
		}
	})
	return records, cmp.Or(err, rowErr)
}
