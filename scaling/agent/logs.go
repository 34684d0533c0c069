package agent

import (
	"context"
	"errors"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/redact"
)

// Logs reads the log of an instance or a run of this node, with its secrets masked. The mask keeps
// the length, because clients compute their offsets from the number of bytes.
func (a *Agent) Logs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	chunk, err := a.UnmaskedLogs(ctx, id, q)
	if err != nil || len(chunk.Data) == 0 {
		return chunk, err
	}

	masker, err := a.logMasker(ctx, id)
	if err != nil {
		// The remedy is no hint, because other nodes pass on only the message.
		return driver.LogChunk{}, fsm.Errorf(fsm.Unavailable, "instance", id,
			"its log is withheld, because its secrets cannot be masked: %v; try again, or read the log on node %s", err, a.cfg.Node)
	}

	before, err := a.readBefore(ctx, id, chunk.Offset, masker.Reach())
	if err != nil {
		return driver.LogChunk{}, err
	}

	isCut := chunk.Offset > int64(len(before))
	chunk.Data = masker.Overwrite(string(before)+string(chunk.Data), len(before), isCut)
	return chunk, nil
}

// logMasker returns the masker for an instance's log. Without a record of the launch, as for a
// machine that another node has launched, it has the secrets' current values.
func (a *Agent) logMasker(ctx context.Context, id string) (*redact.Masker, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	values, err := a.secretsOf(ctx, id)
	if errors.Is(err, errSecretsUnknown) {
		values, err = a.openRows(ctx, currentSecrets(a.cfg.Cluster.State(), id))
	}
	return redact.New(values...), err
}

// readBefore returns up to n bytes that precede an offset of a log: a secret may begin there.
func (a *Agent) readBefore(ctx context.Context, id string, offset int64, n int) ([]byte, error) {
	if offset == 0 {
		return nil, nil
	}

	from := max(0, offset-int64(n))
	chunk, err := a.UnmaskedLogs(ctx, id, driver.LogQuery{Offset: from, Limit: int(offset - from)})
	if err != nil {
		return nil, err
	}

	length := offset - chunk.Offset // rotation moves the chunk forward
	if length <= 0 || length > int64(len(chunk.Data)) {
		return nil, nil
	}
	return chunk.Data[:length], nil
}

// UnmaskedLogs reads a log as the instance has written it.
func (a *Agent) UnmaskedLogs(ctx context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	var failure error
	for _, d := range a.drivers {
		c, err := d.Logs(ctx, id, q)
		if err == nil {
			return c, nil
		}
		if fsm.KindOf(err) != fsm.NotFound {
			failure = err
		}
	}
	if failure != nil {
		return driver.LogChunk{}, failure
	}
	return driver.LogChunk{}, driver.Unknown(id).
		WithHint("it has not started yet, or it was removed along with its log")
}
