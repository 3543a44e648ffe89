// Package meridian is a Testcontainers module that runs Meridian, a multi-Region key service with
// the AWS KMS API, for the duration of a test.
//
//	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
//	kms, err := meridian.Run(ctx, "meridian:latest", meridian.WithFixedClock(start))
//	testcontainers.CleanupContainer(t, kms)
//	url, err := kms.URL(ctx) // for BaseEndpoint or AWS_ENDPOINT_URL_KMS
//
// Any access key is accepted. A twelve-digit access key ID acts as the root user of that account,
// so each test can use its own account.
package meridian

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/exec"
	"github.com/testcontainers/testcontainers-go/wait"
)

// port is the container port that serves all Regions.
const port = "4566/tcp"

// Container is a running Meridian container.
type Container struct {
	*testcontainers.DockerContainer
}

// Run starts a container from img, the minimal or the full image, and returns when every Region is
// ready, the seed file is loaded and the init scripts have run. The Container may be non-nil even on
// error, so always pass it to testcontainers.CleanupContainer.
func Run(ctx context.Context, img string, opts ...testcontainers.ContainerCustomizer) (*Container, error) {
	ready := wait.ForHTTP("/_localstack/init/ready").WithPort(port).WithResponseMatcher(isCompleted)
	defaults := []testcontainers.ContainerCustomizer{
		testcontainers.WithExposedPorts(port),
		testcontainers.WithWaitStrategy(ready),
	}
	c, err := testcontainers.Run(ctx, img, append(defaults, opts...)...)
	if err != nil {
		err = fmt.Errorf("run meridian: %w", err)
	}
	if c == nil {
		return nil, err
	}
	return &Container{c}, err
}

func isCompleted(body io.Reader) bool {
	var stage struct{ Completed bool }
	return json.NewDecoder(body).Decode(&stage) == nil && stage.Completed
}

// WithRegions sets the Regions to run. The default is us-east-1, eu-west-1 and ap-southeast-2.
func WithRegions(names ...string) testcontainers.CustomizeRequestOption {
	return func(req *testcontainers.GenericContainerRequest) error {
		for _, name := range names {
			req.Cmd = append(req.Cmd, "--regions", name)
		}
		return nil
	}
}

// WithSeedFile creates the keys listed in a YAML file, with the given key IDs.
func WithSeedFile(path string) testcontainers.CustomizeRequestOption {
	file := testcontainers.ContainerFile{HostFilePath: path, ContainerFilePath: "/init/seed.yaml", FileMode: 0o644}
	return testcontainers.WithFiles(file)
}

// WithFixedClock freezes the Regions' clock at t. Only AdvanceClock moves it.
func WithFixedClock(t time.Time) testcontainers.CustomizeRequestOption {
	return testcontainers.WithCmdArgs("--fixed-clock", t.UTC().Format(time.RFC3339))
}

// WithFixedIDs derives key and grant IDs from seed and the preceding requests, so that they are the
// same in every run.
func WithFixedIDs(seed string) testcontainers.CustomizeRequestOption {
	return testcontainers.WithCmdArgs("--fixed-ids", seed)
}

// URL returns the endpoint for all Regions. Requests are routed by the Region in their SigV4
// signature.
func (c *Container) URL(ctx context.Context) (string, error) {
	return c.PortEndpoint(ctx, port, "http")
}

// Reset deletes all data in every Region and restores the initial state. It takes about 100 ms.
func (c *Container) Reset(ctx context.Context) error {
	url, err := c.URL(ctx)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/_meridian/reset", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNoContent {
		detail, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10)) // best effort: the body only adds detail to the error
		return fmt.Errorf("reset meridian: %s: %s", resp.Status, detail)
	}
	return nil
}

// AdvanceClock moves every Region's clock forward by a whole number of seconds. It returns once the
// key deletions, expirations and rotations that fell due have completed.
func (c *Container) AdvanceClock(ctx context.Context, by time.Duration) error {
	code, output, err := c.Exec(ctx, []string{"/bin/meridian", "clock", "advance", by.String()}, exec.Multiplexed())
	if err != nil {
		return fmt.Errorf("advance meridian's clock: %w", err)
	}
	if code != 0 {
		detail, _ := io.ReadAll(io.LimitReader(output, 4<<10)) // best effort: the output only adds detail to the error
		return fmt.Errorf("advance meridian's clock by %s: exit code %d: %s", by, code, detail)
	}
	return nil
}
