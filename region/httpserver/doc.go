// Package httpserver serves an http.Handler, and reads the requests that nearly all callers send by itself, at a third of
// the cost of net/http.
//
//	s := httpserver.New(httpserver.Config{Handler: h, Log: logger})
//	err := s.Serve(listener) // until Shutdown or Close
//
// Such a plain request is a POST / of HTTP/1.1 with one Host, one Content-Length, no header twice, and nothing in its head that
// steers the connection; it is no longer than 16 KiB. At the first request that is anything else, or that does not arrive in
// whole within a second, the connection goes to a net/http server for good, with every byte that was read and not answered. So
// there is one judge of unusual requests, and whatever is wrong with one is answered by it.
//
// The handler is the same for both, and cannot tell them apart but for this: an answer to a plain request leaves when the
// handler returns, so nothing can be streamed. And the request is the handler's only until then, because the next one has the same
// memory: what lives longer may keep its strings, but not the request, its header or its URL.
//
// Server.Answer is for requests that are in this process already: they need no connection.
//
// Connections take turns: a client that always has its next request there does not keep others waiting. With a [FairQueue], accounts
// do, too: each has a queue of its own. Slow and half-open connections end by time-outs. There are 2,048 connections at most,
// and 32 MiB of long bodies: the client that has kept the server waiting for the longest time makes room for a new one. A
// request that came in whole is always answered.
//
// Pages of foreign websites get no answer but a refusal. The Host header must be an address, a name without a dot, localhost or
// a name below it, localhost.localstack.cloud, or one of the Config's Names; an Origin header must name the same host.
//
// Each connection has a goroutine, and another one while a handler waits for the end of its context, which is when the caller
// leaves. Shutdown and Close end them.
package httpserver
