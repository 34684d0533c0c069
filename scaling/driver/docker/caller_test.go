//go:build linux

package docker_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestACallerIsFoundByItsAddress(t *testing.T) {
	var hasExited atomic.Bool
	var inspections atomic.Int64
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "-a/json") {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		inspections.Add(1)
		_, _ = fmt.Fprintf(w, `{"State":{"Running":%t},"NetworkSettings":{"Networks":{"bridge":{"IPAddress":"192.0.2.2"},"shop":{"IPAddress":"198.51.100.2"}}}}`,
			!hasExited.Load())
	}))
	must(t, os.WriteFile(filepath.Join(n.cfg.Dir, "a"), []byte(`{"ID":"a"}`), 0o600))
	n.reopen(t)

	for _, c := range []struct {
		name, from           string
		isSuspect, hasExited bool
		want                 string
		inspections          int64
	}{
		{"a linked container", "192.0.2.2", false, false, "a", 0},
		{"a container of another program", "192.0.2.3", true, false, "", 0},
		{"a suspect", "192.0.2.2", true, false, "a", 1},
		{"its second network", "198.51.100.2", true, false, "a", 1},
		{"its address after it has exited", "192.0.2.2", true, true, "", 1},
	} {
		hasExited.Store(c.hasExited)
		inspections.Store(0)

		from, to := netip.MustParseAddrPort(c.from+":40000"), netip.MustParseAddrPort("192.0.2.1:5432")
		got := n.FindCaller(t.Context(), from, to, func(string) bool { return c.isSuspect })
		if got != c.want || inspections.Load() != c.inspections {
			t.Errorf("%s: found %q with %d inspections", c.name, got, inspections.Load())
		}
	}
}
