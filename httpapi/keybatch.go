package httpapi

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// batchKeys is a [Keys] that writes many keys at once.
type batchKeys interface {
	PutMany(ctx context.Context, keyspace string, puts []store.Put, condition *uint64) []error
}

var _ batchKeys = (*store.Store)(nil)

func keyBatchRoute() *route {
	return &route{
		id: "import-keys", method: http.MethodPost, path: "/v1/keyspaces/{keyspace}/import", tag: "keys",
		summary: "Write up to 1,000 keys, each of which succeeds or fails on its own",
		access:  Viewer, data: dataWrite, body: client.KeyBatch{}, answer: client.KeyBatchResult{}, handle: withKeys(importKeys),
	}
}

func importKeys(ctx context.Context, c *call, keys Keys) error {
	age, err := c.keyAge(ctx, keys)
	if err != nil {
		return err
	}
	many, isOffered := keys.(batchKeys)
	if !isOffered || c.s.cfg.Cluster.State().Level() < fsm.LevelOperations {
		return fsm.Errorf(fsm.NotOffered, "cluster", "", "cannot write batches of keys until every node is upgraded").WithHint("write the keys one by one")
	}

	release := c.reserveBuffer(ctx)
	defer release()

	var batch client.KeyBatch
	if err := c.body(&batch, nil); err != nil {
		return err
	}
	puts, err := putsOf(batch.Items)
	if err != nil {
		return err
	}
	var condition *uint64
	if !batch.Overwrite {
		condition = new(uint64)
	}

	var result client.KeyBatchResult
	for k, err := range many.PutMany(ctx, c.param("keyspace"), puts, condition) {
		switch {
		case err == nil:
			result.Written++
		case isExisting(err):
			result.Skipped++
		default:
			result.Failed = append(result.Failed, k)
			if result.Problem == nil {
				result.Problem = c.problem(err)
			}
		}
	}

	c.stale = age
	return c.json(http.StatusOK, result)
}

// isExisting reports whether a write failed because its key must not exist.
func isExisting(err error) bool {
	e, is := errors.AsType[*fsm.Error](err)
	return is && e.Kind == fsm.Conflict && e.Message == "exists already"
}

func putsOf(items []client.BatchKey) ([]store.Put, error) {
	if len(items) == 0 || len(items) > client.MaxBatchKeys {
		return nil, invalidField("body", "", "items", fmt.Sprintf("must have 1 to %d keys", client.MaxBatchKeys))
	}

	puts := make([]store.Put, len(items))
	for k, item := range items {
		if item.Base64 == nil {
			return nil, invalidField("body", "", fmt.Sprintf("items.%d.base64", k), `is required; write "" for an empty value`)
		}

		key, keyErr := base64.StdEncoding.DecodeString(item.KeyBase64)
		value, valueErr := base64.StdEncoding.DecodeString(*item.Base64)
		switch {
		case keyErr != nil || len(key) == 0 || len(key) > fsm.MaxKey:
			return nil, invalidField("body", "", fmt.Sprintf("items.%d.keyBase64", k), fmt.Sprintf("must be 1 to %d bytes in base64", fsm.MaxKey))
		case valueErr != nil:
			return nil, invalidField("body", "", fmt.Sprintf("items.%d.base64", k), "must be base64")
		case item.TTL < 0:
			return nil, invalidField("body", "", fmt.Sprintf("items.%d.ttl", k), "must not be negative")
		}
		puts[k] = store.Put{Key: string(key), Value: string(value), TTL: item.TTL.Std()}
	}
	return puts, nil
}
