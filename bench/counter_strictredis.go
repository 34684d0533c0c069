package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

// receiptTTL is the default idempotencyTTL of turns.
const receiptTTL = 10 * time.Minute

// strictRedisCounters writes a receipt with each count, and waits for both replicas. A client may therefore repeat a write.
type strictRedisCounters struct{ redisCounters }

// redisSwapOnce returns the count of an earlier receipt, or else 0 if it has swapped, and -1 if the revision is stale.
// A repeat extends its receipt. That is a write, so WAIT also covers the first attempt, which may have been on another connection.
const redisSwapOnce = `
local receipt = redis.call("GETEX", KEYS[2], "PX", ARGV[3])
if receipt then return tonumber(receipt) end
if (redis.call("GET", KEYS[1]) or "0") ~= ARGV[1] then return -1 end
redis.call("SET", KEYS[1], ARGV[2])
redis.call("SET", KEYS[2], ARGV[2], "PX", ARGV[3])
return 0`

var redisSwapOnceHash = redis.NewScript(redisSwapOnce).Hash()

// write uses WAIT, because WAITAOF needs Redis 7.2. With "appendfsync always", a replica of 7.0 syncs before it confirms.
func (r strictRedisCounters) write(ctx context.Context, key, _, id string, next counterState) (int64, error) {
	pipe := r.client.Pipeline()
	script := pipe.EvalSha(ctx, redisSwapOnceHash, []string{key, key + "/" + id}, next.revision, next.count, receiptTTL.Milliseconds())
	replicas := pipe.Do(ctx, "WAIT", nodes-1, targetDeadline.Milliseconds())
	if _, err := pipe.Exec(ctx); err != nil {
		return 0, err
	}

	result, err := script.Int64()
	switch {
	case err != nil:
		return 0, err
	case result < 0:
		return 0, errStale
	case replicas.Val() != int64(nodes-1):
		return 0, fmt.Errorf("only %v replicas have confirmed the write", replicas.Val())
	case result > 0:
		return 0, &repeatError{count: result}
	}
	return next.count, nil
}

// trustOnly returns the TLS settings of a client that expects a host's certificate from the CA in a file.
func trustOnly(caFile, host string) (*tls.Config, error) {
	text, err := os.ReadFile(caFile)
	if err != nil {
		return nil, err
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate", caFile)
	}
	return &tls.Config{RootCAs: roots, ServerName: host}, nil
}
