package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// diskCluster runs the counter with large values on nodes that each have diskNodeMiB, including their page cache.
type diskCluster struct {
	*counterCluster
	keys   int
	limits []*harness.MemoryLimit
}

// startDiskCluster starts a binary, and imports so many keys.
func startDiskCluster(ctx context.Context, o *durableOptions, binary string, keys int) (_ *diskCluster, err error) {
	c := &diskCluster{keys: keys}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.checkNoKills())
			c.close()
		}
	}()

	for range nodes {
		limit, err := harness.NewMemoryLimit("paceline-bench-"+rand.Text(), diskNodeMiB)
		if err != nil {
			return nil, err
		}
		c.limits = append(c.limits, limit)
	}

	system := o.paceline
	system.hasLargeValues, system.limits = true, c.limits
	if system.path, err = filepath.Abs(binary); err != nil {
		return nil, err
	}
	if c.counterCluster, err = startCounterCluster(ctx, &system, o.self, o.dir); err != nil {
		return nil, err
	}

	began := time.Now()
	batches := (keys + importBatch - 1) / importBatch
	if err := spread(importClients, batches, func(client, n int) error { return c.importBatch(ctx, client%nodes, n) }); err != nil {
		return nil, err
	}
	o.log("  %d keys are stored after %s", keys, time.Since(began).Round(time.Second))
	return c, nil
}

func (c *diskCluster) close() {
	if c.counterCluster != nil {
		c.counterCluster.close()
	}
	for _, limit := range c.limits {
		_ = limit.Remove()
	}
}

func (c *diskCluster) checkNoKills() (err error) {
	for _, limit := range c.limits {
		err = errors.Join(err, limit.CheckNoKills())
	}
	return err
}

func (c *diskCluster) dataMiB() float64 { return float64(c.keys) * largeValueBytes / (1 << 20) }

// importBatch sends one request as `paceline durable import` does. It repeats that while the receipts of earlier ones fill the memory.
func (c *diskCluster) importBatch(ctx context.Context, node, batch int) error {
	var items [][]byte
	for n := batch * importBatch; n < min(c.keys, (batch+1)*importBatch); n++ {
		key := counterKey(n)
		items = append(items, fmt.Appendf(nil, `{"key":%q,"id":"import","action":"replace","values":[{"name":"data","json":"\"%s\""}]}`, key, largeValue(key, 0)))
	}
	body := json.RawMessage(fmt.Appendf(nil, `{"items":[%s]}`, bytes.Join(items, []byte(","))))

	return awaitWithin(ctx, importPatience, 2*time.Second, "an import", func() error {
		var results struct {
			Items []struct {
				Problem *struct{ Code, Detail string }
			}
		}
		err := callAPI(ctx, &http.Client{Timeout: churnDeadline}, c.cluster.endpoints[node], http.MethodPost, "/v1/keyspaces/"+counterData+"/durable-changes", body, &results)
		for _, result := range results.Items {
			if result.Problem != nil {
				return fmt.Errorf("%s: %s", result.Problem.Code, result.Problem.Detail)
			}
		}
		return err
	})
}

// awaitFewReceipts waits until most receipts of the import have expired, because deleting them takes CPU time.
func (c *diskCluster) awaitFewReceipts(ctx context.Context) error {
	return awaitWithin(ctx, bulkDeadline, 2*time.Second, "the receipts to expire", func() error {
		var counts struct {
			Items []struct {
				Receipts int
				Partial  bool
			}
		}
		err := c.call(ctx, http.MethodGet, "/v1/durable-counts", nil, &counts)
		if err == nil && (len(counts.Items) != 1 || counts.Items[0].Partial || counts.Items[0].Receipts > 2*readKeys) {
			return fmt.Errorf("the counts are %+v", counts.Items)
		}
		return err
	})
}

// takeTurns replaces the values of random ones among the first keys.
func (c *diskCluster) takeTurns(ctx context.Context, turns, keys int) error {
	return spread(saturationConns, turns, func(client, _ int) error {
		return errors.Join(ctx.Err(), c.add(client, counterKey(mathrand.N(keys))))
	})
}

// run runs a command in the cluster's directory, and discards its output.
func (c *diskCluster) run(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, bulkDeadline)
	defer cancel()

	var errs bytes.Buffer
	cmd := exec.CommandContext(ctx, c.cluster.binary(), append(args, "--endpoint", c.cluster.endpoints[c.api])...)
	cmd.Dir, cmd.Env = c.cluster.dir, harness.Environment()
	cmd.Stdout, cmd.Stderr = io.Discard, &errs
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("paceline %v: %w: %s", args, err, &errs)
	}
	return nil
}
