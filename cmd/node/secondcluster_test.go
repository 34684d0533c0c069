package node_test

import (
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestEmptiedFirstNodeServesOnlyOnceAcknowledged(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	configs := threeConfigs(t)
	old := startWith(t, true, configs)
	eventually(t, "a cluster", func() bool { return old[0].Unready()+old[1].Unready()+old[2].Unready() == "" })
	old[0].Kill()

	// It is founded elsewhere: without a key, the old cluster could adopt it before it has an ID.
	cfg := configs[0]
	must(t, os.RemoveAll(cfg.DataDir))
	cfg.Join, cfg.BootstrapExpect = nil, 1
	cfg.PeerAddr, cfg.GossipAddr, cfg.RedisAddr = harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	n := startWith(t, true, []config.Config{cfg})[0]
	eventually(t, "a second cluster", func() bool { return n.Unready() == "" })
	must(t, n.Stop(t.Context()))

	cfg.PeerAddr = configs[0].PeerAddr
	n = startWith(t, true, []config.Config{cfg})[0]
	reply := setThroughRedis(t, cfg.RedisAddr, n.LocalToken())
	if n.Cluster().State().HasUserData() {
		t.Fatalf("a Redis command at the start has stored something: %q", reply)
	}
	eventually(t, "the node to stop serving", func() bool { return n.Cluster().SecondCluster() != nil })

	c := clientOf(t, n)
	defer c.Close()
	request := func(method, path, body string) string {
		if _, err := c.Raw(t.Context(), method, path, []byte(body), client.Once()); err != nil {
			return err.Error()
		}
		return ""
	}
	status, err := c.Status(t.Context())
	must(t, err)
	var problems string
	for _, p := range status.Problems {
		problems += p.Message
	}

	for what, response := range map[string]string{
		"a list": request(http.MethodGet, "/v1/groups", ""), "a write": request(http.MethodPut, "/v1/keyspaces/orders", "{}"),
		"Redis": setThroughRedis(t, cfg.RedisAddr, n.LocalToken()), "readiness": n.Unready(), "status": problems,
	} {
		if !strings.Contains(response, "has founded an empty cluster") {
			t.Errorf("%s: got %q", what, response)
		}
	}

	site, err := http.Get("http://" + n.Traffic()) //nolint:noctx // the node responds at once
	must(t, err)
	must(t, site.Body.Close())
	if site.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("the site has the status %d", site.StatusCode)
	}

	_, err = c.AcknowledgeLoss(t.Context(), cfg.Name)
	must(t, err)
	if failure := request(http.MethodPut, "/v1/keyspaces/orders", "{}"); failure != "" {
		t.Errorf("a write after the acknowledgement: %s", failure)
	}
}

// setThroughRedis returns the replies to a login and a SET.
func setThroughRedis(t *testing.T, address, token string) string {
	conn, err := net.Dial("tcp", address)
	must(t, err)
	defer conn.Close()

	_, err = conn.Write([]byte("AUTH " + token + "\r\nSET key value\r\nQUIT\r\n"))
	must(t, err)
	reply, err := io.ReadAll(conn)
	must(t, err)
	return string(reply)
}
