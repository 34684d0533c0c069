package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/internal/text/format"
)

// tokenExpiring has one finding for each date on which tokens expire. It does not name them, because only admins may list tokens.
func tokenExpiring(d *diagnosis) {
	type expiry struct {
		count        int
		since, first time.Time
	}

	byDate := map[string]expiry{}
	for _, t := range d.State.Tokens.All() {
		lifetime := t.ExpiresAt.Sub(t.CreatedAt)
		from := t.ExpiresAt.Add(-min(tokenNotice, lifetime/4))
		if t.ExpiresAt.IsZero() || lifetime <= briefToken || d.Now.Before(from) || d.Now.Sub(t.ExpiresAt) >= expiryTold {
			continue
		}

		date := t.ExpiresAt.UTC().Format(time.DateOnly)
		e := byDate[date]
		byDate[date] = expiry{count: e.count + 1, since: earliest(e.since, from), first: earliest(e.first, t.ExpiresAt)}
	}

	for _, date := range slices.Sorted(maps.Keys(byDate)) {
		e := byDate[date]
		subject := "an API token"
		if e.count > 1 {
			subject = "the first of " + format.Count(e.count, "API token")
		}
		event := "expires in " + format.Age(e.first.Sub(d.Now))
		if !d.Now.Before(e.first) {
			event = "expired " + format.Age(d.Now.Sub(e.first)) + " ago"
		}
		d.report(date, e.since, "as an admin, see paceline token list; create a replacement, and delete the old token once nothing uses it", "%s %s", subject, event)
	}
}
