package cli

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var notifierView = view[fsm.Notifier]{
	name: func(n *fsm.Notifier) string { return n.Name },
	columns: []column[fsm.Notifier]{
		{title: "NAME", cell: func(n *fsm.Notifier) string { return n.Name }},
		{title: "FORMAT", cell: func(n *fsm.Notifier) string { return n.Format }},
		{title: "MIN SEVERITY", cell: func(n *fsm.Notifier) string { return n.MinSeverity }},
		{title: "URL SECRET", cell: func(n *fsm.Notifier) string { return n.URLSecret }},
		{title: "HEARTBEAT SECRET", cell: func(n *fsm.Notifier) string { return dash(n.HeartbeatURLSecret) }},
		{title: "CLUSTER NAME", cell: func(n *fsm.Notifier) string { return dash(n.ClusterName) }},
		{title: "PAUSED", cell: func(n *fsm.Notifier) string { return strconv.FormatBool(n.Paused) }},
		{title: "REVISION", wide: true, cell: func(n *fsm.Notifier) string { return strconv.FormatUint(n.Revision, 10) }},
	},
}

func notifierListView(a *app) view[client.NotifierItem] {
	type item = client.NotifierItem
	ago := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return a.age(t) + " ago"
	}

	return view[item]{
		name: func(n *item) string { return n.Name },
		columns: []column[item]{
			{title: "NAME", cell: func(n *item) string { return n.Name }},
			{title: "FORMAT", cell: func(n *item) string { return n.Format }},
			{title: "MIN SEVERITY", wide: true, cell: func(n *item) string { return n.MinSeverity }},
			{title: "URL SECRET", wide: true, cell: func(n *item) string { return n.URLSecret }},
			{title: "STATE", cell: notifierState},
			{title: "PENDING", cell: func(n *item) string { return strconv.Itoa(n.State.Pending) }},
			{title: "DROPPED", wide: true, cell: func(n *item) string { return strconv.Itoa(n.State.Dropped) }},
			{title: "LAST SUCCESS", cell: func(n *item) string { return ago(n.State.Messages.LastSuccessAt) }},
			{title: "HEARTBEAT", cell: func(n *item) string { return ago(n.State.Heartbeats.LastSuccessAt) }},
			{title: "LAST ERROR", cell: func(n *item) string {
				messages, heartbeats := n.State.Messages, n.State.Heartbeats
				switch {
				case heartbeats.LastErrorAt.After(messages.LastErrorAt) && messages.FailingSince.IsZero():
					return ago(heartbeats.LastErrorAt) + ": heartbeat: " + heartbeats.LastError
				case messages.LastError != "":
					return ago(messages.LastErrorAt) + ": " + messages.LastError
				}
				return "-"
			}},
		},
	}
}

func notifierState(n *client.NotifierItem) string {
	switch {
	case n.Paused:
		return "paused"
	case !n.State.Messages.FailingSince.IsZero(), !n.State.Heartbeats.FailingSince.IsZero():
		return "failing"
	}
	return "active"
}

func notifierCommand(a *app) *cobra.Command {
	r := resource[fsm.Notifier]{app: a, kind: fsm.KindNotifier, view: notifierView, names: []namer{notifierNames}, fields: notifierFields}
	create := r.create("paceline notifier create ops --url-secret hook\n" +
		"paceline notifier create chat --url-secret slack-hook --format slack --cluster-name production\n" +
		"paceline notifier create pager --url-secret pager-hook --min-severity problem --heartbeat-url-secret watchdog")
	create.Long = `Create a notifier. The leader posts a message to its webhook for each problem that has lasted a
minute, for the end of that problem, and for each failed rollout or run.

Store the URL in a secret first, with "paceline secret set hook"; it is never shown again.
Then check the notifier with "paceline notifier test". Only admins can change notifiers.`
	update := r.update("paceline notifier update ops --min-severity problem\npaceline notifier update ops --paused\npaceline notifier update ops --paused=false")
	list := listAll(a, "list", "List notifiers with their last success and last error", "paceline notifier list",
		notifierListView(a), (*client.Client).ListNotifiers)

	return noun("notifier", "Manage webhook notifications", create, update, notifierGet(a), watchable(list), notifierDelete(a), notifierTest(a))
}

func notifierFields(cmd *cobra.Command) *fields {
	f := &fields{}
	f.text(cmd, "url-secret", "urlSecret", "name of the secret that holds the webhook's URL")
	f.text(cmd, "format", "format", "message format: json (the default) or slack (also for Mattermost)")
	f.text(cmd, "min-severity", "minSeverity", "lowest severity to report: warning (the default) or problem")
	f.text(cmd, "heartbeat-url-secret", "heartbeatUrlSecret", "name of a secret that holds a URL which the leader requests every minute")
	f.text(cmd, "cluster-name", "clusterName", "what messages call this cluster, in addition to its ID")
	f.boolean(cmd, "paused", "paused", "send neither messages nor heartbeats")

	for flag, words := range map[string][]string{"format": {fsm.FormatJSON, fsm.FormatSlack}, "min-severity": {fsm.SeverityWarning, fsm.SeverityProblem}} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
	}
	return f
}

func notifierNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	l, err := c.ListNotifiers(ctx, client.WithLimit(completionLimit))
	return namesOf(l, err, func(n *client.NotifierItem) string { return n.Name })
}

func notifierGet(a *app) *cobra.Command {
	cmd := a.verb("get NAME", "Show a notifier's settings", "paceline notifier get ops -o yaml", exactly(1),
		showing(a, notifierView, func(ctx context.Context, c *client.Client, args []string) (*fsm.Notifier, error) {
			return c.GetNotifier(ctx, args[0])
		}))
	return a.live(cmd, notifierNames)
}

func notifierDelete(a *app) *cobra.Command {
	var w writeFlags
	cmd := a.verb("delete NAME", "Delete a notifier with its undelivered events", "paceline notifier delete ops", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteNotifier(ctx, args[0], w.options()...); err != nil {
				return err
			}
			return a.said("notifier %s deleted", args[0])
		})
	w.add(cmd)
	return a.live(cmd, notifierNames)
}

func notifierTest(a *app) *cobra.Command {
	cmd := a.verb("test NAME", "Send a test message and a heartbeat", "paceline notifier test ops", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			result, err := c.TestNotifier(ctx, args[0])
			if err != nil {
				return err
			}
			return errors.Join(a.showNotifierTest(result), notifierTestError(result))
		})
	cmd.Long = cmd.Short + `, and exit with code 1 if either fails.

The node that the CLI is connected to sends them, also for a paused notifier. Any voter can
become the leader, so each of them must be able to reach the receiver.`
	return a.live(cmd, notifierNames)
}

// showNotifierTest prints what has succeeded.
func (a *app) showNotifierTest(result *client.NotifierTest) error {
	if a.output == "json" || a.output == "yaml" || a.output == "jsonl" {
		return a.encodeLine(a.Out, result)
	}

	switch message, heartbeat := result.Error == "", result.Heartbeat && result.HeartbeatError == ""; {
	case message && heartbeat:
		return a.said("node %s delivered a test message and a heartbeat", result.Node)
	case message:
		return a.said("node %s delivered a test message", result.Node)
	case heartbeat:
		return a.said("node %s delivered a heartbeat", result.Node)
	}
	return nil
}

func notifierTestError(result *client.NotifierTest) error {
	switch {
	case result.Error != "" && result.HeartbeatError != "":
		return fmt.Errorf("node %s could not deliver the test message (%s) or the heartbeat (%s)", result.Node, result.Error, result.HeartbeatError)
	case result.Error != "":
		return fmt.Errorf("node %s could not deliver the test message: %s", result.Node, result.Error)
	case result.HeartbeatError != "":
		return fmt.Errorf("node %s could not deliver the heartbeat: %s", result.Node, result.HeartbeatError)
	}
	return nil
}
