package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
)

// A BackgroundLoad generates load on a server from another account until ctx is done. The server
// may reject these requests.
type BackgroundLoad func(ctx context.Context, s Server)

// otherAccount is the access key for background load, which keeps that load out of the measured
// account.
const otherAccount = "777788889999"

// BackgroundLoads returns the noisy-neighbor workloads by name. The target is that none more than
// doubles the latency of the measured requests.
func BackgroundLoads() map[string]BackgroundLoad {
	return map[string]BackgroundLoad{
		"flood": flood,
		"policies": concurrently(16, func(ctx context.Context, s Server) error {
			id, err := createKey(ctx, s, "{}")
			if err != nil {
				return err
			}
			return call(ctx, s, "PutKeyPolicy", bigPolicy(id), &struct{}{})
		}),
		"rsa": concurrently(16, func(ctx context.Context, s Server) error {
			_, err := createKey(ctx, s, `{"KeySpec":"RSA_4096","KeyUsage":"SIGN_VERIFY"}`)
			return err
		}),
		"writes": concurrently(64, func(ctx context.Context, s Server) error { // also triggers Raft snapshots
			_, err := createKey(ctx, s, "{}")
			return err
		}),
	}
}

// flood sends GenerateRandom requests on 256 connections, four times the default for measured load.
func flood(ctx context.Context, s Server) {
	l := load{server: s, operation: "GenerateRandom", bodies: [][]byte{[]byte(`{"NumberOfBytes":32}`)}}
	var calls requests
	if l.sign(ctx, &calls) != nil {
		return // the measurement has ended
	}
	var all sync.WaitGroup
	all.Go(func() { l.keepSigned(ctx, &calls) })
	for range 256 {
		all.Go(func() {
			for ctx.Err() == nil { // reconnect after each error response
				_, _ = sendLoop(ctx, s.Addr, 0, &calls, new(atomic.Bool))
			}
		})
	}
	all.Wait()
}

// concurrently returns a background load in which each of the given number of goroutines calls the
// function once repeatedly.
func concurrently(clients int, once func(context.Context, Server) error) BackgroundLoad {
	return func(ctx context.Context, s Server) {
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				for ctx.Err() == nil {
					_ = once(ctx, s) // throttling errors are expected
				}
			})
		}
		all.Wait()
	}
}

// bigPolicy returns a PutKeyPolicy request body whose policy is close to the size limit.
func bigPolicy(id string) []byte {
	statements := []string{`{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"kms:*","Resource":"*"}`}
	const deny = `{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"kms:Sign","Resource":"*",` +
		`"Condition":{"StringLike":{"aws:UserAgent":"*%d*"}}}`
	for i := range 200 {
		statements = append(statements, fmt.Sprintf(deny, i))
	}
	policy := `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
	body, _ := json.Marshal(map[string]string{"KeyId": id, "Policy": policy})
	return body
}
