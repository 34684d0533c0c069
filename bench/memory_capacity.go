package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"time"
)

// measureCapacity gives durable keys a value and an alarm, until the nodes refuse them for lack of memory.
func measureCapacity(ctx context.Context, o *memoryOptions, r *report, side string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	c, err := startCounterCluster(ctx, &paceline{path: o.binaries[side], args: append([]string{"--store-memory", strconv.Itoa(o.limit)}, patientNodes...)}, self, o.dir)
	if err != nil {
		return err
	}
	defer c.close()

	const leastKeyBytes = 100
	m, err := newManyKeys(ctx, c, o.limit<<20/leastKeyBytes)
	if err != nil {
		return err
	}

	var refused atomic.Int64
	err = spread(fillClients, len(m.counts), func(_, n int) error {
		if ctx.Err() != nil || refused.Load() >= fillClients {
			return ctx.Err()
		}

		failure, isStatus := errors.AsType[*statusError](m.create(n))
		switch {
		case isStatus && failure.status == http.StatusInsufficientStorage:
			refused.Add(1)
		case m.counts[n] == 0: // a saturated machine fails writes, so the nodes count the keys
			return pause(ctx, time.Second)
		}
		return nil
	})

	var status struct {
		Usage struct {
			Keys   int
			Silent []string
		}
	}
	if err := errors.Join(err, c.call(ctx, http.MethodGet, "/v1/keyspaces/"+counterData+"/status", nil, &status)); err != nil {
		return err
	}
	if refused.Load() == 0 || len(status.Usage.Silent) > 0 {
		return fmt.Errorf("%d writes were refused, and these nodes do not respond: %v", refused.Load(), status.Usage.Silent)
	}

	const entriesPerKey = 3 // its head, its value and its alarm
	peak, err := c.cluster.mean((*proc).peakMiB)
	r.add(side, key{"capacity", fmt.Sprintf("durable keys in %d MiB", o.limit), "", median}, float64(status.Usage.Keys/entriesPerKey))
	r.add(side, key{"capacity", "most RSS of a node meanwhile", "MiB", median}, peak)
	return err
}
