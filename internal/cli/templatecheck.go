package cli

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// checkFields are the flags of a template's health check.
func checkFields(cmd *cobra.Command, f *fields) {
	f.text(cmd, "check", "healthCheck.type", "health check type: http, tcp, grpc, exec, ttl or none")
	f.text(cmd, "check-http", "healthCheck.path", "path for an HTTP health check; implies --check http")
	*f = append(*f, field{"check-http", "healthCheck.type", func(*cobra.Command) (any, error) { return fsm.CheckHTTP, nil }})
	f.text(cmd, "check-service", "healthCheck.service", "service name for a grpc check (default: the whole server)")
	f.list(cmd, "check-command", "healthCheck.command", "command for an exec check; repeat the flag for each argument")
	f.integer(cmd, "check-port", "healthCheck.port", "port to check (default: the instance's port)")
	f.span(cmd, "check-ttl", "healthCheck.ttl", "how long a heartbeat stays valid in a ttl check (default 10s)")
	f.span(cmd, "check-interval", "healthCheck.interval", "time between health checks")
	f.span(cmd, "check-timeout", "healthCheck.timeout", "time after which a health check fails (default 1s)")
	f.span(cmd, "check-grace", "healthCheck.grace", "time allowed for a new instance to become healthy")

	f.text(cmd, "check-host", "healthCheck.host", "Host header of an http check, for programs that accept only their own names (default: the instance's address)")
	f.boolean(cmd, "check-https", "healthCheck.https", "use TLS for an http check, without verifying the certificate")

	headers := cmd.Flags().StringArray("check-header", nil, "request header of an http check, as 'NAME: VALUE' (repeatable); 'NAME:' removes it")
	f.tie(cmd, "check-header", "healthCheck.headers", func(*cobra.Command) (any, error) { return parseHeaders(*headers) })

	statuses := cmd.Flags().StringArray("check-status", nil, "statuses that pass an http check, such as 200-299,401; replaces the current list (default 200-399)")
	f.tie(cmd, "check-status", "healthCheck.statuses", func(*cobra.Command) (any, error) {
		return strings.Fields(strings.ReplaceAll(strings.Join(*statuses, ","), ",", " ")), nil
	})
}

// parseHeaders reads "NAME: VALUE" as curl does, and NAME=VALUE as the other flags do: a header's
// name contains neither sign. The error quotes nothing, because values are often credentials.
func parseHeaders(lines []string) (map[string]any, error) {
	headers := map[string]any{}
	for _, line := range lines {
		at := strings.IndexAny(line, ":=")
		if at < 1 {
			return nil, errors.New("--check-header must be 'NAME: VALUE'")
		}

		name, value := line[:at], strings.Trim(line[at+1:], " \t")
		headers[name] = value
		if value == "" {
			headers[name] = nil // a merge patch removes it
		}
	}
	return headers, nil
}

// checkSummary describes a template's health check in a few words, without the values of its headers.
func checkSummary(t *fsm.Template) string {
	check := t.CheckOrDefault()
	kind := check.Type
	if check.HTTPS {
		kind = "https"
	}

	text := strings.TrimSpace(kind + " " + check.Host + check.Path + check.Service)
	if len(check.Statuses) > 0 {
		text += ", status " + strings.Join(check.Statuses, ",")
	}
	if len(check.Headers) > 0 {
		text += ", with " + strings.Join(slices.Sorted(maps.Keys(check.Headers)), ",")
	}
	return text
}
