package integration_test

import (
	"testing"

	"github.com/meridian-kms/meridian/internal/cachetest"
)

func TestMain(m *testing.M) { cachetest.Main(m) }
