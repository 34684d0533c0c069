package resp_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestScanDuringSplits finds every key although the shards are split on the way, and commands with several keys find them after that.
func TestScanDuringSplits(t *testing.T) {
	inManyShards(t, func(t *testing.T, p *ports) {
		conn := p.dial("a", p.plain)
		const keys = 500
		command := "MSET"
		for n := range keys {
			command += fmt.Sprintf(" k%d v%d", n, n)
		}
		if out, err := ask(conn, command+"\r\n", 1); err != nil || out != "+OK\n" {
			t.Fatal(out, err)
		}
		found := map[string]bool{}
		for cursor, shards := "0", 2048; ; {
			out, err := ask(conn, "SCAN "+cursor+" COUNT 100\r\n", 1)
			lines := strings.Fields(out)
			if err != nil || len(lines) < 3 {
				t.Fatal(out, err)
			}
			for _, key := range lines[3:] {
				found[strings.Trim(key, `"`)] = true
			}
			if cursor = strings.Trim(lines[1], `"`); cursor == "0" {
				break
			}
			if shards <= 8192 {
				if k, err := p.store.Split(t.Context(), "default", shards); err != nil || k.Shards != shards {
					t.Fatal(k, err)
				}
				shards *= 2
			}
		}
		for n := range keys {
			if !found[fmt.Sprint("k", n)] {
				t.Errorf("k%d was not found", n)
			}
		}
		if out, err := ask(conn, "MGET k1 k2 k3\r\nDBSIZE\r\n", 2); err != nil || strings.Join(strings.Fields(out), " ") != `3: "v1" "v2" "v3" :500` {
			t.Errorf("%q, %v", out, err)
		}
	})
}
