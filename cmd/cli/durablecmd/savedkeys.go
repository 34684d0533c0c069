package durablecmd

import (
	"context"
	"errors"
	"io"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/fsm"
)

// savedKeys are the durable keys of a group in a verified backup.
type savedKeys struct {
	file                  io.ReadSeekCloser
	recoveryKey, keyspace string
	contents              *archive.Contents
}

// openSavedKeys verifies the whole file, because only its end shows which sections count.
func openSavedKeys(ctx context.Context, env *command.Env, path, keyFile, group string) (*savedKeys, error) {
	opened, key, err := env.In.OpenBackup(path, keyFile)
	if err != nil {
		return nil, err
	}

	file, canSeek := opened.(io.ReadSeekCloser)
	if canSeek {
		_, err = file.Seek(0, io.SeekStart)
	}
	if !canSeek || err != nil {
		_ = opened.Close()
		return nil, &exit.UsageError{Text: "the backup is read several times, so it cannot come from a pipe", Hint: "save it as a file first"}
	}

	b := &savedKeys{file: file, recoveryKey: key, keyspace: fsm.DurableDataName(group)}
	stop := context.AfterFunc(ctx, b.close) // which ends the read
	defer stop()

	b.contents, err = archive.Verify(file, key, func(p client.BackupProgress) { env.Out.Progress("%s", p.Step) })
	env.Out.Progress("")
	if err == nil {
		err = b.check(group)
	}
	if err != nil {
		b.close()
		return nil, errors.Join(ctx.Err(), err)
	}
	return b, nil
}

func (b *savedKeys) close() { _ = b.file.Close() }

func (b *savedKeys) check(group string) error {
	k, exists := b.contents.Keyspace(b.keyspace)
	if exists && k.Durable == group && b.contents.Has(archive.Keyspace+b.keyspace) {
		return nil
	}
	return fsm.Errorf(fsm.NotFound, "backup", b.contents.Summary.ID, "has no durable keys of group %s", group).
		WithHint("`paceline backup verify` lists its keyspaces, and those that were left out")
}

// read passes the selected keys to take. It keeps those of one shard in memory, because its entries are not in key order.
func (b *savedKeys) read(ctx context.Context, selects func(key string) bool, take func(*durablekeys.Whole) error) error {
	if _, err := b.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	r, err := archive.NewReader(b.file, b.recoveryKey)
	if err != nil {
		return err
	}
	if err := r.SkipToKeyspace(b.contents, b.keyspace); err != nil {
		return err
	}

	gatherer, shard := entries.Gatherer{Selects: selects}, 0
	for ctx.Err() == nil {
		page, err := r.ReadPage()
		if errors.Is(err, io.EOF) {
			return gatherer.Flush(take)
		}
		if err == nil && page.Shard != shard {
			shard, err = page.Shard, gatherer.Flush(take)
		}
		if err != nil {
			return err
		}

		for _, e := range page.Entries {
			gatherer.Add(e.Key, e.Value)
		}
	}
	return ctx.Err()
}
