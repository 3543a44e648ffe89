package sizes

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine/sizetest"
)

func TestSlow(t *testing.T) { sizetest.Slow(t) }

func TestSlowPart(t *testing.T) {
	t.Run("part", func(t *testing.T) { sizetest.Slow(t) })
}

func TestLong(t *testing.T) { sizetest.Long(t, "") }
