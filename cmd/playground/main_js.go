//go:build js

// Command playground, when built for WebAssembly, is the backend of the browser playground. It runs
// in a Web Worker and exports the JavaScript function answer(path, body, done), which handles a
// request and calls done(status, text).
package main

import (
	"context"
	"syscall/js"

	"github.com/meridian-kms/meridian/cluster/study/playground"
)

func main() {
	ctx := context.Background()
	p, err := playground.New(ctx)
	if err != nil {
		panic(err)
	}
	js.Global().Set("answer", js.FuncOf(func(_ js.Value, args []js.Value) any {
		path, body, done := args[0].String(), args[1].String(), args[2]
		go func() {
			status, text := p.Serve(ctx, path, []byte(body))
			done.Invoke(status, string(text))
		}()
		return nil
	}))
	p.Run(ctx)
}
