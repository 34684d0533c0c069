package client

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// WaitKey blocks until a key has another revision than the given one, and returns it as [Client.GetKey] does. In the
// argument and in the result, the revision 0 stands for a key that does not exist. It continues at another node when
// one fails, and ends with ctx or with an error that lasts. Of several quick changes, it may see only the last.
func (c *Client) WaitKey(ctx context.Context, keyspace, key string, revision uint64, opts ...Option) ([]byte, KeyInfo, error) {
	opts = append(slices.Clip(opts), WithIndex(revision, watchWait))
	for {
		value, info, err := c.GetKey(ctx, keyspace, key, opts...)
		if isMissingKey(err) {
			info, err = KeyInfo{Key: key}, nil
		}
		if err != nil || info.Revision != revision {
			return value, info, err
		}
	}
}

// isMissingKey tells a key that does not exist from a keyspace that does not.
func isMissingKey(err error) bool {
	p, isProblem := errors.AsType[*Problem](err)
	return isProblem && p.Code == fsm.NotFound && strings.HasPrefix(p.Detail, "key ")
}
