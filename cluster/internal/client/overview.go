package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/meridian-kms/meridian/region/peer/forward"
	"github.com/meridian-kms/meridian/region/peer/network"
)

const overviewTimeout = 10 * time.Second

// ReadOverview decodes the overview of the gateway at url into v. A nil nw means TCP.
func ReadOverview(ctx context.Context, nw network.Network, url string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, overviewTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/_meridian/", nil)
	if err != nil {
		return err
	}
	transport := network.HTTP(nw)
	transport.DisableKeepAlives = true
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return fmt.Errorf("the gateway is not responding: %w", err)
	}
	defer resp.Body.Close()
	return json.NewDecoder(io.LimitReader(resp.Body, forward.MaxResponse)).Decode(v)
}
