package diagnosis

import "time"

// loginsRefused reports the nodes at which more passwords wait than bcrypt can check. It is only a warning:
// anybody can cause it, and those refused are usually the guessers themselves.
func loginsRefused(d *diagnosis) {
	const hint = "somebody is probably guessing passwords: block them in a firewall or with service.allowFrom, or use passwords in plain text, which never wait"
	for n, r := range d.reportingNodes {
		if len(r.RefusingLogins) > 0 {
			d.report(n.name, time.Time{}, hint, "node %s is refusing first logins to %s: too many passwords wait to be checked", n.name, listNames(r.RefusingLogins))
		}
	}
}
