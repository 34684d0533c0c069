package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var siteFlags = []string{
	"canonical-host", "strip-path-prefix", "response-header", "hide-header", "allow-from", "basic-auth", "compress", "asset-path", "access-log",
}

// siteFields are the flags of a service that refuse, redirect or rewrite requests and responses.
func siteFields(cmd *cobra.Command, f *fields) {
	flags := cmd.Flags()
	host := flags.String("canonical-host", "", "the one of the hosts to which the others redirect, or none")
	f.tie(cmd, "canonical-host", "service.canonicalHost", func(*cobra.Command) (any, error) {
		if *host == "none" {
			return "", nil
		}
		return asciiHost(*host)
	})
	f.boolean(cmd, "strip-path-prefix", "service.stripPathPrefix", "remove the path prefix from the path that instances get")

	set := flags.StringArray("response-header", nil, "header of every response, as 'NAME: VALUE' (repeatable); 'NAME:' undoes this or --hide-header")
	hidden := flags.StringArray("hide-header", nil, "`NAME` of a header to remove from the instances' responses, such as Server (repeatable)")
	for _, flag := range []string{"response-header", "hide-header"} {
		f.tie(cmd, flag, "service.responseHeaders", func(*cobra.Command) (any, error) { return responseHeaders(*set, *hidden) })
	}

	flags.StringArray("allow-from", nil, "admit only clients in this address or CIDR range (repeatable; replaces the current list), or any")
	f.tie(cmd, "allow-from", "service.allowFrom", func(c *cobra.Command) (any, error) { return listOrNull(c, "allow-from", "any") })

	secret := flags.String("basic-auth", "", "ask for a password: the `SECRET` with lines of USER:PASSWORD, or none")
	f.tie(cmd, "basic-auth", "service.basicAuthSecret", func(*cobra.Command) (any, error) {
		if *secret == "none" {
			return (*string)(nil), nil // null, with a type that a file's null does not have
		}
		if !fsm.ValidName(*secret) { // it may be a password
			return nil, errors.New("--basic-auth must be none, or the name of a secret that you have stored with: paceline secret set NAME < FILE")
		}
		return *secret, nil
	})

	f.boolean(cmd, "compress", "service.compress", "compress text responses with zstd or gzip")
	flags.StringArray("asset-path", nil, "path prefix, such as /assets, whose 404s are tried on the other version during a rollout (repeatable), or none")
	f.tie(cmd, "asset-path", "service.assetPaths", func(c *cobra.Command) (any, error) { return listOrNull(c, "asset-path", "none") })
	f.boolean(cmd, "access-log", "service.accessLog", "keep recent requests for paceline logs --access; on unless --access-log=false")

	for _, flag := range []string{"canonical-host", "response-header", "hide-header", "allow-from", "basic-auth", "asset-path"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

// checkCompressSyntax refuses an encoding after --compress, which would count as an argument after the group's name.
func checkCompressSyntax(cmd *cobra.Command, args []string) error {
	isEncoding := func(arg string) bool {
		_, noFile := os.Stat(arg)
		return slices.Contains([]string{"gzip", "zstd", "br"}, arg) && noFile != nil
	}
	if cmd.Flags().Changed("compress") && len(args) > 1 && slices.ContainsFunc(args[1:], isEncoding) {
		return errors.New("--compress takes no value: each client gets zstd or gzip, as it accepts")
	}
	return nil
}

// responseHeaders returns the merge patch of --response-header and --hide-header. Names are canonical, so that another
// spelling replaces a header.
func responseHeaders(lines, hidden []string) (map[string]any, error) {
	given, err := parseHeaders(lines)
	if err != nil {
		return nil, errors.New("--response-header must be 'NAME: VALUE'")
	}

	headers := map[string]any{}
	for name, value := range given {
		headers[http.CanonicalHeaderKey(name)] = value
	}
	for _, name := range hidden {
		headers[http.CanonicalHeaderKey(name)] = ""
	}
	return headers, nil
}

// listOrNull reads a repeatable flag whose values may also be separated by commas. Only its keyword empties the list:
// an empty value is more likely an unset variable.
func listOrNull(c *cobra.Command, flag, keyword string) ([]string, error) {
	given, err := c.Flags().GetStringArray(flag)
	if err != nil {
		return nil, err
	}

	values := strings.Fields(strings.ReplaceAll(strings.Join(given, ","), ",", " "))
	switch {
	case len(values) == 0:
		return nil, fmt.Errorf("--%s is empty; to remove the setting, use --%[1]s %s", flag, keyword)
	case !slices.Contains(values, keyword):
		return values, nil
	case len(values) > 1:
		return nil, fmt.Errorf("--%s %s cannot be combined with other values", flag, keyword)
	}
	return nil, nil
}

// siteSummary tells briefly who may use a service, and how its responses are changed.
func siteSummary(s *fsm.Service) (text string) {
	if len(s.AllowFrom) > 0 {
		text += ", listed addresses only"
	}
	if s.BasicAuthSecret != "" {
		text += ", passwords in " + s.BasicAuthSecret
	}
	if s.Compress {
		text += ", compressed"
	}
	return text
}

// warnOfUnreachedNodes names the nodes that may not have learned a group's access rules.
func (a *app) warnOfUnreachedNodes(ctx context.Context, c *client.Client, g *fsm.Group) {
	if !g.Service.IsRestricted() {
		return
	}
	cluster, err := c.Cluster(ctx)
	if err != nil {
		a.warnUntold(err)
		return
	}

	unreached := cluster.Away
	for _, m := range cluster.Members {
		if m.Status != "alive" {
			unreached = append(unreached, m.Name)
		}
	}
	if len(unreached) > 0 {
		a.notef("warning: the cluster cannot reach %s; until it can, a proxy that still runs there serves group %s by its earlier access rules",
			strings.Join(unreached, ", "), g.Name)
	}
}
