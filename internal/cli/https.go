package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/units"
)

var httpsFlags = []string{"https", "https-secret", "allow-http", "hsts"}

// httpsFields are the flags of a service's HTTPS settings.
func httpsFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().Bool("https", false, "serve the hosts over HTTPS, with certificates from ACME unless --https-secret is set; --https=false turns it off")
	f.tie(cmd, "https", "service.https", func(c *cobra.Command) (any, error) {
		if isOn, _ := c.Flags().GetBool("https"); isOn {
			return anyObject{}, nil
		}
		return nil, nil
	})

	f.text(cmd, "https-secret", "service.https.secret", "secret with a PEM certificate chain and its key; implies --https, and \"\" returns to ACME")
	f.boolean(cmd, "allow-http", "service.https.allowHttp", "serve plain HTTP requests instead of redirecting them to HTTPS")

	cmd.Flags().String("hsts", "", "max-age of the Strict-Transport-Security header, as a `duration` such as 1h or 365d; 0 sends none")
	f.tie(cmd, "hsts", "service.https.hsts", func(c *cobra.Command) (any, error) { return parseHSTS(c.Flag("hsts").Value.String()) })

	for _, flag := range []string{"https-secret", "hsts"} {
		_ = cmd.RegisterFlagCompletionFunc(flag, cobra.NoFileCompletions)
	}
}

// parseHSTS reads the duration of --hsts.
func parseHSTS(text string) (string, error) {
	age, err := units.ParseDuration(text)
	if err != nil {
		return "", fmt.Errorf("--hsts must be a duration such as 1h or 365d, not %q", text)
	}
	return age.String(), nil
}

// httpsFlagOf returns the last of [httpsFlags] that was given, or "".
func httpsFlagOf(cmd *cobra.Command) (given string) {
	for _, flag := range httpsFlags {
		if cmd.Flags().Changed(flag) {
			given = flag
		}
	}
	return given
}

// completeHTTPSPatch is [completeHTTPS] for an update of a group.
func completeHTTPSPatch(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch document) error {
	if httpsFlagOf(cmd) == "" {
		return asciiHosts(patch)
	}

	g, err := c.GetGroup(ctx, name, strong)
	if err != nil {
		return err
	}
	return completeHTTPS(cmd, patch, g.Service)
}

// completeHTTPS converts international host names, and checks the HTTPS flags against the service as it is, which may
// be nil. No flag but --https and --https-secret turns HTTPS on, and --https=false creates no service.
func completeHTTPS(cmd *cobra.Command, d document, old *fsm.Service) error {
	flag := httpsFlagOf(cmd)
	if flag == "" {
		return asciiHosts(d)
	}
	isOn, _ := cmd.Flags().GetBool("https")
	isOff := !isOn && cmd.Flags().Changed("https")
	hasSecret := cmd.Flag("https-secret").Value.String() != ""

	switch {
	case cmd.Flags().Changed("no-service"):
		return usagef("--no-service cannot be used with --%s", flag)
	case isOff && flag != "https":
		return usagef("--https=false cannot be used with --%s", flag)
	case isOff && !old.HasHTTPS():
		service, _ := d["service"].(map[string]any)
		delete(service, "https")
		if len(service) == 0 && !cmd.Flags().Changed("file") {
			delete(d, "service")
		}
	case !isOn && !hasSecret && !old.HasHTTPS() && !cmd.Flags().Changed("file"):
		return usagef("--%s needs a service with HTTPS; add --https", flag)
	}
	return asciiHosts(d)
}

// asciiHosts is [fleetfile.ASCIIHosts] with a usage error.
func asciiHosts(d document) error {
	if err := fleetfile.ASCIIHosts(d); err != nil {
		return usagef("%v", err)
	}
	return nil
}

// asciiHost is [fleetfile.ASCIIHost] with a usage error.
func asciiHost(host string) (string, error) {
	ascii, err := fleetfile.ASCIIHost(host)
	if err != nil {
		return "", usagef("%v", err)
	}
	return ascii, nil
}

// httpsURLs returns the URLs of hosts that are served over HTTPS.
func httpsURLs(hosts []string, pathPrefix string) string {
	urls := make([]string, len(hosts))
	for k, host := range hosts {
		urls[k] = "https://" + host + pathPrefix
	}
	return strings.Join(urls, ",")
}

// httpsRoutes describes a service with HTTPS by its URLs and its dedicated ports.
func httpsRoutes(s *fsm.Service) string {
	text := httpsURLs(s.Hosts, s.PathPrefix)
	for _, port := range s.OwnPorts() {
		text += fmt.Sprintf(",:%d", port)
	}
	return text
}
