package sample

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

// hoardBytes is what the fault "hoard" takes.
const hoardBytes = 256 << 20

// The fault "flaky" fails one request in flakyEvery, and "slow" delays each. Both pass the health check.
const (
	flakyEvery = 5
	slowDelay  = 80 * time.Millisecond
)

// misbehave prints $SAMPLE_GREETING and acts out $SAMPLE_FAULT, for those who try out how failures
// are handled: "exit", "deaf", "ignore-term" or "hoard". It reports whether the application goes on to serve.
func misbehave(ctx context.Context, env func(string) string, out io.Writer) bool {
	fault := env("SAMPLE_FAULT")
	if fault == "ignore-term" {
		signal.Ignore(syscall.SIGTERM)
	}
	if greeting := env("SAMPLE_GREETING"); greeting != "" {
		_, _ = fmt.Fprintln(out, greeting)
	}
	if fault == "hoard" {
		hoard := bytes.Repeat([]byte{1}, hoardBytes)
		context.AfterFunc(ctx, func() { runtime.KeepAlive(hoard) })
	}
	if fault == "deaf" { // it never listens
		<-ctx.Done()
	}
	return fault != "exit" && fault != "deaf"
}
