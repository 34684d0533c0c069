//go:build linux

package apps_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// grpcClient is testdata/grpc_calls.py, which makes all calls on one channel of grpcio.
type grpcClient struct {
	input   io.Writer
	exited  <-chan struct{}
	results sync.Map // by request ID, a chan string
}

func startGRPCClient(c *cluster, address string) *grpcClient {
	output, stdout, err := os.Pipe()
	must(c.t, err)

	cmd := exec.Command("/usr/bin/python3", "testdata/grpc_calls.py", filepath.Join(c.dir, "examples/grpc"), address)
	cmd.Stdout = stdout
	input, err := cmd.StdinPipe()
	must(c.t, err)

	g := &grpcClient{input: input, exited: c.start("grpc-client", cmd).Exited()}
	must(c.t, stdout.Close())
	go g.readResults(output)
	return g
}

func (g *grpcClient) readResults(output io.ReadCloser) {
	defer output.Close()

	lines := bufio.NewScanner(output)
	for lines.Scan() {
		id, result, _ := strings.Cut(lines.Text(), " ")
		waiter, ok := g.results.LoadAndDelete(id)
		if ok {
			waiter.(chan string) <- result
		}
	}
}

// call returns a sender that runs a function of the script.
func call(function string) sender {
	return func(ctx context.Context, c *caller, id string) error {
		g := c.load.grpc
		waiter := make(chan string, 1)
		g.results.Store(id, waiter)

		_, err := fmt.Fprintln(g.input, function, id)
		if err != nil {
			return err
		}

		select {
		case result := <-waiter:
			if result != "ok" {
				return errors.New(result)
			}
			return nil
		case <-g.exited:
			return errors.New("the gRPC client has exited")
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
