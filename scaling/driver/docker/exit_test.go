//go:build linux

package docker_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

func TestAnExitIsConfirmedOnlyIfNothingCausedIt(t *testing.T) {
	for name, c := range map[string]struct {
		// events are the actions that the engine sends; "refuse" and "vanish" are its own failures.
		events   string
		patience time.Duration
		says     string
		blames   bool
	}{
		"of its own accord":            {events: "die"},
		"docker stop":                  {events: "kill die", says: "stopped by a signal"},
		"a signal that is logged late": {events: "die kill", says: "stopped by a signal"},
		"a restarted engine":           {says: "no record of the exit", blames: true},
		"an engine that shuts down":    {events: "die", patience: 1000 * time.Hour, says: "may be shutting down", blames: true},
		"an engine that is gone":       {events: "die vanish", says: "is not responding", blames: true},
		"a proxy that refuses":         {events: "refuse", says: "not allowed", blames: true},
	} {
		t.Run(name, func(t *testing.T) {
			var isGone atomic.Bool
			version := func() string {
				if isGone.Load() {
					panic(http.ErrAbortHandler)
				}
				return oldestAPI()
			}

			n := openAt(t, standIn(t, version, func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/containers/json":
					_, _ = io.WriteString(w, `[{"Labels":{"paceline.instance":"a"}}]`)
				case "/events":
					for action := range strings.FieldsSeq(c.events) {
						switch action {
						case "refuse":
							http.Error(w, "not allowed", http.StatusForbidden)
						case "vanish":
							isGone.Store(true)
						default:
							_, _ = fmt.Fprintf(w, "{\"Action\":%q}\n", action)
						}
					}
				default:
					_, _ = io.WriteString(w, `{"State":{"Running":false}}`)
				}
			}))
			drivertest.Eventually(t, "the driver knows the container", func() bool {
				_, isKnown, _ := driver.Find(t.Context(), n, "a")
				return isKnown
			})
			docker.SetExitPatience(n.Driver, c.patience)

			err := n.ConfirmExit(t.Context(), "a")
			isGone.Store(false)
			if (err == nil) != (c.says == "") || !strings.Contains(fmt.Sprint(err), c.says) || (fsm.KindOf(err) == fsm.Unavailable) != c.blames {
				t.Errorf("got %v of kind %q, want %q", err, fsm.KindOf(err), c.says)
			}
		})
	}
}
