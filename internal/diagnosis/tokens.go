package diagnosis

import (
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// tokenExpiring reports all tokens in one finding. It does not name them, because only admins may list tokens.
func tokenExpiring(d *diagnosis) {
	var count int
	var since, first time.Time
	for _, t := range d.State.Tokens.All() {
		lifetime := t.ExpiresAt.Sub(t.CreatedAt)
		if t.ExpiresAt.IsZero() || t.Expired(d.Now) || lifetime <= briefToken {
			continue
		}

		if from := t.ExpiresAt.Add(-min(tokenNotice, lifetime/4)); !d.Now.Before(from) {
			count++
			since = earliest(since, from)
			first = earliest(first, t.ExpiresAt)
		}
	}

	const hint = "see paceline token list; create a replacement for each, and delete the old one once nothing uses it"
	left := format.Age(first.Sub(d.Now))
	if count == 1 {
		d.report("", since, hint, "an API token expires in %s", left)
	} else if count > 1 {
		d.report("", since, hint, "%d API tokens expire soon, the first in %s", count, left)
	}
}
