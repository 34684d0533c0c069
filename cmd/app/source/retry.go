package source

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"slices"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// maxRetried bounds the keys that a new version retries at once. Those of others wait for their next try.
const maxRetried = 1000

// retry is a key whose alarm, task, result or sent message has failed.
type retry struct {
	key string
	// group is that of a message's sender; "" for the program's own.
	group           string
	isAlarm, isTask bool
}

// retries remembers failed alarms and messages. They back off for up to a minute, but a save may have fixed their handler.
type retries struct {
	mu   sync.Mutex
	open map[retry]struct{}
}

// note remembers a turn if it is a failed alarm or message.
func (r *retries) note(o turns.Outcome) {
	if o.Err == nil && (o.Status == 0 || o.Status/100 == 2) {
		return
	}

	switch c := o.Cause; c.Kind {
	case "alarm":
		r.add(retry{key: o.Key, isAlarm: true})
	case "message":
		r.add(retry{key: c.From, group: c.FromGroup})
	case durablekeys.KindTask, durablekeys.KindResult:
		r.add(retry{key: o.Key, isTask: true})
	}
}

func (r *retries) add(item retry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.open) < maxRetried {
		r.open[item] = struct{}{}
	}
}

func (r *retries) take() []retry {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer clear(r.open)
	return slices.Collect(maps.Keys(r.open))
}

// makeDue has the cluster deliver all that has failed now. If ctx ends, the next version retries the rest.
func (r *retries) makeDue(ctx context.Context, c *client.Client, group string) {
	for _, item := range r.take() {
		item.makeDue(ctx, c, cmp.Or(item.group, group))
		if ctx.Err() != nil {
			r.add(item)
		}
	}
}

// makeDue ignores errors: the next try comes anyway.
func (r retry) makeDue(ctx context.Context, c *client.Client, group string) {
	change := client.DurableChange{KeyBase64: base64.StdEncoding.EncodeToString([]byte(r.key)), Action: string(durablekeys.RetryMessages)}
	if r.isTask {
		change.Action = string(durablekeys.RetryTasks)
	}
	if r.isAlarm {
		state, err := c.GetDurableKey(ctx, group, r.key, "")
		if err != nil || state.Alarm == nil || state.Alarm.Failures == 0 { // a newer alarm must not ring early
			return
		}
		change.Action, change.IfRevision = string(durablekeys.RingAlarm), &state.Revision
	}
	c.ChangeDurableKeys(ctx, group, change)
}
