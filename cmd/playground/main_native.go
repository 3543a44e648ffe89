//go:build !js

// Command playground, when built natively, prints the browser playground's initial responses as
// JSON, keyed by request. The page displays them while the WebAssembly build is loading.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/meridian-kms/meridian/cluster/study/playground"
)

func main() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	p, err := playground.New(ctx)
	if err != nil {
		log.Fatal(err)
	}
	go p.Run(ctx)
	responses, err := p.InitialResponses(ctx)
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(responses)
	}
	if err != nil {
		log.Fatal(err)
	}
}
