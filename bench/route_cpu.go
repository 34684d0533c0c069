package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

// cpuOf runs a load once to warm the proxy up and once to measure, and returns the proxy's processor time
// during the second run.
func (st *stage) cpuOf(ctx context.Context, o *routeOptions, load func(window time.Duration) error) (time.Duration, error) {
	if o.warm > 0 {
		if err := load(o.warm); err != nil {
			return 0, err
		}
	}

	profiled := make(chan error, 1)
	go func() { profiled <- st.saveProfile(ctx, o) }()

	from, fromErr := cpuTime(st.pids)
	loadErr := load(o.window)
	to, toErr := cpuTime(st.pids)
	return to - from, errors.Join(fromErr, loadErr, toErr, <-profiled)
}

// saveProfile records the node's CPU profile for the length of a load, if the stage has a file for one.
func (st *stage) saveProfile(ctx context.Context, o *routeOptions) error {
	if st.profile == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, o.window+attemptDeadline)
	defer cancel()

	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", st.fleet.debug, o.window/time.Second)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()

	profile, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	if err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %d: %s", url, res.StatusCode, profile)
	}

	if err := os.MkdirAll(filepath.Dir(st.profile), 0o755); err != nil {
		return err
	}
	return os.WriteFile(st.profile, profile, 0o644)
}
