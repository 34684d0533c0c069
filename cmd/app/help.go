package app

import (
	"slices"

	"github.com/spf13/cobra"
)

// topics are the headings of `paceline help --all`, in order, with the commands listed under each.
var topics = []struct {
	title    string
	commands []string
}{
	{"Programs", []string{"artifact", "cron", "deploy", "dev", "exec", "flow", "group", "instance", "logs", "new", "rollout", "run", "runs", "secret", "template"}},
	{"Declarative files", []string{"apply", "compose", "convert", "export", "plan"}},
	{"Scaling", []string{"autoscaler", "backtest", "cost", "decision", "history", "metrics", "policy", "pool"}},
	{"Traffic", []string{"certificate", "service", "session"}},
	{"Data", []string{"backup", "durable", "job", "keyspace", "kv", "set-aside", "shard", "volume"}},
	{"Cluster", []string{"agent", "cluster", "keygen", "network", "node", "recover", "upgrade"}},
	{"Monitoring", []string{"events", "health", "notifier", "status", "top", "ui"}},
	{"Access", []string{"audit", "login", "logout", "token"}},
	{otherTopic, []string{"api", "demo", "docs", "sample", "version"}},
}

const otherTopic = "Other"

// groupCommands makes the root's help list its commands by topic.
func groupCommands(root *cobra.Command) {
	for _, topic := range topics {
		root.AddGroup(&cobra.Group{ID: topic.title, Title: topic.title + ":"})
		for _, c := range root.Commands() {
			if slices.Contains(topic.commands, c.Name()) {
				c.GroupID = topic.title
			}
		}
	}

	root.SetHelpCommandGroupID(otherTopic)
	root.SetCompletionCommandGroupID(otherTopic)
}
