package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func instanceLaunch(a *app) *cobra.Command {
	var cmd *cobra.Command
	var wait *time.Duration
	var f fields
	cmd = a.verb("launch GROUP", "Launch one more instance of a group; its desired size rises by one",
		"paceline instance launch web --zone b --wait\npaceline instance launch web --node n2 --env LOG_LEVEL=debug", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			req, err := launchRequest(cmd, f)
			if err != nil {
				return err
			}

			var meta client.Meta
			i, err := c.LaunchInstance(ctx, args[0], req, client.Capture(&meta))
			if err == nil && *wait > 0 {
				i, err = a.awaitLaunch(ctx, c, i, *wait, meta.Index)
			}
			if err != nil {
				return err
			}
			return showOne(a, a.Out, instanceView(a), i)
		})

	f.text(cmd, "zone", "zone", "zone to launch in (default: the one that spreads the group best)")
	f.text(cmd, "node", "node", "node to launch on")
	f.pairs(cmd, "env", "environment", "environment variable for this instance, but not its replacement; requires role deployer")
	envFileField(cmd, &f)
	wait = waitFlag(cmd, "the instance is healthy")
	return a.live(cmd, groupNames)
}

func launchRequest(cmd *cobra.Command, f fields) (req client.LaunchRequest, err error) {
	d := document{}
	if err := f.fill(cmd, d); err != nil {
		return req, err
	}

	raw, err := json.Marshal(d)
	if err != nil {
		return req, err
	}
	err = json.Unmarshal(raw, &req)
	return req, err
}

// awaitLaunch follows the instance and not its group, which converges with a replacement too.
func (a *app) awaitLaunch(ctx context.Context, c *client.Client, i *fsm.Instance, span time.Duration, index uint64) (*fsm.Instance, error) {
	isSettled := func(now *fsm.Instance) bool {
		i = now
		return i.Serves() || !i.State.Active()
	}
	describe := func(i *fsm.Instance) string {
		if i.Reason == "" {
			return fmt.Sprintf("instance %s is %s", i.ID, i.State)
		}
		return fmt.Sprintf("instance %s is %s: %s", i.ID, i.State, cleanField(i.Reason))
	}

	err := await(ctx, a, span, index, readerOf(c.GetInstance, i.ID), isSettled, describe)
	if err != nil || i.Serves() {
		return i, err
	}

	a.readFailedOutput(ctx, c, i).section(a.Err)
	return nil, fmt.Errorf("%s; the desired size was not lowered again, see: paceline group status %s", describe(i), i.Group)
}

// variablesNote is what follows the state of an instance that differs from its template.
func variablesNote(i *fsm.Instance) string {
	if i.ExtraVariables == 0 {
		return ""
	}
	return " (" + format.Count(i.ExtraVariables, "extra variable") + ")"
}
