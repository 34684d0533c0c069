package spec

import "github.com/pacelinehq/paceline/cmd/cli/command"

var containerFlags = command.FlagGroup{Title: "Container", Flags: []string{
	"build", "dockerfile", "build-target", "build-arg", "platform",
	"image-defaults", "user", "hostname", "entrypoint", "workdir", "init", "shm-size", "tmpfs", "temporary-path", "read-only", "expose",
}}

// GeneralFlags is the last heading in the help of each command that writes a resource.
var GeneralFlags = command.FlagGroup{Title: "General", Flags: []string{"file", "label", "reason", "adopt-data", "dry-run", "plan", "confirm", "detach", "wait", "wait-watch", "if-revision", "idempotency-key"}}

// DeployFlagGroups are the headings in the help of deploy, and of the commands that write a template or a group.
var DeployFlagGroups = []command.FlagGroup{
	{Title: "Template", Flags: []string{"template", "version"}},
	{Title: "Program", Flags: []string{"artifact", "command", "arg", "image", "registry-secret", "driver", "port", "container-port", "run-first", "run-first-timeout", "run-first-cpu", "run-first-memory"}},
	containerFlags,
	{Title: "Environment", Flags: []string{"env", "env-file", "unset-env", "expand", "no-expand", "secret", "secret-file", "mount", "unmount", "link", "unlink", "user-data"}},
	{Title: "Volume", Flags: []string{"volume", "detach-volume", "change-volumes", "backup", "backup-max-pause", "backup-dump", "backup-restore", "backup-restore-before-start"}},
	{Title: "Resource", Flags: []string{"cpu", "memory", "storage", "instance-type", "security-group", "price"}},
	{Title: "Health Check", Flags: []string{
		"check", "check-http", "check-host", "check-header", "check-status", "check-https",
		"check-service", "check-command", "check-port", "check-ttl", "check-interval", "check-timeout", "check-grace",
	}},
	{Title: "Traffic Check", Flags: []string{"traffic-check", "traffic-check-http", "traffic-check-command", "traffic-check-port"}},
	{Title: "Shutdown", Flags: []string{"stop-grace", "stop-drain", "stop-signal", "stop-signal-all", "stop-timeout"}},
	{Title: "Size and Placement", Flags: []string{"desired", "min", "max", "priority", "zone", "node-label", "every-node"}},
	{Title: "Project", Flags: []string{"project", "all-ports", "alias", "start-after", "may-complete"}},
	{Title: "Set", Flags: []string{"set", "catch-up-check", "catch-up-check-http", "catch-up-check-command", "catch-up-check-port"}},
	{Title: "Routing", Flags: []string{"route", "internal", "listen", "host", "service", "publish", "path-prefix", "balancer", "hash-on", "route-by-shard", "shard-key", "shard-wait", "durable", "sessions", "session-ttl", "session-cookie", "session-same-site", "error-page", "buffer-requests", "instance-protocol", "no-service"}},
	{Title: "Durable Key", Flags: append([]string{"turns", "handles"}, DurableKeyFlags...)},
	{Title: "Site", Flags: SiteFlags},
	{Title: "HTTPS", Flags: []string{"https", "https-secret", "allow-http", "hsts", "https-wait", "accept-terms"}},
	{Title: "Rollout", Flags: []string{"max-surge", "max-unavailable", "bake", "deadline", "auto-rollback", "watch", "canary", "canary-time", "blue-green", "keep"}},
	{Title: "Autoscaling", Flags: []string{
		"scale-on", "max-hourly-cost",
		"grow-window", "grow-cooldown", "grow-tolerance", "grow-rate",
		"shrink-window", "shrink-cooldown", "shrink-tolerance", "shrink-rate",
	}},
	GeneralFlags,
}

// SiteFlags are the flags of a service that refuse, redirect or rewrite requests and responses.
var SiteFlags = []string{
	"canonical-host", "strip-path-prefix", "response-header", "hide-header", "allow-from", "basic-auth", "compress", "asset-path", "access-log",
}

// DurableKeyFlags are the flags that need durable keys: those of alarms, and of the receipts of turns.
var DurableKeyFlags = []string{"alarm-timeout", "alarm-concurrency", "task-concurrency", "alarm-path", "alarm-grpc-method", "idempotency-ttl", "senders", "origins", "identity-cookies"}
