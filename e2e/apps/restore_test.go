//go:build linux

package apps_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// redisScripts are a Redis whose restore command writes its file. It saves when it stops, and at no other time.
var redisScripts = map[string]string{
	"start": `exec redis-server --bind 127.0.0.1 --port "$PORT" --dir "$PACELINE_VOLUMES/data" --save '86400 1' --repl-diskless-sync-delay 0`,
	"cli":   `exec redis-cli -p "$PORT" "$@"`,
	"dump":  `exec redis-cli -p "$PORT" --rdb -`,
	"load":  `exec cat >"$PACELINE_VOLUMES/data/dump.rdb"`,
}

func TestRedisRestore(t *testing.T) {
	skipUnlessSelected(t, "restore")
	c := startCluster(interruptible(t), t)

	must(t, os.Mkdir(filepath.Join(c.dir, "redis"), 0o755))
	for name, line := range redisScripts {
		must(t, os.WriteFile(filepath.Join(c.dir, "redis", name), []byte("#!/bin/sh\n"+line+"\n"), 0o755))
	}
	c.paceline("deploy db ./redis --command start --volume data --no-service --check exec --check-command cli --check-command ping " +
		"--backup-dump dump --backup-restore load --stop-timeout 2m")

	add := func(prefix string) {
		c.sh(`for n in {1..100}; do echo "SET ` + prefix + `$n v"; done | paceline exec -i db -- cli`)
	}
	expectKeys := func(want string) {
		t.Helper()
		c.paceline("group update db --min 1 --wait")
		if got := strings.TrimSpace(c.sh("paceline exec db -- cli dbsize")); got != want {
			t.Fatalf("Redis has %s keys, want %s", got, want)
		}
	}

	add("saved")
	c.paceline("cluster recovery-key recovery.key")
	c.paceline("backup save redis.backup")
	add("later")

	// The restart overwrites the restored file. The later keys are only in memory until the old instance stops.
	const restore = "paceline backup restore redis.backup --recovery-key-file recovery.key --only volume/db --yes"
	_, err := c.shell(restore)
	if err == nil || !strings.Contains(err.Error(), "--load-before-start volume/db") {
		t.Fatalf("an empty Redis was restored: %v", err)
	}
	expectKeys("200")

	c.sh(restore + " --again --load-before-start volume/db")
	expectKeys("100")
	c.paceline("exec db -- cli set newest v")

	c.paceline("volume revert db --yes")
	expectKeys("200")
	c.paceline("volume revert db --yes")
	expectKeys("101")
}
