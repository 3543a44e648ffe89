//go:build nextlevel

package codec

import "github.com/meridian-kms/meridian/keyengine"

// next returns the event versions of the simulated future feature level used by upgrade tests.
func next() []revision {
	return []revision{{number: 3, version: 2, level: keyengine.FeatureLevel, needs: func(e any) bool {
		return e.(keyengine.DescriptionUpdated).Mark != ""
	}}}
}
