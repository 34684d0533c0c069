package durablecmd

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// keyEraser deletes the keys that `durable erase` names, and has the cluster record that.
type keyEraser struct {
	out                     *output.Printer
	c                       *client.Client
	group                   string
	discards, allowsMissing bool

	// erased counts the keys that it has erased. It has skipped those in missing, which may be misspelled.
	erased  int
	missing []string
	// named has the keys for the nodes' histories of turns. It is empty if the nodes must clear those.
	named client.ErasureRequest
}

// run stops at the first key whose deletion fails. A missing key does not stop it.
func (e *keyEraser) run(ctx context.Context, keys []string) error {
	if err := e.checkArgs(keys); err != nil {
		return err
	}

	earlier, err := findErased(ctx, e.c, e.group, keys, time.Time{}, 0)
	if err != nil {
		return err
	}

	if len(keys) <= durablekeys.MaxRepairs {
		for _, key := range keys { // one without data may still have turns
			e.named.KeysBase64 = append(e.named.KeysBase64, base64.StdEncoding.EncodeToString([]byte(key)))
		}
	}

	for n, key := range keys {
		needsData := !e.allowsMissing && !earlier.has[key]
		if needsData && e.hasNoData(ctx, key) {
			e.missing = append(e.missing, key)
			e.out.Notef("warning: skipped key %s, which has no data", output.Abbreviate(key))
			continue
		}

		if err := e.erase(ctx, key); err != nil {
			e.out.Notef("cannot delete key %s, after %d of %s; nothing is erased yet", output.Abbreviate(key), n, format.Count(len(keys), "key"))
			return err
		}
		e.erased++
	}
	return nil
}

func (e *keyEraser) checkArgs(keys []string) error {
	switch {
	case e.discards && len(keys) == 0:
		return exit.Usagef("--discard-messages needs a key")
	case e.allowsMissing && len(keys) == 0:
		return exit.Usagef("--allow-missing needs a key")
	}

	for _, key := range keys {
		if err := durablekeys.CheckKey(key); err != nil {
			return exit.Usagef("%v", err)
		}
	}
	return nil
}

// hasNoData reports whether a key is known to have nothing at all. A damaged key cannot be read, and must stay erasable.
func (e *keyEraser) hasNoData(ctx context.Context, key string) bool {
	k, err := e.c.GetDurableKey(ctx, e.group, key, "", client.WithLimit(1), client.WithFilter("empty", "true"))
	return err == nil && k.Alarm == nil && !k.Paused && k.Count+k.Tasks+k.Listeners+k.Receipts+k.Messages == 0
}

func (e *keyEraser) erase(ctx context.Context, key string) error {
	removed, err := deleteKey(ctx, e.c, e.group, key, durablekeys.Erase, nil, e.discards)
	if err != nil {
		return err
	}

	if removed.Keys > 0 {
		e.out.Notef("deleted key %s", output.Abbreviate(key))
	} else {
		e.out.Notef("key %s had no values and no alarm; its erasure is recorded", output.Abbreviate(key))
	}
	if removed.IsPaused {
		e.out.Notef("warning: key %s stays paused, and its name stays stored, until `paceline durable resume`", output.Abbreviate(key))
	}
	return nil
}

// checkNoneMissing fails if run has skipped a key.
func (e *keyEraser) checkNoneMissing() error {
	if len(e.missing) == 0 {
		return nil
	}

	message := "has no data, and was not erased before"
	if len(e.missing) > 1 {
		message += fmt.Sprintf("; the same is true of %d more", len(e.missing)-1)
	}
	hint := "check its spelling. If it was deleted earlier, add --allow-missing, so that no restore brings it back"
	if e.erased > 0 {
		hint = "the other keys were erased; " + hint
	}
	return fsm.Errorf(fsm.NotFound, "", "", "key %.100q %s", e.missing[0], message).WithHint("%s", hint)
}
