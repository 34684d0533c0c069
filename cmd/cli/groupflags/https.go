package groupflags

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/units"
)

var httpsFlags = []string{"https", "https-secret", "allow-http", "hsts"}

// httpsFields are the flags of a service's HTTPS settings.
func httpsFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().Bool("https", false, "serve the hosts over HTTPS, with certificates from ACME unless --https-secret is set; --https=false turns it off")
	f.Tie(cmd, "https", "service.https", func(c *cobra.Command) (any, error) {
		if isOn, _ := c.Flags().GetBool("https"); isOn {
			return spec.AnyObject{}, nil
		}
		return nil, nil
	})

	f.Text(cmd, "https-secret", "service.https.secret", "secret with a PEM certificate chain and its key; implies --https, and \"\" returns to ACME")
	f.Bool(cmd, "allow-http", "service.https.allowHttp", "serve plain HTTP requests instead of redirecting them to HTTPS")

	cmd.Flags().String("hsts", "", "max-age of the Strict-Transport-Security header, as a `duration` such as 1h or 365d; 0 sends none")
	f.Tie(cmd, "hsts", "service.https.hsts", func(c *cobra.Command) (any, error) { return parseHSTS(c.Flag("hsts").Value.String()) })

	command.CompleteNothing(cmd, "https-secret", "hsts")
}

// parseHSTS reads the duration of --hsts.
func parseHSTS(text string) (string, error) {
	age, err := units.ParseDuration(text)
	if err != nil {
		return "", fmt.Errorf("--hsts must be a duration such as 1h or 365d, not %q", text)
	}
	return age.String(), nil
}

// lastHTTPSFlag returns the last of [httpsFlags] that was given, or "".
func lastHTTPSFlag(cmd *cobra.Command) (given string) {
	for _, flag := range httpsFlags {
		if cmd.Flags().Changed(flag) {
			given = flag
		}
	}
	return given
}

// resolveHTTPSPatch is [ResolveHTTPS] for an update. It reads the stored group only if an HTTPS flag is given.
func resolveHTTPSPatch(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) error {
	if lastHTTPSFlag(cmd) == "" {
		return asciiHosts(patch)
	}

	g, err := c.GetGroup(ctx, name, command.Strong)
	if err != nil {
		return err
	}
	return ResolveHTTPS(cmd, patch, g.Service)
}

// ResolveHTTPS checks the HTTPS flags against the stored service (nil if there is none), and converts the international host
// names in the group's document to ASCII. If --https=false has nothing to turn off, it deletes the flag's keys from the document,
// because even an empty service object would create a service.
func ResolveHTTPS(cmd *cobra.Command, group spec.Document, stored *fsm.Service) error {
	flag := lastHTTPSFlag(cmd)
	if flag == "" {
		return asciiHosts(group)
	}
	turnsOn, _ := cmd.Flags().GetBool("https")
	turnsOff := !turnsOn && cmd.Flags().Changed("https")
	hasSecret := cmd.Flag("https-secret").Value.String() != ""
	hasFile := cmd.Flags().Changed("file") // the file may define a service, also with HTTPS

	switch {
	case cmd.Flags().Changed("no-service"):
		return exit.Usagef("--no-service cannot be used with --%s", flag)
	case turnsOff && flag != "https": // --https is first in httpsFlags, so another one is given too
		return exit.Usagef("--https=false cannot be used with --%s", flag)
	case turnsOff && !stored.HasHTTPS():
		service, _ := group["service"].(map[string]any)
		delete(service, "https")
		if len(service) == 0 && !hasFile {
			delete(group, "service")
		}
	case !turnsOn && !hasSecret && !stored.HasHTTPS() && !hasFile:
		return exit.Usagef("--%s needs a service with HTTPS; add --https", flag)
	}
	return asciiHosts(group)
}

// asciiHosts is [fleetfile.ASCIIHosts] with a usage error.
func asciiHosts(d spec.Document) error {
	if err := fleetfile.ASCIIHosts(d); err != nil {
		return exit.Usagef("%v", err)
	}
	return nil
}
