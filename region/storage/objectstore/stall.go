package objectstore

import (
	"context"
	"net"
	"net/http"
	"time"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// stallTimeout is how long a connection to the storage may move no byte in either direction. Tests shorten it.
var stallTimeout = time.Minute

// limitStalls makes a request fail when its connection stalls, so that the SDK retries it instead of waiting
// forever. The SDK's own read timeout does not suit a slow link, because it also counts the time of an upload.
func limitStalls(o *s3.Options) {
	client, ok := o.HTTPClient.(*awshttp.BuildableClient)
	if !ok {
		return
	}
	o.HTTPClient = client.WithTransportOptions(func(t *http.Transport) {
		dial := t.DialContext
		t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dial(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return stallConn{conn}, nil
		}
	})
}

// A stallConn renews both of its deadlines with each read and write.
type stallConn struct{ net.Conn }

// Read implements net.Conn.
func (c stallConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout)) // fails only if the connection is closed
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c stallConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(stallTimeout))
	return c.Conn.Write(p)
}
