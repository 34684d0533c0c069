package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

// startProfile begins a CPU profile of the node with a --debug-addr. The function that it returns ends the profile,
// and saves it. The length need not be known in advance: net/http/pprof responds as soon as its client stops sending.
func startProfile(addr, file string) (save func() error, err error) {
	c, err := net.DialTimeout("tcp", addr, attemptDeadline)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(c, "GET /debug/pprof/profile?seconds=3600 HTTP/1.1\r\nHost: %s\r\n\r\n", addr); err != nil {
		_ = c.Close()
		return nil, err
	}

	return func() error {
		defer func() { _ = c.Close() }()
		profile, err := endProfile(c.(*net.TCPConn))
		if err != nil {
			return fmt.Errorf("the profile of %s: %w", addr, err)
		}
		return writeProfile(file, profile)
	}, nil
}

// saveHeapProfile saves the live heap of the node with a --debug-addr, after a collection.
func saveHeapProfile(ctx context.Context, addr, file string) error {
	ctx, cancel := context.WithTimeout(ctx, writeDeadline)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/debug/pprof/heap?gc=1", nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}

	profile, err := readProfile(res)
	if err != nil {
		return fmt.Errorf("the heap profile of %s: %w", addr, err)
	}
	return writeProfile(file, profile)
}

func writeProfile(file string, profile []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, profile, 0o644)
}

func endProfile(c *net.TCPConn) ([]byte, error) {
	if err := c.SetDeadline(time.Now().Add(writeDeadline)); err != nil {
		return nil, err
	}
	if err := c.CloseWrite(); err != nil {
		return nil, err
	}

	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return nil, err
	}
	return readProfile(res)
}

func readProfile(res *http.Response) ([]byte, error) {
	defer func() { _ = res.Body.Close() }()

	profile, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", res.StatusCode, profile)
	}
	return profile, err
}
