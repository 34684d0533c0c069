package redis_test

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

func TestPrometheusExporter(t *testing.T) {
	needPackages(t, "prometheus-redis-exporter")
	nodes := start(t, 3) // it writes one key
	nodes[0].run("keyspace", "create", "cache", "--database", "2")

	c := connect(t, nodes[0].Base+5, 0)
	for i := range 99 {
		eventually(t, "SET", func() error { return c.Set(t.Context(), fmt.Sprint(i), "value", time.Hour).Err() })
	}
	cache := connect(t, nodes[0].Base+5, 2)
	eventually(t, "SET", func() error { return cache.MSet(t.Context(), "a", 1, "b", 2).Err() })

	listen := harness.FreeAddr(t)
	exporter := exec.Command("prometheus-redis-exporter", "-redis.addr", address(nodes[1].Base+5), "-web.listen-address", listen)
	exporter.Env = []string{}
	nodes[0].cluster.Start("exporter", exporter)

	eventually(t, "a scrape", func() error {
		return scrape("http://"+listen+"/metrics",
			`redis_up 1`,
			`redis_exporter_last_scrape_error\{err=""\} 0`,
			`redis_db_keys\{db="db0"\} 100`,
			`redis_db_keys_expiring\{db="db0"\} 99`,
			`redis_db_keys\{db="db2"\} 2`,
			`redis_memory_used_bytes [1-9]\d{3,4}`,
			`redis_memory_max_bytes [1-9].*`,
			`redis_evicted_keys_total 0`,
			`redis_connected_clients [1-9]`,
			`redis_commands_processed_total [1-9]\d*`,
			`redis_instance_info\{maxmemory_policy="noeviction",.*role="master".*\} 1`,
		)
	})
}

// scrape fails unless each pattern matches a line.
func scrape(url string, patterns ...string) error {
	response, err := (&http.Client{Timeout: patience}).Get(url)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()

	metrics, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern + "$").Match(metrics) {
			return fmt.Errorf("no line matches %s:\n%s", pattern, metrics)
		}
	}
	return nil
}
