package client

import (
	"context"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// RunRequest asks for a command to run once.
type RunRequest struct {
	// Command is the executable, named as in a template, and its arguments. No shell reads it. It is required without OwnCommand.
	Command []string `json:"command,omitempty"`
	// OwnCommand runs what an instance would run, in place of Command.
	OwnCommand bool `json:"ownCommand,omitempty"`
	// Args replace the template's args, and need OwnCommand. A container keeps its entry point.
	Args []string `json:"args,omitempty"`
	// Timeout is how long it may take before it is stopped; 1h by default, 24h at most.
	Timeout fsm.Duration `json:"timeout,omitzero"`
	// Resources are the run's limits, which it also reserves on its node. Omitted ones are the template's.
	Resources fsm.Resources `json:"resources,omitzero"`
	// Version is a version of the group's template; the group's current version by default.
	Version int `json:"version,omitempty"`
	// Interactive connects the command to a console. It starts only if its creator attaches within 30 seconds of its placement.
	Interactive bool `json:"interactive,omitempty"`
	// User replaces the user of a container: a name or a UID, with an optional :GROUP or :GID. Root needs a node that allows it.
	User string `json:"user,omitempty"`
}

// StartRun has a command run once for a group. It does not wait for the end.
func (c *Client) StartRun(ctx context.Context, group string, req RunRequest, opts ...Option) (*fsm.Run, error) {
	return c.exchange[fsm.Run](ctx, http.MethodPost, path("groups", group, "runs"), req, opts)
}

// Runs lists a group's runs, newest first.
func (c *Client) Runs(ctx context.Context, group string, opts ...Option) (*List[fsm.Run], error) {
	return c.get[List[fsm.Run]](ctx, path("groups", group, "runs"), opts)
}

// GetRun reads a run.
func (c *Client) GetRun(ctx context.Context, group string, id int, opts ...Option) (*fsm.Run, error) {
	return c.get[fsm.Run](ctx, path("groups", group, "runs", strconv.Itoa(id)), opts)
}

// RunLogs reads the next part of a run's output, from a byte on. The caller closes it.
func (c *Client) RunLogs(ctx context.Context, r *fsm.Run, offset int64, opts ...Option) (*Log, error) {
	return c.InstanceLogs(ctx, r.Instance, LogOptions{}, append([]Option{query("offset", strconv.FormatInt(offset, 10))}, opts...)...)
}

// Unmasked makes [Client.RunLogs] return the exact output, with any secrets. The caller must have started
// the run with [Client.StartRun].
func Unmasked() Option { return header(HeaderUnmasked, "true") }

// StopRun tells a run to end.
func (c *Client) StopRun(ctx context.Context, group string, id int, opts ...Option) (*fsm.Run, error) {
	return c.exchange[fsm.Run](ctx, http.MethodPost, path("groups", group, "runs", strconv.Itoa(id), "stop"), nil, opts)
}

// AnswerRun lets the rollout go on that asks about a run.
func (c *Client) AnswerRun(ctx context.Context, group string, id int, answer fsm.RunAnswer, opts ...Option) (*fsm.Rollout, error) {
	return c.exchange[fsm.Rollout](ctx, http.MethodPost, path("groups", group, "runs", strconv.Itoa(id), string(answer)), nil, opts)
}
