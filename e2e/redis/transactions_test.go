package redis_test

import (
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
)

// Clients at three nodes move money between two keys of a keyspace with one shard, and announce each transfer.
func TestTransactionsAndMessagesAcrossNodes(t *testing.T) {
	const transfers = 20 // of each client
	ctx, nodes := t.Context(), start(t, 3)
	eventually(t, "creating the keyspace", func() error {
		address := fmt.Sprintf("http://127.0.0.1:%d", nodes[0].Base)
		out, err := exec.Command(binary, "keyspace", "create", "bank", "--database", "1", "--endpoint", address).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})

	var clients []*redis.Client
	for _, n := range nodes {
		c := redis.NewClient(&redis.Options{Addr: fmt.Sprintf("127.0.0.1:%d", n.Base+5), DB: 1, ReadTimeout: patience})
		t.Cleanup(func() { _ = c.Close() })
		eventually(t, "a write", func() error { return c.MSet(ctx, "alice", 1000, "bob", 0).Err() })
		clients = append(clients, c)
	}
	subscription := clients[2].Subscribe(ctx, "balances")
	defer subscription.Close() //nolint:errcheck // the test is over
	if _, err := subscription.ReceiveTimeout(ctx, patience); err != nil {
		t.Fatal(err)
	}

	transfer := func(tx *redis.Tx) error {
		balance, err := tx.Get(ctx, "alice").Int()
		if err != nil {
			return err
		}
		_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.Set(ctx, "alice", balance-1, 0)
			p.Incr(ctx, "bob")
			p.Publish(ctx, "balances", balance-1)
			return nil
		})
		return err
	}
	var wg sync.WaitGroup
	for _, c := range clients {
		wg.Go(func() {
			for done, tries := 0, 0; done < transfers && tries < 100*transfers; tries++ {
				switch err := c.Watch(ctx, transfer, "alice"); {
				case err == nil:
					done++
				case !errors.Is(err, redis.TxFailedErr) && !redis.HasErrorPrefix(err, "EXECABORT") && !redis.IsClusterDownError(err):
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()

	if got := fmt.Sprint(clients[0].MGet(ctx, "alice", "bob").Val()); got != "[940 60]" {
		t.Errorf("the balances are %s", got)
	}
	announced := map[string]bool{}
	for range len(clients) * transfers {
		m, err := subscription.ReceiveTimeout(ctx, patience)
		if err != nil {
			t.Fatalf("after %d messages: %v", len(announced), err)
		}
		announced[m.(*redis.Message).Payload] = true
	}
	if len(announced) != len(clients)*transfers {
		t.Errorf("only these balances were announced: %v", announced)
	}
}
