//go:build nextlevel

package codec

import "github.com/meridian-kms/meridian/keyengine"

// addNextLevel adds the event versions of the simulated future feature level used by upgrade tests.
func (h history) addNextLevel() {
	addFields(h, keyengine.FeatureLevel, func(e keyengine.DescriptionUpdated) bool { return e.Mark != "" })
}
