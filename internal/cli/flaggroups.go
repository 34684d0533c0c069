package cli

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FlagGroupAnnotation is the annotation of a flag that holds the title of its group.
const FlagGroupAnnotation = "group"

// FlagGroup is a heading in a command's help, with the flags listed under it.
type FlagGroup struct {
	Title string
	Flags []string
}

// GroupFlags makes the help of a command without subcommands list its flags under headings.
// Call it once all flags are defined. Commands share groups, so names that this one lacks are
// skipped. Flags in no group are listed last.
func GroupFlags(cmd *cobra.Command, groups []FlagGroup) {
	for _, g := range groups {
		for _, name := range g.Flags {
			_ = cmd.Flags().SetAnnotation(name, FlagGroupAnnotation, []string{g.Title})
		}
	}

	// A usage template would be shorter, but it keeps the linker from dropping unused methods.
	cmd.SetUsageFunc(func(c *cobra.Command) error {
		_, err := io.WriteString(c.OutOrStderr(), groupedUsage(c, groups))
		return err
	})
}

// groupedUsage is cobra's usage text with one section for each group of flags.
func groupedUsage(c *cobra.Command, groups []FlagGroup) string {
	var b strings.Builder
	_, _ = printf(&b, "Usage:\n  %s\n\nExamples:\n%s\n", c.UseLine(), verbatim(c.Example))
	section := func(title string, flags *pflag.FlagSet) {
		if flags.HasAvailableFlags() {
			_, _ = printf(&b, "\n%s:\n%s", title, verbatim(flags.FlagUsages()))
		}
	}

	local := c.LocalFlags()
	for _, g := range groups {
		members := &pflag.FlagSet{} // unsorted
		for _, name := range g.Flags {
			if f := local.Lookup(name); f != nil {
				members.AddFlag(f)
			}
		}
		section(g.Title+" Flags", members)
	}

	rest := &pflag.FlagSet{}
	local.VisitAll(func(f *pflag.Flag) {
		if f.Annotations[FlagGroupAnnotation] == nil {
			rest.AddFlag(f)
		}
	})
	section("Other Flags", rest)
	section("Global Flags", c.InheritedFlags())
	return b.String()
}

var generalFlags = FlagGroup{"General", []string{"file", "label", "reason", "dry-run", "detach", "wait", "wait-watch", "if-revision", "create-only", "idempotency-key"}}

// deployFlagGroups are those of deploy, and of the commands that write a template or a group.
var deployFlagGroups = []FlagGroup{
	{"Template", []string{"template", "version"}},
	{"Program", []string{"artifact", "command", "arg", "image", "registry-secret", "driver", "port", "container-port", "run-first", "run-first-timeout", "run-first-cpu", "run-first-memory"}},
	containerFlags,
	{"Environment", []string{"env", "env-file", "unset-env", "expand", "no-expand", "secret", "secret-file", "mount", "unmount", "link", "unlink", "user-data"}},
	{"Volume", []string{"volume", "detach-volume", "change-volumes", "backup", "backup-max-pause", "backup-dump", "backup-restore", "backup-restore-before-start"}},
	{"Resource", []string{"cpu", "memory", "storage", "instance-type", "security-group", "price"}},
	{"Health Check", []string{
		"check", "check-http", "check-host", "check-header", "check-status", "check-https",
		"check-service", "check-command", "check-port", "check-ttl", "check-interval", "check-timeout", "check-grace",
	}},
	{"Shutdown", []string{"stop-grace", "stop-drain", "stop-signal", "stop-signal-all", "stop-timeout"}},
	{"Size and Placement", []string{"desired", "min", "max", "priority", "zone", "node-label", "every-node"}},
	{"Project", []string{"project", "alias", "start-after"}},
	{"Routing", []string{"route", "internal", "listen", "host", "path-prefix", "balancer", "hash-on", "route-by-shard", "shard-key", "shard-wait", "sessions", "session-ttl", "session-cookie", "session-same-site", "error-page", "buffer-requests", "instance-protocol", "no-service"}},
	{"Site", siteFlags},
	{"HTTPS", []string{"https", "https-secret", "allow-http", "hsts", "https-wait"}},
	{"Rollout", []string{"max-surge", "max-unavailable", "bake", "deadline", "auto-rollback", "watch", "canary", "canary-time", "blue-green", "keep"}},
	{"Autoscaling", []string{
		"scale-on", "max-hourly-cost",
		"grow-window", "grow-cooldown", "grow-tolerance", "grow-rate",
		"shrink-window", "shrink-cooldown", "shrink-tolerance", "shrink-rate",
	}},
	generalFlags,
}

var policyFlagGroups = []FlagGroup{
	{"Policy", []string{"type", "mode", "enabled"}},
	{"Metric", []string{"metric", "query", "formula", "fallback", "fallback-after"}},
	{"Target and Predictive Policy", []string{"target", "above"}},
	{"Step Policy", []string{"operator", "threshold", "periods", "direction", "adjustment", "adjustment-type", "step", "cooldown"}},
	{"Schedule Policy", []string{"cron", "time-zone", "duration", "floor", "ceiling"}},
	generalFlags,
}

var keyspaceFlagGroups = []FlagGroup{
	{"Sharding", []string{"shards", "strategy", "splits", "numeric", "placement", "frozen"}},
	{"Storage", []string{"replicas", "min-in-sync", "replication", "in-memory", "quota", "eviction", "database"}},
	{"Owner", []string{"owners", "release-timeout"}},
	generalFlags,
}

var backupScheduleFlagGroups = []FlagGroup{
	{"Schedule", []string{"at", "time-zone", "keep", "exclude", "timeout", "paused"}},
	{"Target", []string{"dir", "s3", "s3-endpoint", "s3-region", "s3-access-key-id", "s3-secret", "s3-upload-only"}},
	generalFlags,
}

// backtestFlagGroups are those of backtest and of group advise.
var backtestFlagGroups = []FlagGroup{
	{"Scenario", []string{"with", "change", "compare", "peer-target", "above"}},
	{"Load", []string{"file", "scale-on", "policies", "days", "metric"}},
	{"CSV file", csvFlagNames},
	{"Model", []string{
		"capacity", "carries", "max-throughput", "price", "startup", "drain", "service-time", "objective", "queue-timeout",
		"min", "max", "warmup", "shape", "scatter",
	}},
	{"Report", []string{"html", "svg", "title"}},
}
