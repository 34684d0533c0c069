package clustercmd

import "github.com/pacelinehq/paceline/client"

// CredentialsFate returns what reset-access says that it replaces, and what it leaves to the user.
func CredentialsFate(secrets []string, certificates []client.Certificate, acme client.ACMEStatus, isPartial bool) (replaced, left []string) {
	return (&storedCredentials{secrets, certificates, acme, isPartial}).describeReset()
}
