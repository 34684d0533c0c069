package docker

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxExecOutput is how much of a failed check's output is quoted.
const maxExecOutput = 200

// Exec implements [driver.Driver]: the command runs in the container, as its user.
func (d *Driver) Exec(ctx context.Context, id string, argv []string) error {
	c, err := d.getRunning(id)
	if err != nil {
		return err
	}

	var said []byte
	var result client.ExecInspectResult
	err = d.engine.stream(ctx, func(ctx context.Context, api *client.Client) error {
		exec, err := api.ExecCreate(ctx, c.name, client.ExecCreateOptions{Cmd: argv, AttachStdout: true, AttachStderr: true})
		if err != nil {
			return err
		}

		said, err = runExec(ctx, api, exec.ID)
		if err != nil {
			return err
		}

		result, err = awaitExec(ctx, api, exec.ID)
		return err
	})
	_, isRefused := errors.AsType[*refusal](err)
	switch {
	case err == nil:
	case isRefused, ctx.Err() != nil:
		return err
	default: // the engine is away
		return fmt.Errorf("%w: %w", driver.ErrNotChecked, err)
	}

	var failure error
	switch {
	case result.ExitCode != 0:
		failure = fsm.Errorf(fsm.Unavailable, "check", "", "exit status %d", result.ExitCode)
	case result.PID == 0 && len(said) > 0: // the client reports a missing status as 0, and the output is the engine's error
		failure = fsm.Errorf(fsm.Unavailable, "check", "", "did not start")
	default:
		return nil
	}
	return &driver.OutputError{Err: failure, Output: string(bytes.TrimSpace(bytes.ToValidUTF8(said, nil)))}
}

// runExec starts a command, and returns the beginning of its output once that has ended.
func runExec(ctx context.Context, api *client.Client, id string) (said []byte, err error) {
	attached, err := api.ExecAttach(ctx, id, client.ExecAttachOptions{})
	if err != nil {
		return nil, err
	}
	defer attached.Close()

	stop := context.AfterFunc(ctx, attached.Close) // the connection has left the client, and ctx with it
	defer stop()

	err = readFrames(attached.Reader, func(frame []byte) {
		said = append(said, frame[:min(len(frame), maxExecOutput-len(said))]...)
	})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return said, err
}

// awaitExec waits for a command, which may outlast its output.
func awaitExec(ctx context.Context, api *client.Client, id string) (client.ExecInspectResult, error) {
	for {
		result, err := api.ExecInspect(ctx, id, client.ExecInspectOptions{})
		if err != nil || !result.Running {
			return result, err
		}
		async.Sleep(ctx, waitPause)
	}
}
