package redis_test

import (
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestARefusedTransactionChangesNothing(t *testing.T) {
	ctx, c := t.Context(), start(t, 1)[0].client(t)
	_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, "hits").Err() })
	if !redis.HasErrorPrefix(err, "EXECABORT") {
		t.Errorf("the transaction returns %v", err)
	}

	// The pool hands out the same connection again.
	if hits, err := c.Incr(ctx, "hits").Result(); hits != 1 || err != nil {
		t.Errorf("the first increment after it returns %d, %v", hits, err)
	}
}
