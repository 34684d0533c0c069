package setasidecmd

import (
	"context"
	"encoding/base64"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/durablecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

const (
	writers = 16
	// retryPause is the time before a failed write is repeated, and retryPatience how long that goes on.
	retryPause    = 200 * time.Millisecond
	retryPatience = time.Minute
	// progressEvery is the number of keys between two reports of progress.
	progressEvery = 1000
)

// writeBack gives keys their saved versions, unless their live revisions have changed since the comparison.
func (r *result) writeBack(ctx context.Context, out *output.Printer, c *client.Client, k *fsm.Keyspace, keys []client.SetAsideKey, allowed consent) error {
	defer out.Progress("")
	for part := range slices.Chunk(keys, progressEvery) {
		out.Progress("restored %d of %d keys", r.Restored, len(keys))

		var written, refused int
		var err error
		if k.IsDurable() {
			importer := &durablecmd.Importer{Client: c, Group: k.Durable, IncludesErased: allowed.erased}
			err = writeDurable(ctx, importer, part)
			written, refused = importer.Replaced, importer.Skipped
			r.Erased += len(importer.Erased)
			for _, key := range importer.Erased {
				out.Notef("left out the erased key %s", output.Abbreviate(key))
			}
		} else {
			written, refused, err = writeOrdinary(ctx, c, k, part)
		}

		r.Restored += written
		r.WrittenMeanwhile += refused
		if err != nil {
			return err
		}
	}
	return nil
}

// writeOrdinary writes up to [writers] keys at a time, and stops at the first error.
func writeOrdinary(ctx context.Context, c *client.Client, k *fsm.Keyspace, keys []client.SetAsideKey) (restored, refused int, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var written, left atomic.Int64
	var wg sync.WaitGroup
	for first := range writers {
		wg.Go(func() {
			for n := first; n < len(keys) && ctx.Err() == nil; n += writers {
				switch err := writeUntilKnown(ctx, c, k, &keys[n]); client.CodeOf(err) {
				case "":
					written.Add(1)
				case fsm.StaleRevision:
					left.Add(1)
				default:
					cancel(err)
				}
			}
		})
	}
	wg.Wait()
	return int(written.Load()), int(left.Load()), context.Cause(ctx)
}

// writeUntilKnown repeats a write while the cluster is unavailable or the outcome is unknown. Its condition makes that safe.
func writeUntilKnown(ctx context.Context, c *client.Client, k *fsm.Keyspace, key *client.SetAsideKey) error {
	for began := time.Now(); ; {
		err := writeKey(ctx, c, k, key)
		switch client.CodeOf(err) {
		case fsm.UnknownOutcome, client.CodeUnreachable, client.CodeTimeout, fsm.NoLeader, fsm.Unavailable:
			if time.Since(began) < retryPatience && async.Sleep(ctx, retryPause) {
				continue
			}
		}
		return err
	}
}

func writeKey(ctx context.Context, c *client.Client, k *fsm.Keyspace, key *client.SetAsideKey) error {
	name := base64.RawURLEncoding.EncodeToString([]byte(exactKey(key)))
	opts := []client.Option{client.WithFilter("keyEncoding", "base64url")}
	switch {
	case k.Multi(): // it has no conditions
	case key.Live == nil:
		opts = append(opts, client.IfAbsent())
	default:
		opts = append(opts, client.IfRevision(key.Live.Revision))
	}

	saved := key.Saved
	if saved == nil {
		return command.IgnoreNotFound(c.DeleteKey(ctx, k.Name, name, opts...))
	}

	value, err := base64.StdEncoding.DecodeString(saved.Base64)
	if err != nil {
		return err
	}
	ttl := time.Duration(0)
	if !saved.ExpiresAt.IsZero() { // one that has expired since the comparison must still end the older value
		ttl = max(time.Until(saved.ExpiresAt), time.Millisecond)
	}
	_, err = c.PutKey(ctx, k.Name, name, append(value, saved.Value...), ttl, opts...)
	return err
}
