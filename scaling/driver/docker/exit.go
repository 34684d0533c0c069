package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/internal/async"
)

// defaultExitPatience is how long after an exit the engine must still be up. A machine that shuts down may stop its
// containers a moment before their engine.
const defaultExitPatience = 3 * time.Second

var errSignaled = errors.New("it was stopped by a signal")

// exitEvents is what the engine has logged about the end of a container.
type exitEvents struct{ wasSignaled, hasDied bool }

// ConfirmExit returns nil if a container that has ended did so of its own accord. Servers also exit with status 0 on
// `docker stop`, and when their engine shuts down. It takes a few seconds. An error of kind Unavailable blames the engine.
func (d *Driver) ConfirmExit(ctx context.Context, id string) error {
	c, err := d.get(id)
	if err != nil {
		return err
	}

	// The engine keeps only its last 256 events, so the request begins at once. It logs a signal only after sending it.
	until := time.Now().Add(d.exitPatience)
	seen, err := c.readExitEvents(ctx, until)
	switch {
	case seen.wasSignaled:
		return errSignaled
	case err != nil:
		return err
	case !seen.hasDied: // a restarted engine has forgotten all events, and socket activation hides that from a ping
		return unavailable("has no record of the exit, so it may have restarted")
	case time.Until(until) > d.exitPatience/2:
		return unavailable("has closed its stream of events, so it may be shutting down")
	}

	async.Sleep(ctx, time.Until(until))
	return d.engine.call(ctx, func(context.Context, *client.Client) error { return nil }) // connecting pings
}

// readExitEvents reads the container's events from its start until a time, or until the first signal.
func (c *container) readExitEvents(ctx context.Context, until time.Time) (seen exitEvents, err error) {
	since := c.current().StartedAt.Add(-time.Second) // the engine notes the start only after it
	options := client.EventsListOptions{
		Since: eventTime(since), Until: eventTime(until),
		Filters: client.Filters{}.Add("type", "container").Add("container", c.name).Add("event", "kill", "die"),
	}

	err = c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		stream := api.Events(ctx, options)
		for !seen.wasSignaled {
			select {
			case event := <-stream.Messages:
				seen.wasSignaled = event.Action == events.ActionKill
				seen.hasDied = seen.hasDied || event.Action == events.ActionDie
			case err := <-stream.Err:
				if errors.Is(err, io.EOF) {
					return nil
				}
				return err
			}
		}
		return nil
	})
	return seen, err
}

// eventTime formats a time for the engine's filter of events, which accepts none before 1970.
func eventTime(t time.Time) string { return fmt.Sprintf("%d.%09d", max(t.Unix(), 1), t.Nanosecond()) }
