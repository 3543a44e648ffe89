package leak

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Audit waits until ctx is done and then checks that no canary secret leaked into the cluster's
// files or into an HTTP endpoint that requires no authentication.
func (c Canary) Audit(ctx context.Context, target *operate.Cluster) clients.Verdict {
	v := clients.Verdict{Checker: "secrets", Unit: "files"}
	<-ctx.Done()
	after := context.WithoutCancel(ctx)
	// Copy the files of remote nodes into the cluster's directory until Audit returns, so that Search sees
	// them.
	for _, r := range target.File.Regions {
		for _, n := range r.Nodes {
			if !n.Remote {
				continue
			}
			remove, err := target.Client().Copy(after, n.Name)
			if err != nil {
				v.Undecided = fmt.Sprintf("cannot copy the files of remote node %s: %v", n.Name, err)
				continue
			}
			defer remove()
		}
	}
	files, found, err := c.Search(string(target.Dir))
	v.Checked = files
	if err != nil {
		v.Undecided = err.Error()
	}
	found = append(found, c.scanEndpoints(after, target)...)
	if len(found) > 0 {
		v.Violation = "secret leaked in " + strings.Join(found, ", ")
	}
	return v
}

// scanEndpoints returns the URLs of unauthenticated endpoints whose responses contain a canary
// secret. Unreachable endpoints are skipped.
func (c Canary) scanEndpoints(ctx context.Context, target *operate.Cluster) (found []string) {
	addresses := []string{target.File.Addr(target.File.Port)}
	for _, r := range target.File.Regions {
		for _, n := range r.Nodes {
			addresses = append(addresses, n.KMS)
		}
	}
	transport := network.HTTP(target.Program.Network)
	defer transport.CloseIdleConnections()
	httpClient := http.Client{Timeout: 5 * time.Second, Transport: transport}
	for _, address := range addresses {
		for _, path := range []string{"/metrics", "/_meridian/info", "/_meridian/"} {
			page := fmt.Sprintf("http://%s%s", address, path)
			q, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
			if err != nil {
				continue
			}
			a, err := httpClient.Do(q)
			if err != nil {
				continue
			}
			text, _ := io.ReadAll(io.LimitReader(a.Body, 64<<20))
			a.Body.Close()
			if c.Seen(text) {
				found = append(found, page)
			}
		}
	}
	return found
}
