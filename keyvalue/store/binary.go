package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// DeleteBinary is [Store.Delete] for a key of any bytes.
func (s *Store) DeleteBinary(ctx context.Context, keyspace, key string, condition *uint64) (Value, error) {
	out := s.sendOne(ctx, keyspace, &request{op: opDelete, key: key, condition: condition})
	if out.err != nil || len(out.entries) == 0 {
		return Value{}, out.err
	}
	return valueOf(out.entries[0]), nil
}

// PutBinary is [Store.Put] for a key of any bytes, as Redis clients write them.
func (s *Store) PutBinary(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (Value, error) {
	if len(value) > MaxValue {
		return Value{}, fsm.Errorf(fsm.TooLarge, "", "", "the value is %d bytes long; at most %d are allowed", len(value), MaxValue)
	}

	out := s.sendOne(ctx, keyspace, &request{op: opPut, key: key, value: string(value), ttl: ttl, condition: condition})
	if out.err != nil || len(out.entries) == 0 {
		return Value{}, out.err
	}
	return valueOf(out.entries[0]), nil
}
