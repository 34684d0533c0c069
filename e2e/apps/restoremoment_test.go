//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"path/filepath"
)

// counterScript writes a counter to the uploads a and z, in that order and without a break, until the file "counted" exists.
const counterScript = `until [ -e counted ]; do sleep 0.1; done | paceline exec -i uploads -- /usr/bin/python3 -c '
import os, select
files = [os.open(os.environ["PACELINE_VOLUMES"] + "/data/files/" + name, os.O_CREAT | os.O_WRONLY, 0o600) for name in "az"]
count = 0
while not select.select([0], [], [], 0)[0]:
    count += 1
    for file in files:
        os.pwrite(file, b"%12d" % count, 0)
'`

// startCounter gives the uploads two files that agree only if the backup has paused their writer.
func (r *restores) startCounter() (stop func()) {
	ended := make(chan error, 1)
	go func() {
		_, err := r.shell(counterScript)
		ended <- err
	}()
	r.eventually("the counter", func() error { return r.storeOf("uploads").try(`[ "$(http /z)" -gt 0 ]`) })

	return func() {
		must(r.t, os.WriteFile(filepath.Join(r.dir, "counted"), nil, 0o600))
		must(r.t, <-ended)
	}
}

func (r *restores) checkCounter() {
	out, err := r.storeOf("uploads").run("http /a; http /z")
	must(r.t, err)

	var a, z int
	if _, err := fmt.Sscan(out, &a, &z); err != nil || z == 0 || (a != z && a != z+1) {
		r.t.Fatalf("the files a and z are not of one moment: %q", out)
	}
}
