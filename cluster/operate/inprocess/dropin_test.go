package inprocess_test

import (
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

func TestExtraPort(t *testing.T) {
	const free, taken = 8080, 4567 // 4567 is the first Region's port
	for port, address := range map[int]string{free: "127.0.0.1:8080", taken: "127.0.0.1:4566"} {
		synctest.Test(t, func(t *testing.T) {
			c := bubbletest.Serve(t, bubbletest.Options{Gateway: gateway.Config{ExtraPort: port}})
			resp, err := c.HTTP.Get("http://" + address + "/_meridian/ready")
			kmstest.OK(t, err)
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				t.Errorf("with the extra port %d, %s responds with %s", port, address, resp.Status)
			}
		})
	}
}
