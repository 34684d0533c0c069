//go:build linux

package e2e_test

import (
	"strings"
	"testing"
)

// A browser has the broken version's file, and asks whether it has changed.
func TestBrowsersSeeARollback(t *testing.T) {
	t.Parallel()
	full(t)
	needs(t, "python3")

	out := alone(t, within+devCluster+`
mkdir -p site/public
printf '#!/bin/sh\nexec python3 -m http.server --bind "$PACELINE_ADDRESS" -d public "$PORT"\n' >site/start
chmod +x site/start
deploy() {
  echo "$1" >site/public/app.js
  paceline deploy site site --command start --route --min 3 --check-http / --check-timeout 5s --bake 1s >/dev/null
}
remember() { seen=$(curl -sI 127.0.0.1:7780/app.js | sed -n 's/^last-modified: //ip' | tr -d '\r'); }
ask() { echo "$1: $(curl -s -H "If-Modified-Since: $seen" '127.0.0.1:7780/app.js?[1-9]' | grep -c good) of 9"; }

deploy good
deploy broken
remember
paceline group rollback site >/dev/null
ask rollback
paceline group restart site >/dev/null
ask restart

deploy broken
remember
deploy good
ask revert
`)
	for _, step := range []string{"rollback", "restart", "revert"} {
		if !strings.Contains(out, step+": 9 of 9") {
			t.Errorf("after the %s, some browsers keep the broken file:\n%s", step, out)
		}
	}
}
