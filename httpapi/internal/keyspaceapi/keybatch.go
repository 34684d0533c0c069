package keyspaceapi

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

func (h *Handlers) keyBatchRoute() *api.Route {
	return &api.Route{
		ID: "import-keys", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/import", Tag: "keys",
		Summary: "Write up to 1,000 keys, each of which succeeds or fails on its own",
		Access:  api.Viewer, Data: api.DataWrite, Body: client.KeyBatch{}, Answer: client.KeyBatchResult{}, Handle: h.withKeys(h.importKeys),
	}
}

func (h *Handlers) importKeys(ctx context.Context, c *api.Call, keys Keys) error {
	age, err := keyAge(ctx, c, keys)
	if err != nil {
		return err
	}

	release := h.reserveBuffer(ctx, c)
	defer release()

	var batch client.KeyBatch
	if err := c.Body(&batch, nil); err != nil {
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
	for k, err := range keys.PutMany(ctx, c.Param("keyspace"), puts, condition) {
		switch {
		case err == nil:
			result.Written++
		case api.IsExisting(err):
			result.Skipped++
		default:
			result.Failed = append(result.Failed, k)
			if result.Problem == nil {
				result.Problem = c.Problem(err)
			}
		}
	}

	c.Stale = age
	return c.JSON(http.StatusOK, result)
}

func putsOf(items []client.BatchKey) ([]store.Put, error) {
	if len(items) == 0 || len(items) > client.MaxBatchKeys {
		return nil, api.InvalidField("body", "", "items", fmt.Sprintf("must have 1 to %d keys", client.MaxBatchKeys))
	}

	puts := make([]store.Put, len(items))
	seen := make(map[string]bool, len(items))
	for k, item := range items {
		if item.Base64 == nil {
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.base64", k), `is required; write "" for an empty value`)
		}

		key, keyErr := base64.StdEncoding.DecodeString(item.KeyBase64)
		value, valueErr := base64.StdEncoding.DecodeString(*item.Base64)
		switch {
		case keyErr != nil || len(key) == 0 || len(key) > fsm.MaxKey:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.keyBase64", k), fmt.Sprintf("must be 1 to %d bytes in base64", fsm.MaxKey))
		case seen[string(key)]:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.keyBase64", k), "is in the batch twice")
		case valueErr != nil:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.base64", k), "must be base64")
		case item.TTL < 0:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.ttl", k), "must not be negative")
		}
		puts[k] = store.Put{Key: string(key), Value: string(value), TTL: item.TTL.Std()}
		seen[puts[k].Key] = true
	}
	return puts, nil
}
