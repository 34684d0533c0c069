package httpapi_test

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	shardstore "github.com/pacelinehq/paceline/keyvalue/store"
)

// lastingKeys has one key, with the latest expiry time that a Redis client can set.
type lastingKeys struct{ httpapitest.Keys }

func (lastingKeys) Keyspace(context.Context, string) (*fsm.Keyspace, error) {
	return &fsm.Keyspace{Name: "orders", Shards: 1}, nil
}

func (lastingKeys) ReadShard(_ context.Context, _ *fsm.Keyspace, _ int, _ string, take func([]*shardstore.Entry) error) error {
	return take([]*shardstore.Entry{{Key: "k", Number: 1, At: math.MaxInt64}})
}

func (lastingKeys) List(context.Context, string, string, string, int) ([]shardstore.Value, bool, error) {
	return []shardstore.Value{{Key: "k", Revision: 1, Expires: time.UnixMilli(math.MaxInt64)}}, false, nil
}

func (lastingKeys) PutBinary(context.Context, string, string, []byte, time.Duration, *uint64) (shardstore.Value, error) {
	return shardstore.Value{}, nil
}

func TestExpiryBeyondWhatJSONHolds(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.Keys = lastingKeys{} })

	for _, path := range []string{"export", "keys"} {
		w := a.do("GET", "/v1/keyspaces/orders/"+path, "")
		if !strings.Contains(w.Body.String(), `"expiresAt":"9999-12-31T23:59:59Z"`) {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

// binaryKeys has a key that only a Redis client can write, and one that is text.
type binaryKeys struct{ lastingKeys }

func (binaryKeys) List(context.Context, string, string, string, int) ([]shardstore.Value, bool, error) {
	return []shardstore.Value{{Key: "odd\xff\x00", Revision: 1}, {Key: "text", Revision: 2}}, false, nil
}

func TestListHasTheBytesOfABinaryKey(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.Keys = binaryKeys{} })

	body := a.do("GET", "/v1/keyspaces/orders/keys", "").Body.String()
	if !strings.Contains(body, `"keyBase64":"b2Rk/wA="`) || strings.Count(body, "keyBase64") != 1 {
		t.Error(body)
	}
}
