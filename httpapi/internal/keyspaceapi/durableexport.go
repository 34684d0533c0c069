package keyspaceapi

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// exportLineBytes is about the size of the keys and values in one line.
const exportLineBytes = 512 << 10

func (h *DurableHandlers) exportDurableKeys(ctx context.Context, c *api.Call, keys Keys) error {
	k, err := keys.Keyspace(ctx, c.Param("keyspace"))
	if err != nil {
		return err
	}
	if err := checkDurableData(k); err != nil {
		return err
	}

	prefix := c.Query.Get("prefix")
	x := &export{keys: keys, read: keys.ReadDurableShard, prefix: prefix}
	a := Assembler{gatherer: entries.Gatherer{Selects: func(key string) bool { return strings.HasPrefix(key, prefix) }}}

	c.Complete, c.Stale = true, api.Ageless
	return c.Stream(func(out *api.Stream) error {
		lines := durableLines{out: out, group: k.Durable, before: c.Cluster().State()}
		a.Take = lines.add
		x.take, x.endShard = a.Add, a.flush
		if err := x.run(out.Ctx, k); err != nil {
			lines.page.Problem = c.Problem(err)
		} else {
			lines.page.Done = true
		}
		return lines.flush()
	})
}

// Assembler passes on the whole keys of a shard, whose entries come in their order. It passes each on once the next one begins,
// because a shard may be larger than memory.
type Assembler struct {
	gatherer entries.Gatherer
	// Take receives each whole key.
	Take    func(*durablekeys.Whole) error
	lastKey string
}

// Add accepts the next page of the shard.
func (a *Assembler) Add(page []*store.Entry) error {
	for _, e := range page {
		if key, _ := entries.RoleOf(e.Key); key != a.lastKey {
			a.lastKey = key
			if err := a.flush(); err != nil {
				return err
			}
		}
		a.gatherer.Add(e.Key, e.Value)
	}
	return nil
}

func (a *Assembler) flush() error { return a.gatherer.Flush(a.Take) }

// durableLines packs keys into the lines of an export.
type durableLines struct {
	out   *api.Stream
	page  client.DurableExportPage
	bytes int
	group string
	// before precedes the reading of all keys, so their values are newer than its erasures.
	before *fsm.State
}

func (l *durableLines) add(w *durablekeys.Whole) error {
	if !w.Exists() {
		return nil
	}

	item := client.DurableState{DurableKey: viewWholeKey(w), Values: []client.DurableValue{}}
	if l.before.Level() >= fsm.LevelLoad { // until then, the cluster may return to 0.9.0, whose import refuses the field
		item.AfterErasure = l.before.LastErasure(l.group, w.Key)
	}

	l.bytes += len(w.Key)
	for n, v := range w.Values {
		item.Values = append(item.Values, client.DurableValue{Name: v.Name, JSON: string(v.JSON)})
		l.bytes += len(v.Name) + len(v.JSON)
		if l.bytes < exportLineBytes || n == len(w.Values)-1 {
			continue
		}

		part := item
		part.Next = api.CursorOf(v.Name)
		l.page.Items = append(l.page.Items, part)
		if err := l.flush(); err != nil {
			return err
		}
		item.Values = nil
	}

	item.Index = viewIndexEntries(w.Index)
	for _, e := range w.Index {
		l.bytes += len(e.Index) + len(e.Key) + len(e.At) + len(e.Body)
	}

	l.page.Items = append(l.page.Items, item)
	if l.bytes < exportLineBytes {
		return nil
	}
	return l.flush()
}

func (l *durableLines) flush() error {
	line, err := json.Marshal(l.page)
	if err != nil {
		return err
	}

	l.page.Items, l.bytes = nil, 0
	return l.out.WriteLines(append(line, '\n'))
}

func viewWholeKey(w *durablekeys.Whole) client.DurableKey {
	view := client.DurableKey{Key: w.Key, KeyBase64: base64UnlessText(w.Key), Revision: w.Revision, Count: len(w.Values)}
	for _, v := range w.Values {
		view.Bytes += len(v.Name) + len(v.JSON)
	}
	if !w.Alarm.IsZero() {
		view.Alarm = &client.DurableAlarm{At: w.Alarm}
	}
	return view
}
