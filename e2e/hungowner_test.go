//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestAFrozenOwnerOfDurableKeysIsReplaced freezes an instance of examples/auction in three groups with different health
// checks. Their lots must return with their bids.
func TestAFrozenOwnerOfDurableKeysIsReplaced(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	f, _ := wiredFleet(t, 3)
	f.flags = append(f.flags, "--allow-artifacts")
	f.startAll()
	f.whole()
	f.reachesNewestLevel()

	const allLots = 24 // so that each of two owners has several
	groups := map[string]string{"alone": "", "unchecked": "--min 2 --check none", "checked": "--min 2 --check-http /healthz"}
	for group, flags := range groups {
		deploy := "deploy " + group + " ../examples/auction/auction.py --shard-key path:2 --durable --env DURATION=3600 --host " + group
		f.cli(strings.Fields(deploy + " " + flags)...)
		f.placed(group)
		eventually(t, settleDeadline, "the first bids", func() error {
			return bidOnLots(t.Context(), f.nodes, group, allLots, http.StatusOK, http.StatusConflict)
		})
	}

	for group := range groups {
		st, err := f.any().GroupStatus(t.Context(), group)
		must(t, err)
		must(t, syscall.Kill(st.Instances[0].PID, syscall.SIGSTOP))
	}

	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	awaitLots := func(group string, lots int) {
		began := time.Now()
		for async.Sleep(ctx, time.Second) {
			if bidOnLots(ctx, f.nodes, group, lots, http.StatusConflict) == nil {
				t.Logf("group %s serves its lots again %s after their first request", group, time.Since(began).Round(time.Second))
				return
			}
		}
		t.Errorf("group %s does not serve its lots", group)
	}
	clients.Go(func() { awaitLots("unchecked", allLots) })
	clients.Go(func() { awaitLots("checked", allLots) })

	// Few requests, because the tcp check would fail once they had filled the owner's backlog.
	if bidOnLots(ctx, f.nodes, "alone", 1, http.StatusConflict) == nil {
		t.Fatal("the frozen owner has responded")
	}
	eventually(t, time.Minute, "a finding that names the check", func() error {
		async.Sleep(ctx, time.Second)
		st, err := f.any().Status(ctx)
		if err != nil {
			return err
		}

		status := fmt.Sprintf("%+v", st.Warnings)
		if !strings.Contains(status, "only the requests for one key") || !strings.Contains(status, "passes the health check tcp") {
			return errors.New(status)
		}
		return nil
	})
	awaitLots("alone", 2)

	clients.Wait()
	for _, group := range []string{"alone", "unchecked"} {
		if activity := f.cli("group", "activities", group); !strings.Contains(activity, "which hangs") {
			t.Errorf("the activity of group %s is:\n%s", group, activity)
		}
	}
}

// bidOnLots bids the same amount on some lots at once, through all nodes. It waits less than the proxies do.
func bidOnLots(ctx context.Context, nodes []*node, host string, lots int, want ...int) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()

	errs := make([]error, lots)
	var bidders sync.WaitGroup
	for lot := range errs {
		bidders.Go(func() {
			errs[lot] = bidOn(ctx, fmt.Sprintf("http://%s/lots/%d/bids", nodes[lot%len(nodes)].traffic(), lot), host, want)
		})
	}
	bidders.Wait()
	return errors.Join(errs...)
}

func bidOn(ctx context.Context, url, host string, want []int) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("10"))
	if err != nil {
		return err
	}
	req.Host, req.Close = host, true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	body, err := readAll(resp.Body, nil)
	if err == nil && !slices.Contains(want, resp.StatusCode) {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
