package trafficcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// acmeDirectories are the names that --acme-directory accepts in place of a URL.
var acmeDirectories = map[string]string{
	"letsencrypt":         client.LetsEncrypt,
	"letsencrypt-staging": "https://acme-staging-v02.api.letsencrypt.org/directory",
}

func certificateConfigure(env *command.Env) *cobra.Command {
	var cmd *cobra.Command
	var yes bool
	cmd = env.Verb("configure", "Set or show the CA from which the cluster orders certificates",
		"paceline certificate configure --acme-email ops@example.com\n"+
			"paceline certificate configure                     # show the settings\n"+
			"paceline certificate configure --acme-directory letsencrypt-staging\n"+
			"paceline certificate configure --acme-directory https://ca.internal/acme/directory --acme-ca-file root.pem", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			req, err := acmeRequest(env, cmd)
			if err != nil {
				return err
			}
			req.Reissue = yes

			if req == (client.ACMERequest{}) {
				status, err := c.ACME(ctx)
				if err != nil {
					return err
				}
				return showACME(env.Out, status)
			}

			status, err := c.ConfigureACME(ctx, req)
			if err != nil {
				return err
			}
			env.Out.Notef("note: by configuring ACME, you accept the terms of service of the CA at %s", output.OneLine(status.Directory))
			if status.Account == "" {
				env.Out.Notef("note: the settings are saved, but not checked yet: the leader now registers the account; to see the result: paceline certificate configure")
			}
			return showACME(env.Out, status)
		})
	cmd.Long = `Set the CA from which the cluster orders certificates through ACME, by default Let's Encrypt.
Configuring it accepts that CA's terms of service. Nothing is ordered before. Only admins can do this.

Without flags, it shows the current settings. Settings that you do not specify keep their values,
and an empty value clears one. Another directory clears the CA file and the external account, and
replaces all certificates from ACME; the old ones are served until then.`

	for _, f := range []struct{ name, path, help string }{
		{"acme-email", "email", "contact `address` of the account"},
		{"acme-directory", "directory", "`URL` of the CA's ACME directory, or letsencrypt (the default) or letsencrypt-staging"},
		{"acme-ca-file", "rootCas", "PEM `file` with the root certificates of the directory's server (default: the system's)"},
		{"acme-eab-key-id", "eabKeyId", "key `ID` for external account binding, if the CA requires it"},
		{"acme-eab-key-file", "eabKey", "`file` with the HMAC key for external account binding, or - for standard input"},
	} {
		cmd.Flags().String(f.name, "", f.help)
		_ = cmd.Flags().SetAnnotation(f.name, exit.FieldsAnnotation, []string{f.path})
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm replacing existing certificates; alone, resume orders after a restore or a failure of the account")
	return cmd
}

// acmeRequest reads the flags that were given, and their files.
func acmeRequest(env *command.Env, cmd *cobra.Command) (req client.ACMERequest, err error) {
	given := func(flag string) *string {
		if !cmd.Flags().Changed(flag) {
			return nil
		}
		return new(cmd.Flag(flag).Value.String())
	}

	req.Email = given("acme-email")
	req.EABKeyID = given("acme-eab-key-id")
	req.Directory = given("acme-directory")
	if req.Directory != nil {
		if *req.Directory == "" { // an unset variable must not select a public CA
			return req, exit.Usagef("--acme-directory is empty; give a URL, or letsencrypt")
		}
		req.Directory = new(cmp.Or(acmeDirectories[*req.Directory], *req.Directory))
	}

	req.RootCAs, err = contentOf(env, given("acme-ca-file"))
	if err != nil {
		return req, err
	}
	req.EABKey, err = contentOf(env, given("acme-eab-key-file"))
	return req, err
}

// contentOf returns the content of the file that a flag names. It returns nil for an absent flag, and "" for an empty one.
func contentOf(env *command.Env, path *string) (*string, error) {
	if path == nil || *path == "" {
		return path, nil
	}

	raw, err := env.In.ReadKey(*path)
	if err == nil && strings.TrimSpace(string(raw)) == "" {
		err = exit.Usagef("%s is empty", *path)
	}
	return new(string(raw)), err
}

func showACME(out *output.Printer, s *client.ACMEStatus) error {
	if out.Format == "name" {
		_, err := fmt.Fprintln(out.Stdout, output.OneLine(s.Directory))
		return err
	}
	if !out.ForPeople() {
		return out.Encode(s)
	}
	if !s.Configured {
		return out.Say("ACME is not configured; to use Let's Encrypt and accept its terms: paceline certificate configure --acme-email ADDRESS")
	}

	var lines output.Details
	lines.Add("directory", s.Directory)
	lines.Add("email", output.Dash(s.Email))
	if s.RootCAs != "" {
		lines.Add("roots", fmt.Sprintf("%d from --acme-ca-file", strings.Count(s.RootCAs, "BEGIN CERTIFICATE")))
	}
	lines.Add("eab key id", s.EABKeyID)
	lines.Add("account", cmp.Or(s.Account, "not registered yet"))
	if s.Paused {
		lines.Add("paused", "the settings were restored from another cluster; to order certificates here: paceline certificate configure --yes")
	}
	addFailure(out, &lines, s.Failure)
	if s.Failure != nil {
		lines.Add("note", "to retry now with these settings: paceline certificate configure --yes")
	}
	return lines.Print(out.Stdout)
}
