package groupflags

import (
	"errors"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/fsm"
)

// siteFields are the flags of a service that refuse, redirect or rewrite requests and responses.
func siteFields(cmd *cobra.Command, f *spec.Fields) {
	flags := cmd.Flags()
	host := flags.String("canonical-host", "", "the one of the hosts to which the others redirect, or none")
	f.Tie(cmd, "canonical-host", "service.canonicalHost", func(*cobra.Command) (any, error) {
		if *host == "none" {
			return "", nil
		}
		return command.ASCIIHost(*host)
	})
	f.Bool(cmd, "strip-path-prefix", "service.stripPathPrefix", "remove the path prefix from the path that instances get")

	set := flags.StringArray("response-header", nil, "header of every response, as 'NAME: VALUE' (repeatable); 'NAME:' undoes this or --hide-header")
	hidden := flags.StringArray("hide-header", nil, "`NAME` of a header to remove from the instances' responses, such as Server (repeatable)")
	for _, flag := range []string{"response-header", "hide-header"} {
		f.Tie(cmd, flag, "service.responseHeaders", func(*cobra.Command) (any, error) { return responseHeaders(*set, *hidden) })
	}

	flags.StringArray("allow-from", nil, "admit only clients in this address or CIDR range (repeatable; replaces the current list), or any")
	f.Tie(cmd, "allow-from", "service.allowFrom", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "allow-from", "any") })

	secret := flags.String("basic-auth", "", "ask for a password: the `SECRET` with lines of USER:PASSWORD, or none")
	f.Tie(cmd, "basic-auth", "service.basicAuthSecret", func(*cobra.Command) (any, error) {
		if *secret == "none" {
			return (*string)(nil), nil // a typed nil encodes as null, but differs from a null in a file
		}
		if !fsm.ValidName(*secret) { // the error does not quote the value, which may be a password
			return nil, errors.New("--basic-auth must be none, or the name of a secret that you have stored with: paceline secret set NAME < FILE")
		}
		return *secret, nil
	})

	f.Bool(cmd, "compress", "service.compress", "compress text responses with zstd or gzip")
	flags.StringArray("asset-path", nil, "path prefix, such as /assets, whose 404s are tried on the other version during a rollout (repeatable), or none")
	f.Tie(cmd, "asset-path", "service.assetPaths", func(c *cobra.Command) (any, error) { return spec.ListOrNull(c, "asset-path", "none") })
	f.Bool(cmd, "access-log", "service.accessLog", "keep recent requests for paceline logs --access; on unless --access-log=false")

	command.CompleteNothing(cmd, "canonical-host", "response-header", "hide-header", "allow-from", "basic-auth", "asset-path")
}

// responseHeaders returns the merge patch of --response-header and --hide-header. Names are canonical, so that another
// spelling replaces a header.
func responseHeaders(lines, hidden []string) (map[string]any, error) {
	given, err := templateflags.ParseHeaders(lines)
	if err != nil {
		return nil, errors.New("--response-header must be 'NAME: VALUE'")
	}

	headers := map[string]any{}
	for name, value := range given {
		headers[http.CanonicalHeaderKey(name)] = value
	}
	for _, name := range hidden {
		headers[http.CanonicalHeaderKey(name)] = "" // an empty value hides the header
	}
	return headers, nil
}
