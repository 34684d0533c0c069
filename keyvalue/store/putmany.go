package store

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Put is one write of [Store.PutMany]. Its key may be any bytes.
type Put struct {
	Key, Value string
	TTL        time.Duration
}

// PutMany writes keys with one call to each node, and returns the error of each. The writes succeed or fail one by one.
func (s *Store) PutMany(ctx context.Context, keyspace string, puts []Put, condition *uint64) []error {
	errs := make([]error, len(puts))
	var requests []*request
	var places []int
	for k, p := range puts {
		if len(p.Value) > MaxValue {
			errs[k] = fsm.Errorf(fsm.TooLarge, "", "", "the value is %d bytes long; at most %d are allowed", len(p.Value), MaxValue)
			continue
		}
		requests = append(requests, &request{op: opPut, key: p.Key, value: p.Value, ttl: p.TTL, condition: condition})
		places = append(places, k)
	}
	if len(requests) == 0 {
		return errs
	}

	replies := make([]reply, len(requests))
	s.send(ctx, keyspace, requests, replies)
	for k, out := range replies {
		errs[places[k]] = out.err
	}
	return errs
}
