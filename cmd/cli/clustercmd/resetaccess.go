package clustercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func clusterResetAccess(env *command.Env) *cobra.Command {
	yes := false
	cmd := env.Verb("reset-access", "Revoke all tokens and invitations and rotate the cluster's keys after a compromise",
		"paceline node remove n4 --force\npaceline cluster reset-access --yes", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			if !yes {
				return &exit.UsageError{Text: "this revokes all tokens and invitations, including your own, and the recovery key of new backups", Hint: "add --yes to confirm"}
			}

			stored := readCredentials(ctx, c) // afterwards, the token is revoked
			if err := c.ResetAccess(ctx); err != nil {
				return err
			}

			text := "all tokens and invitations revoked; to create a new token, run `paceline token create NAME` on a node.\n" +
				"curl, Prometheus and other clients also need the new CA certificate: `paceline cluster authority`.\n" +
				"The recovery key was revoked too, so backups fail until you run `paceline cluster recovery-key FILE`; keep the old key for the old backups"
			replaced, forUser := stored.describeReset()
			text += bulleted("The cluster is replacing:", replaced) + bulleted("It cannot replace these; do that yourself:", forUser)
			return env.Out.Say("%s", output.Verbatim(text))
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm revoking all tokens and invitations")
	return cmd
}

func bulleted(title string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return "\n\n" + title + "\n- " + strings.Join(items, "\n- ")
}

// storedCredentials are the credentials in the replicated state, beside tokens and the cluster's own keys.
type storedCredentials struct {
	secrets      []string
	certificates []client.Certificate
	acme         client.ACMEStatus
	// isPartial says that something could not be read, which must not hold up a reset.
	isPartial bool
}

// readCredentials lists the cluster's credentials for the report of a reset. A failed read only marks the result as partial.
func readCredentials(ctx context.Context, c *client.Client) (s storedCredentials) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	acme, err := c.ACME(ctx)
	if err == nil {
		s.acme = *acme
	}
	s.isPartial = err != nil

	for secret, err := range client.Pages(ctx, c.ListSecrets, command.Strong) {
		if err != nil {
			s.isPartial = true
			break
		}
		s.secrets = append(s.secrets, secret.Name)
	}
	for certificate, err := range client.Pages(ctx, c.ListCertificates) {
		if err != nil {
			s.isPartial = true
			break
		}
		s.certificates = append(s.certificates, certificate)
	}
	return s
}

// describeReset returns two lists for the report of a reset: the credentials that the cluster replaces, and those that the user must
// replace.
func (s *storedCredentials) describeReset() (replaced, forUser []string) {
	var acmeHosts, certificateSecrets []string
	for _, c := range s.certificates {
		switch {
		case c.Secret != "":
			certificateSecrets = append(certificateSecrets, c.Secret)
		case c.Fingerprint != "":
			acmeHosts = append(acmeHosts, c.Host)
		}
	}
	add := func(list *[]string, names []string, format string) {
		if len(names) > 0 {
			*list = append(*list, fmt.Sprintf(format, output.EscapeField(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", "))))
		}
	}

	replaced = append(replaced, "the keys of session cookies, so all sessions begin anew")

	switch {
	case s.acme.Configured && !s.acme.Paused:
		replaced = append(replaced, "the key of the ACME account at the configured CA")
		add(&replaced, acmeHosts, "the certificates of %s; see: paceline certificate list")
	case s.acme.Paused:
		forUser = append(forUser, "the key of the ACME account, and its certificates: orders are paused until you run `paceline certificate configure --yes`")
	default:
		add(&forUser, acmeHosts, "the certificates of %s: paceline certificate renew HOST")
	}

	add(&forUser, acmeHosts, "the earlier certificates of %s: they stay valid until you revoke them at their CA")
	add(&forUser, certificateSecrets, "the certificates in the secrets %s: get new ones with new keys, and revoke the old ones")
	if s.acme.EABKeyID != "" {
		add(&forUser, []string{s.acme.EABKeyID}, "the key of the external ACME account %s: get a new one, and pass it to `paceline certificate configure`; "+
			"at a CA that cannot change an account's key, renewals wait for that, and the old account stays usable")
	}
	if s.acme.Configured {
		forUser = append(forUser, "ACME accounts at CAs that the cluster has used before: close them there")
	}

	others := slices.DeleteFunc(slices.Clone(s.secrets), func(name string) bool { return slices.Contains(certificateSecrets, name) })
	add(&forUser, others, "the secrets %s: change each value where it is used, then run `paceline secret set NAME`")
	if s.isPartial {
		forUser = append(forUser, "secrets and certificates that could not be read; see `paceline secret list` and `paceline certificate list`")
	}

	return replaced, append(forUser,
		"the tokens of running instances: paceline group restart GROUP",
		"passwords in templates' variables and in volumes",
		"keys and secrets in earlier backups: repeat this command after you restore one",
		"credentials in the machine's own files: --token-file, --traffic-key, a provisioner's key, a pool provider's token")
}
