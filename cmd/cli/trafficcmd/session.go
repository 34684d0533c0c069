package trafficcmd

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// SessionCommand makes `paceline session`.
func SessionCommand(env *command.Env) *cobra.Command {
	return command.Noun("session", "Manage sticky and shared sessions",
		sessionStats(env), sessionRoute(env), sessionGet(env), sessionDelete(env), sessionData(env))
}

var slotView = output.NewView([]output.Column[affinity.SlotStats]{
	{Title: "INSTANCE", Cell: func(s *affinity.SlotStats) string { return s.Instance }},
	{Title: "INCARNATION", Wide: true, Cell: func(s *affinity.SlotStats) string { return strconv.Itoa(s.Incarnation) }},
	{Title: "SESSIONS", Cell: func(s *affinity.SlotStats) string { return strconv.Itoa(s.Sessions) }},
	{Title: "SERVES", Cell: func(s *affinity.SlotStats) string { return strconv.FormatBool(s.Lives) }},
	{Title: "SLOT", Wide: true, Cell: func(s *affinity.SlotStats) string { return strconv.FormatUint(uint64(s.Slot), 10) }},
})

func sessionStats(env *command.Env) *cobra.Command {
	var consistency string
	cmd := env.Verb("stats GROUP", "Count a group's sessions by instance", "paceline session stats web\npaceline session stats web -o json", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			s, err := c.SessionStats(ctx, args[0], client.WithConsistency(client.Consistency(consistency)))
			if err != nil {
				return err
			}
			switch env.Out.Format {
			case "json", "yaml", "jsonl":
				return env.Out.Encode(s)
			case "name":
			default:
				_, _ = output.Printf(env.Out.Stdout, "strategy %s: %d sessions (%d orphaned), %d assigned, %d moved, %d expired, %d deleted\n",
					output.Dash(s.Strategy), s.Sessions, s.Orphaned, s.Assigned, s.Moved, s.Expired, s.Deleted)
				if s.DataEntries > 0 || s.Strategy == fsm.StickyShared {
					_, _ = output.Printf(env.Out.Stdout, "data: entries %d, bytes %d\n", s.DataEntries, s.DataBytes)
				}
				if len(s.Slots) == 0 {
					return nil
				}
			}
			return output.WriteRows(env.Out, env.Out.Stdout, slotView, s.Slots)
		})
	consistencyFlag(cmd, &consistency, client.Stale)
	return env.Complete(cmd, command.GroupNames)
}

func consistencyFlag(cmd *cobra.Command, to *string, byDefault client.Consistency) {
	cmd.Flags().StringVar(to, "consistency", "", "read consistency: stale, leader or strong (default: "+string(byDefault)+")")
	command.CompleteWords(cmd, "consistency", "stale", "leader", "strong")
}

var routeView = output.View[client.SessionRoute]{
	Name: func(r *client.SessionRoute) string { return r.Instance },
	Columns: []output.Column[client.SessionRoute]{
		{Title: "SESSION", Cell: func(r *client.SessionRoute) string { return r.Session }},
		{Title: "INSTANCE", Cell: func(r *client.SessionRoute) string { return r.Instance }},
		{Title: "ADDRESS", Cell: func(r *client.SessionRoute) string { return r.Address }},
		{Title: "NODE", Cell: func(r *client.SessionRoute) string { return r.Node }},
		{Title: "ZONE", Wide: true, Cell: func(r *client.SessionRoute) string { return output.Dash(r.Zone) }},
		{Title: "STRATEGY", Cell: func(r *client.SessionRoute) string { return r.Strategy }},
		{Title: "EPOCH", Wide: true, Cell: func(r *client.SessionRoute) string { return strconv.FormatUint(uint64(r.Epoch), 10) }},
		{Title: "KEY", Wide: true, Cell: func(r *client.SessionRoute) string { return r.Key }},
		{Title: "NEW", Cell: func(r *client.SessionRoute) string {
			switch {
			case r.Created:
				return "created"
			case r.Moved:
				return "moved"
			}
			return "-"
		}},
	},
}

func sessionRoute(env *command.Env) *cobra.Command {
	cmd := env.Verb("route GROUP SESSION", "Show which instance serves a session, assigning one if the session is new",
		"paceline session route web anna\npaceline session route web anna -o json", command.Exactly(2),
		command.Showing(env.Out, routeView, func(ctx context.Context, c *client.Client, args []string) (*client.SessionRoute, error) {
			return c.RouteSession(ctx, args[0], args[1])
		}))
	return env.Complete(cmd, command.GroupNames)
}

func sessionView(out *output.Printer) output.View[client.Session] {
	return output.NewView([]output.Column[client.Session]{
		{Title: "SESSION", Cell: func(s *client.Session) string { return s.Session }},
		{Title: "INSTANCE", Cell: func(s *client.Session) string { return s.Instance }},
		{Title: "ADDRESS", Cell: func(s *client.Session) string { return output.Dash(s.Address) }},
		{Title: "NODE", Cell: func(s *client.Session) string { return output.Dash(s.Node) }},
		{Title: "ZONE", Wide: true, Cell: func(s *client.Session) string { return output.Dash(s.Zone) }},
		{Title: "SERVES", Cell: func(s *client.Session) string { return strconv.FormatBool(s.Lives) }},
		{Title: "MOVES", Cell: func(s *client.Session) string { return strconv.FormatUint(uint64(s.Epoch), 10) }},
		{Title: "SEEN", Cell: func(s *client.Session) string { return out.Age(s.Seen) }},
		{Title: "KEY", Wide: true, Cell: func(s *client.Session) string { return s.Key }},
	})
}

func sessionGet(env *command.Env) *cobra.Command {
	var consistency string
	cmd := env.Verb("get GROUP SESSION", "Show the instance that a sticky session is assigned to", "paceline session get web anna", command.Exactly(2),
		command.Showing(env.Out, sessionView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*client.Session, error) {
			return c.GetSession(ctx, args[0], args[1], client.WithConsistency(client.Consistency(consistency)))
		}))
	consistencyFlag(cmd, &consistency, client.Stale)
	return env.Complete(cmd, command.GroupNames)
}

func sessionDelete(env *command.Env) *cobra.Command {
	var key string
	cmd := env.Verb("delete GROUP SESSION", "Delete a sticky session; a client that holds its cookie stays on its instance until the cookie expires", "paceline session delete web anna", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteSession(ctx, args[0], args[1], client.WithIdempotencyKey(key)); err != nil {
				return err
			}
			return env.Out.Say("session %s of group %s deleted", args[1], args[0])
		})
	cmd.Flags().StringVar(&key, "idempotency-key", "", "key that makes retries of this command apply only once (valid for 24 hours)")
	return env.Complete(cmd, command.GroupNames)
}

// sessionData makes `paceline session data`.
func sessionData(env *command.Env) *cobra.Command {
	return command.Noun("data", "Manage the data of sticky and shared sessions", dataGet(env), dataPut(env), dataDelete(env))
}

func dataGet(env *command.Env) *cobra.Command {
	var consistency string
	cmd := env.Verb("get GROUP SESSION", "Print a session's raw data", "paceline session data get web anna > cart.json", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			d, err := c.GetSessionData(ctx, args[0], args[1], client.WithConsistency(client.Consistency(consistency)))
			if err != nil {
				return err
			}
			_, err = env.Out.DataOut().Write(d.Data)
			return err
		})
	consistencyFlag(cmd, &consistency, client.Strong)
	return env.Complete(cmd, command.GroupNames)
}

func dataInfoView(out *output.Printer) output.View[client.SessionDataInfo] {
	return output.NewView([]output.Column[client.SessionDataInfo]{
		{Title: "SESSION", Cell: func(d *client.SessionDataInfo) string { return d.Session }},
		{Title: "BYTES", Cell: func(d *client.SessionDataInfo) string { return strconv.Itoa(d.Bytes) }},
		{Title: "TYPE", Cell: func(d *client.SessionDataInfo) string { return output.Dash(d.ContentType) }},
		{Title: "EXPIRES", Cell: func(d *client.SessionDataInfo) string { return out.Stamp(d.ExpiresAt) }},
		{Title: "REVISION", Cell: func(d *client.SessionDataInfo) string { return strconv.FormatUint(d.Revision, 10) }},
	})
}

func dataPut(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	var file, text, contentType string
	var ttl time.Duration
	var cmd *cobra.Command
	cmd = env.Verb("put GROUP SESSION", "Set a session's data (up to 4 KiB, any content type)",
		"paceline session data put web anna -d '{\"cart\":[7]}' --type application/json --ttl 30m\npaceline session data put web anna -f cart.bin", command.Exactly(2),
		command.Showing(env.Out, dataInfoView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*client.SessionDataInfo, error) {
			body := []byte(text)
			switch hasData := cmd.Flags().Changed("data"); {
			case hasData == (file != ""):
				return nil, exit.Usagef("specify the data with either --data or --file")
			case file != "":
				var err error
				if body, err = env.In.ReadValue(file); err != nil {
					return nil, err
				}
			}
			return c.PutSessionData(ctx, args[0], args[1], body, contentType, ttl, w.Options()...)
		}))
	cmd.Flags().StringVarP(&file, "file", "f", "", "read the data from this file, or - for standard input")
	cmd.Flags().StringVarP(&text, "data", "d", "", "data to store")
	cmd.Flags().StringVar(&contentType, "type", "", "content type to store with the data")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "time until the data expires, even if the session is used (default: it lasts while the session is used)")
	w.AddCreate(cmd)
	return env.Complete(cmd, command.GroupNames)
}

func dataDelete(env *command.Env) *cobra.Command {
	var w command.WriteFlags
	cmd := env.Verb("delete GROUP SESSION", "Delete a session's data", "paceline session data delete web anna", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteSessionData(ctx, args[0], args[1], w.Options()...); err != nil {
				return err
			}
			return env.Out.Say("data of session %s in group %s deleted", args[1], args[0])
		})
	w.Add(cmd)
	return env.Complete(cmd, command.GroupNames)
}
