package node_test

import (
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func TestFounderWaitsForItsLevel(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *node.Node){
		"stop": func(t *testing.T, n *node.Node) { must(t, n.Stop(t.Context())) },
		"kill": func(_ *testing.T, n *node.Node) { n.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := threeConfigs(t)[0]
			cfg.RedisAddr, cfg.DNSAddr = harness.FreeAddr(t), harness.FreeAddr(t)
			added := &config.AddedServer{Use: "added server", Flag: "added-addr", Addr: "127.0.0.1:0"} // it must not be served
			cfg.Added = append(cfg.Added, added)
			n := startWith(t, true, []config.Config{cfg})[0]

			for path, want := range map[string]int{"/livez": http.StatusOK, "/readyz": http.StatusServiceUnavailable, "/metrics": http.StatusOK} {
				request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.API()+path, nil)
				must(t, err)
				request.Header.Set("Authorization", "Bearer "+n.LocalToken())
				response, err := http.DefaultClient.Do(request)
				must(t, err)
				must(t, response.Body.Close())
				if response.StatusCode != want {
					t.Errorf("%s: got status %d, want %d", path, response.StatusCode, want)
				}
			}

			c := clientOf(t, n)
			defer c.Close()
			status, err := c.Status(t.Context())
			must(t, err)
			if len(status.Problems) == 0 {
				t.Error("the status of a founder without the others has no problem")
			}

			end(t, n)
			if _, err := os.Stat(filepath.Join(cfg.DataDir, "store")); !errors.Is(err, fs.ErrNotExist) || n.HasStarted() {
				t.Errorf("the node has started: %t; its store: %v", n.HasStarted(), err)
			}
			for _, addr := range []string{n.API(), n.Traffic(), cfg.RedisAddr, cfg.DNSAddr, added.Addr} {
				if conn, err := net.Dial("tcp", addr); err == nil {
					_ = conn.Close()
					t.Errorf("%s still accepts connections", addr)
				}
			}
		})
	}
}
