package leak

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/region/network"
)

// Audit waits until ctx ends, and judges whether a secret that was sown got out: into a file, or into a page that the processes serve
// without a signature.
func (c Canary) Audit(ctx context.Context, of *cluster.Cluster) clients.Verdict {
	v := clients.Verdict{Judge: "secrets", Unit: "files"}
	<-ctx.Done()
	after := context.WithoutCancel(ctx)
	for _, r := range of.File.Regions {
		for _, n := range r.Nodes {
			if !n.Remote {
				continue
			}
			remove, err := of.Client().Copy(after, n.Name)
			if err != nil {
				v.Undecided = fmt.Sprintf("the files of node %s on its machine: %v", n.Name, err)
				continue
			}
			defer remove()
		}
	}
	files, found, err := c.Search(string(of.Dir))
	if v.Checked = files; err != nil {
		v.Undecided = err.Error()
	}
	found = append(found, c.told(after, of)...)
	if len(found) > 0 {
		v.Violation = "a secret is in " + strings.Join(found, ", ")
	}
	return v
}

// told returns the pages that need no signature and hold a secret. An address that does not answer leaks nothing.
func (c Canary) told(ctx context.Context, of *cluster.Cluster) (found []string) {
	addresses := []string{of.File.Addr(of.File.Port)}
	for _, r := range of.File.Regions {
		for _, n := range r.Nodes {
			addresses = append(addresses, n.KMS)
		}
	}
	way := network.HTTP(of.Program.Network)
	defer way.CloseIdleConnections()
	asker := http.Client{Timeout: 5 * time.Second, Transport: way}
	for _, address := range addresses {
		for _, path := range []string{"/metrics", "/_meridian/info", "/_meridian/"} {
			page := fmt.Sprintf("http://%s%s", address, path)
			q, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
			if err != nil {
				continue
			}
			a, err := asker.Do(q)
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
