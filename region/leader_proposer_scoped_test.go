package region

import (
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// A batch names scoped material by its secret ID, and commands name it by its material ID.
func TestBatchRecognizesScopedMaterial(t *testing.T) {
	const account = "111122223333"
	id := family.MaterialID{1}
	b := newBatch(&proposer{state: new(rows.Memory), now: func(int64) int64 { return 1 }})
	b.p.poll.Store(&shredPoll{stored: map[family.MaterialID]bool{}})
	b.secrets = []eventlog.Secret{{ID: keyengine.ScopedSecretID(account, id)}}
	for caller, same := range map[string]bool{account: true, "444455556666": false} {
		reimport := &proposal{
			command: keyengine.ImportKeyMaterial{},
			facts:   keyengine.Facts{Caller: kmsapi.Principal{Account: caller}},
			secrets: []eventlog.Secret{{ID: id}},
		}
		if got := b.conflicts(reimport); got != same {
			t.Errorf("an import of account %s conflicts: %t", caller, got)
		}
		confirm := keyengine.ConfirmDestroyed{Materials: []keyengine.Erased{{Ref: keyengine.Ref{Account: caller}, ID: id}}}
		left := b.withoutReimported(confirm).(keyengine.ConfirmDestroyed).Materials
		if waits := len(left) == 0; waits != same {
			t.Errorf("the confirmation for account %s waits for the next poll: %t", caller, waits)
		}
	}
}
