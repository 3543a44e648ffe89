package region

import (
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// OperatorFacts returns the engine inputs for reading an account's keys, whatever their policies allow.
func (r *Region) OperatorFacts(account string) keyengine.Facts {
	r.refreshClusterOffset()
	return keyengine.Facts{Now: r.Now(), Caller: kmsapi.Principal{Account: account}, Identify: r.identifyFunc}
}
