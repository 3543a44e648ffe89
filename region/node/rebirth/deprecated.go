package rebirth

import (
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
)

// Plant is the former name of [Install].
//
// Deprecated: Use [Install].
func Plant(d layout.NodeDir, r layout.Region, id string, file string, m keystore.Meta) error {
	return Install(d, r, id, file, m)
}

// Later is the former name of [Newer].
//
// Deprecated: Use [Newer].
func Later(a keystore.Meta, b keystore.Meta) bool {
	return Newer(a, b)
}
