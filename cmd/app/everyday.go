package app

import (
	"strings"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
)

// everyday has what --help prints for the commands with many flags or verbs, by their paths. Other commands print their full help.
func everyday() map[string]cli.Everyday {
	group := usualHelp("template min max scale-on route host https internal file wait")
	template := usualHelp("image artifact command arg env secret volume cpu memory check-http file")
	policy := usualHelp("type metric target cron duration floor time-zone mode file")
	pool := usualHelp("provider min max cpu memory storage zone label param price file")
	schedule := usualHelp("at time-zone keep paused dir s3 s3-endpoint s3-access-key-id s3-secret")

	return map[string]cli.Everyday{
		"paceline": {Paragraphs: 1, Commands: []string{
			"new", "dev", "cluster create", "deploy",
			"status", "logs", "ui", "exec", "run", "secret", "group", "backup", "cluster", "login", "docs",
		}},
		"paceline deploy": {Paragraphs: 4, Examples: 5, Flags: []command.FlagGroup{
			titledFlags("Folder", "host accept-terms service container-port dry-run detach cluster"),
			titledFlags("GROUP", "image env secret min max route check-http"),
		}},
		"paceline dev":   {Paragraphs: 2, Examples: 4, Flags: everydayFlags("attach data-dir nodes port-base docker verbose")},
		"paceline agent": {Paragraphs: 3, Examples: 7, Flags: everydayFlags("config name data-dir join bootstrap-expect advertise cluster-key-file http-addr https-addr docker trust-deployers")},

		"paceline group":   {Paragraphs: 1, Commands: strings.Fields("list status scale restart rollback update why delete")},
		"paceline durable": {Paragraphs: 2, Commands: strings.Fields("list get index turns send set delete export import")},

		"paceline backtest":     {Paragraphs: 3, Examples: 2, Flags: everydayFlags("days with compare file scale-on html")},
		"paceline group advise": usualHelp("days above capacity file scale-on"),

		"paceline keyspace create": usualHelp("replicas in-memory quota eviction database shards owners file"),
		"paceline keyspace update": usualHelp("replicas quota eviction database alarms-paused file"),

		"paceline group create":           group,
		"paceline group update":           group,
		"paceline template create":        template,
		"paceline template update":        template,
		"paceline policy create":          policy,
		"paceline policy update":          policy,
		"paceline pool create":            pool,
		"paceline pool update":            pool,
		"paceline backup schedule create": schedule,
		"paceline backup schedule set":    schedule,
		"paceline backup schedule update": schedule,
	}
}

// usualHelp is the everyday help of a command with a short description.
func usualHelp(names string) cli.Everyday {
	return cli.Everyday{Paragraphs: 2, Examples: 3, Flags: everydayFlags(names)}
}

func everydayFlags(names string) []command.FlagGroup {
	return []command.FlagGroup{titledFlags("Everyday", names)}
}

func titledFlags(title, names string) command.FlagGroup {
	return command.FlagGroup{Title: title, Flags: strings.Fields(names)}
}
