//go:build linux

package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// TestColdShardsLeaveAHotOwner makes one shard of examples/chat hot, through all nodes. It keeps its owner, the owner's
// other rooms move away, and no request fails.
func TestColdShardsLeaveAHotOwner(t *testing.T) {
	full(t)
	c := startChat(t)
	c.during("scaling", func() { c.cli("group", "scale", "chat", "3", "--wait") })

	before := c.roomsByOwner()
	crowded := slices.MaxFunc(before, func(a, b []*fsm.ShardView) int { return len(a) - len(b) })
	hot := crowded[0]
	stopHeat := c.heat(hot)
	defer stopHeat()

	began := time.Now()
	c.during("the moves", func() {
		c.cli("keyspace", "update", "rooms", "--placement", "load")
		eventually(t, 7*time.Minute+settleDeadline, "an owner that has only the hot shard's rooms", func() error {
			async.Sleep(t.Context(), time.Second)
			for _, room := range slices.Concat(c.roomsByOwner()...) {
				if room.Owner == hot.Owner && room.Shard != hot.Shard {
					return fmt.Errorf("it still has shard %d", room.Shard)
				}
			}
			return nil
		})
	})
	top := c.cli("shard", "list", "rooms", "--top", "requests")
	t.Logf("the owner had %d rooms, and was relieved after %s:\n%s", len(crowded), time.Since(began).Round(time.Second), top)

	if now, err := c.any().GetShard(t.Context(), "rooms", hot.Shard); err != nil || now.Epoch != hot.Epoch {
		t.Errorf("the hot shard was %+v, and is %+v: %v", hot, now, err)
	}
	if first := strings.Fields(strings.Split(top, "\n")[1]); first[0] != fmt.Sprint(hot.Shard) || first[1] != hot.Owner {
		t.Errorf("the top shard is %v, want %d of %s", first, hot.Shard, hot.Owner)
	}
	if log := c.cli("logs", "chat", "--access"); !strings.Contains(log, fmt.Sprintf(" shard=%d\n", hot.Shard)) {
		t.Errorf("the access log does not name shard %d:\n%s", hot.Shard, log)
	}

	stopHeat()
	if failures := c.takeFailures(); len(failures) > 0 {
		t.Errorf("%d requests failed: %v", len(failures), failures)
	}
}

// roomsByOwner returns the shard of each room, in one list for each owner.
func (c *chat) roomsByOwner() (lists [][]*fsm.ShardView) {
	c.t.Helper()
	api := c.any()
	defer api.Close()

	for room := range chatRooms {
		shard, err := api.LookupKey(c.t.Context(), "rooms", fmt.Sprint("room-", room))
		must(c.t, err)

		at := slices.IndexFunc(lists, func(list []*fsm.ShardView) bool { return list[0].Owner == shard.Owner })
		if at < 0 {
			lists = append(lists, []*fsm.ShardView{shard})
		} else {
			lists[at] = append(lists[at], shard)
		}
	}
	return lists
}

// heat reads an empty room of a shard through all nodes. It has as many clients as all rooms together, and they pause
// less, so the shard gets at least half of the requests however slow the machine is.
func (c *chat) heat(shard *fsm.ShardView) (stop func()) {
	c.t.Helper()
	api, key := c.any(), ""
	for n := 0; key == ""; n++ {
		found, err := api.LookupKey(c.t.Context(), "rooms", fmt.Sprint("hot-", n))
		must(c.t, err)
		if found.Shard == shard.Shard {
			key = fmt.Sprint("hot-", n)
		}
	}

	ctx, cancel := context.WithCancel(c.t.Context())
	var clients sync.WaitGroup
	for client := range chatRooms {
		clients.Go(func() {
			for async.Sleep(ctx, 100*time.Millisecond) {
				if err := readRoom(c.nodes[client%len(c.nodes)], key); err != nil {
					c.mu.Lock()
					c.failures = append(c.failures, err)
					c.mu.Unlock()
				}
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

func readRoom(n *node, room string) error {
	ctx, cancel := n.ctx(2 * settleDeadline)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.traffic()+"/rooms/"+url.PathEscape(room)+"/messages", http.NoBody)
	if err != nil {
		return err
	}
	resp, err := n.http.Do(req)
	if err != nil {
		return err
	}

	body, err := readAll(resp.Body, nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s responded %s: %s", n.name, resp.Status, body)
	}
	return err
}
