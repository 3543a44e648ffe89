package client

import (
	"context"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/nodelog"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/network"
)

// gatewayTimeout is how long a gateway may take to respond to a health check.
const gatewayTimeout = 10 * time.Second

// addGatewayStatus fills in the fields of s that concern the gateway and its supervisor.
func (c *Client) addGatewayStatus(ctx context.Context, s *view.Status) {
	role := process.Front(c.Dir)
	gateway, running := role.Find()
	if running && !gateway.Paused && gateway.PID != os.Getpid() {
		s.GatewayHung = c.gatewayHangs(ctx, gateway.PID)
		gateway, running = role.Find()
	}
	supervisor, supervised := process.Supervisor(c.Dir).Find()
	s.FrontPID, s.SupervisorPID = gateway.PID, supervisor.PID
	for _, p := range []process.Process{gateway, supervisor} {
		if p.Paused && !slices.Contains(s.SuspendedPIDs, p.PID) {
			s.SuspendedPIDs = append(s.SuspendedPIDs, p.PID)
		}
	}
	if supervised && !running {
		s.TakenAddress = nodelog.TakenAddress(role.LogTail())
	}
}

// gatewayHangs reports whether a health check times out while the gateway's process pid lives. Any other failure
// says nothing about the gateway: it may not listen yet, or listen in another network namespace.
func (c *Client) gatewayHangs(ctx context.Context, pid int) bool {
	limited, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	url := "http://" + c.File.Addr(c.File.Port) + "/_meridian/health"
	req, err := http.NewRequestWithContext(limited, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	transport := network.HTTP(c.Network)
	transport.DisableKeepAlives = true

	resp, err := transport.RoundTrip(req)
	if err == nil {
		resp.Body.Close()
		return false
	}
	timedOut := limited.Err() != nil && ctx.Err() == nil
	gateway, _ := process.Front(c.Dir).Find()
	return timedOut && gateway.PID == pid
}
