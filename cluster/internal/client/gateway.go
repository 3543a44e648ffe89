package client

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// gatewayTimeout is how long a gateway may take to respond to a health check.
const gatewayTimeout = 10 * time.Second

// addGatewayStatus fills in the fields of s that concern the gateway and its supervisor.
func (c *Client) addGatewayStatus(ctx context.Context, s *view.Status) {
	role := process.Gateway(c.Dir)
	gateway, running := role.Find()
	if running && !gateway.Paused && gateway.PID != os.Getpid() {
		s.GatewayHung = c.gatewayHangs(ctx, gateway.PID)
		gateway, running = role.Find()
	}
	supervisor, supervised := process.Supervisor(c.Dir).Find()
	s.GatewayPID, s.SupervisorPID = gateway.PID, supervisor.PID
	for _, p := range []process.Process{gateway, supervisor} {
		if p.Paused && !slices.Contains(s.SuspendedPIDs, p.PID) {
			s.SuspendedPIDs = append(s.SuspendedPIDs, p.PID)
		}
	}
	switch {
	case running:
	case supervised:
		s.TakenAddress = nodelog.TakenAddress(role.LogTail())
	default:
		s.TakenAddress = c.takenGatewayAddress(ctx)
		s.TakenByMeridian = s.TakenAddress != "" && c.isMeridian(ctx, s.TakenAddress)
	}
}

// takenGatewayAddress returns an address of the stopped gateway on which another program listens, or "". It connects,
// because binding a port would make a concurrent start fail.
func (c *Client) takenGatewayAddress(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	addresses := []string{c.Layout.Addr(c.Layout.Port)}
	for _, r := range c.Layout.Regions {
		addresses = append(addresses, c.Layout.RegionAddr(&r))
	}

	for _, address := range addresses {
		conn, err := network.Or(c.Network).DialContext(ctx, "tcp", address)
		if err != nil {
			continue
		}
		conn.Close()
		if !process.Gateway(c.Dir).Alive() { // it may have started meanwhile
			return address
		}
	}
	return ""
}

// isMeridian reports whether a gateway responds at address.
func (c *Client) isMeridian(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	resp, err := c.getOnce(ctx, "http://"+address+"/_meridian/")
	if err != nil {
		return false
	}
	defer resp.Body.Close()

	const maxBytes = 1 << 20
	var overview struct{ ClusterID string }
	err = json.NewDecoder(io.LimitReader(resp.Body, maxBytes)).Decode(&overview)
	return err == nil && overview.ClusterID != ""
}

// getOnce sends a GET request on a connection of its own.
func (c *Client) getOnce(ctx context.Context, url string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	transport := network.HTTP(c.Network)
	transport.DisableKeepAlives = true
	return transport.RoundTrip(req)
}

// gatewayHangs reports whether a health check times out while the gateway's process pid lives. Any other failure
// says nothing about the gateway: it may not listen yet, or listen in another network namespace.
func (c *Client) gatewayHangs(ctx context.Context, pid int) bool {
	limited, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	resp, err := c.getOnce(limited, "http://"+c.Layout.Addr(c.Layout.Port)+"/_meridian/health")
	if err == nil {
		resp.Body.Close()
		return false
	}
	timedOut := limited.Err() != nil && ctx.Err() == nil
	gateway, _ := process.Gateway(c.Dir).Find()
	return timedOut && gateway.PID == pid
}
