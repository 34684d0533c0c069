package monitorcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

var notifierView = output.NewView([]output.Column[fsm.Notifier]{
	{Title: "NAME", Cell: func(n *fsm.Notifier) string { return n.Name }},
	{Title: "FORMAT", Cell: func(n *fsm.Notifier) string { return n.Format }},
	{Title: "MIN SEVERITY", Cell: func(n *fsm.Notifier) string { return n.MinSeverity }},
	{Title: "URL SECRET", Cell: func(n *fsm.Notifier) string { return n.URLSecret }},
	{Title: "HEARTBEAT SECRET", Cell: func(n *fsm.Notifier) string { return output.Dash(n.HeartbeatURLSecret) }},
	{Title: "CLUSTER NAME", Cell: func(n *fsm.Notifier) string { return output.Dash(n.ClusterName) }},
	{Title: "PAUSED", Cell: func(n *fsm.Notifier) string { return strconv.FormatBool(n.Paused) }},
	{Title: "REVISION", Wide: true, Cell: func(n *fsm.Notifier) string { return strconv.FormatUint(n.Revision, 10) }},
})

func notifierListView(out *output.Printer) output.View[client.NotifierItem] {
	type item = client.NotifierItem
	ago := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return out.Age(t) + " ago"
	}

	return output.NewView([]output.Column[item]{
		{Title: "NAME", Cell: func(n *item) string { return n.Name }},
		{Title: "FORMAT", Cell: func(n *item) string { return n.Format }},
		{Title: "MIN SEVERITY", Wide: true, Cell: func(n *item) string { return n.MinSeverity }},
		{Title: "URL SECRET", Wide: true, Cell: func(n *item) string { return n.URLSecret }},
		{Title: "STATE", Cell: notifierState},
		{Title: "PENDING", Cell: func(n *item) string { return strconv.Itoa(n.State.Pending) }},
		{Title: "DROPPED", Wide: true, Cell: func(n *item) string { return strconv.Itoa(n.State.Dropped) }},
		{Title: "LAST SUCCESS", Cell: func(n *item) string { return ago(n.State.Messages.LastSuccessAt) }},
		{Title: "HEARTBEAT", Cell: func(n *item) string { return ago(n.State.Heartbeats.LastSuccessAt) }},
		{Title: "LAST ERROR", Cell: func(n *item) string {
			messages, heartbeats := n.State.Messages, n.State.Heartbeats
			switch {
			case heartbeats.LastErrorAt.After(messages.LastErrorAt) && messages.FailingSince.IsZero():
				return ago(heartbeats.LastErrorAt) + ": heartbeat: " + heartbeats.LastError
			case messages.LastError != "":
				return ago(messages.LastErrorAt) + ": " + messages.LastError
			}
			return "-"
		}},
	})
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

// NotifierCommand makes `paceline notifier`.
func NotifierCommand(env *command.Env) *cobra.Command {
	r := spec.Resource[fsm.Notifier]{Env: env, Kind: fsm.KindNotifier, View: notifierView, Names: []command.Namer{notifierNames}, Fields: notifierFields}
	create := r.Create("paceline notifier create ops --url-secret hook\n" +
		"paceline notifier create chat --url-secret slack-hook --format slack --cluster-name production\n" +
		"paceline notifier create pager --url-secret pager-hook --min-severity problem --heartbeat-url-secret watchdog")
	create.Long = `Create a notifier. The leader posts a message to its webhook for each problem that has lasted a
minute, for the end of that problem, and for each failed rollout or run.

Store the URL in a secret first, with "paceline secret set hook"; it is never shown again.
Then check the notifier with "paceline notifier test". Only admins can change notifiers.`
	update := r.Update("paceline notifier update ops --min-severity problem\npaceline notifier update ops --paused\npaceline notifier update ops --paused=false")
	list := command.ListAll(env, "list", "List notifiers with their last success and last error", "paceline notifier list",
		notifierListView(env.Out), (*client.Client).ListNotifiers)

	return command.Noun("notifier", "Manage webhook notifications", create, update, notifierGet(env), command.WithWatch(list), notifierDelete(env), notifierTest(env))
}

func notifierFields(cmd *cobra.Command) *spec.Fields {
	f := &spec.Fields{}
	f.Text(cmd, "url-secret", "urlSecret", "name of the secret that holds the webhook's URL")
	f.Text(cmd, "format", "format", "message format: json (the default) or slack (also for Mattermost)")
	f.Text(cmd, "min-severity", "minSeverity", "lowest severity to report: warning (the default) or problem")
	f.Text(cmd, "heartbeat-url-secret", "heartbeatUrlSecret", "name of a secret that holds a URL which the leader requests every minute")
	f.Text(cmd, "cluster-name", "clusterName", "what messages call this cluster, in addition to its ID")
	f.Bool(cmd, "paused", "paused", "send neither messages nor heartbeats")

	command.CompleteWords(cmd, "format", fsm.FormatJSON, fsm.FormatSlack)
	command.CompleteWords(cmd, "min-severity", fsm.SeverityWarning, fsm.SeverityProblem)
	return f
}

var notifierNames = command.ListedNames((*client.Client).ListNotifiers, func(n *client.NotifierItem) string { return n.Name })

func notifierGet(env *command.Env) *cobra.Command {
	cmd := env.Verb("get NAME", "Show a notifier's settings", "paceline notifier get ops -o yaml", command.Exactly(1),
		command.Showing(env.Out, notifierView, func(ctx context.Context, c *client.Client, args []string) (*fsm.Notifier, error) {
			return c.GetNotifier(ctx, args[0])
		}))
	return env.Complete(cmd, notifierNames)
}

func notifierDelete(env *command.Env) *cobra.Command {
	cmd := command.DeleteVerb(env, "Delete a notifier with its undelivered events", "paceline notifier delete ops",
		"notifier %s deleted", (*client.Client).DeleteNotifier)
	return env.Complete(cmd, notifierNames)
}

func notifierTest(env *command.Env) *cobra.Command {
	cmd := env.Verb("test NAME", "Send a test message and a heartbeat", "paceline notifier test ops", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			result, err := c.TestNotifier(ctx, args[0])
			if err != nil {
				return err
			}
			return errors.Join(showNotifierTest(env.Out, result), notifierTestError(result))
		})
	cmd.Long = cmd.Short + `, and exit with code 1 if either fails.

The node that the CLI is connected to sends them, also for a paused notifier. Any voter can
become the leader, so each of them must be able to reach the receiver.`
	return env.Complete(cmd, notifierNames)
}

// showNotifierTest prints which deliveries of a test have succeeded.
func showNotifierTest(out *output.Printer, result *client.NotifierTest) error {
	if out.ForPrograms() {
		return out.Encode(result)
	}

	switch messageArrived, heartbeatArrived := result.Error == "", result.Heartbeat && result.HeartbeatError == ""; {
	case messageArrived && heartbeatArrived:
		return out.Say("node %s delivered a test message and a heartbeat", result.Node)
	case messageArrived:
		return out.Say("node %s delivered a test message", result.Node)
	case heartbeatArrived:
		return out.Say("node %s delivered a heartbeat", result.Node)
	}
	return nil
}

// notifierTestError returns an error about the deliveries of a test that have failed, or nil.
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
