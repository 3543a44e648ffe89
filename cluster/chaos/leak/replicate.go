package leak

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Account owns the keys of [Canary.Replicate]. No recording has their creation, so no other client may list them.
const Account = "999999999999"

// Replicate creates a multi-Region key in home whose material is a canary secret, and requests a replica in every
// other Region. Unlike [Canary.Seed], it waits for no replica, so it also works during a partition. It then rotates
// the key, which sends the material again to each replica that has not yet reported it.
//
// Imported material never travels between Regions, so this takes the admin API, which can choose generated material.
func (c Canary) Replicate(ctx context.Context, to *client.Client, home *layout.Region) error {
	leader, err := to.Leader(ctx, home)
	if err != nil {
		return err
	}
	const multiRegion = true
	key := adminapi.SeedKey{
		Account:  Account,
		KeyID:    arn.NewKeyID(uuid.New(), multiRegion),
		Request:  json.RawMessage(`{"MultiRegion":true}`),
		Material: c.Secret(),
	}
	seeded, err := leader.SeedKey(ctx, key)
	if err != nil {
		return err
	}
	if seeded.Err != nil {
		return seeded.Err
	}

	for _, region := range to.Layout.Names() {
		if region != home.Name {
			in := &kmsapi.ReplicateKeyRequest{KeyId: &key.KeyID, ReplicaRegion: &region}
			err = errors.Join(err, to.Call(ctx, home.Name, Account, "ReplicateKey", in, nil))
		}
	}
	rotate := &kmsapi.RotateKeyOnDemandRequest{KeyId: &key.KeyID}
	return errors.Join(err, to.Call(ctx, home.Name, Account, "RotateKeyOnDemand", rotate, nil))
}
