//go:build linux

package process_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

const artifactScript = `#!/bin/sh
test "$1" = check && exec test -r conf
exec 2> /dev/null
echo "uid $(id -u) reads $(cat conf) $(cat $PACELINE_ARTIFACT/conf)"
echo x > $HOME/a && mv $HOME/a $HOME/b && rm $HOME/b || echo BREACH no home
cat $1/other/conf && echo BREACH read
echo x >> $1/own/conf && echo BREACH write
ln -s /bin/sh $1/other/new && echo BREACH link
rm -f $1/other/run && echo BREACH remove
cat $HOME/../artifact/conf || cat $HOME/../*/conf && echo BREACH guess
grep -a artifact- /proc/$$/cmdline && echo BREACH command line
echo done; exec sleep 60`

// The permissions of the artifacts allow everything, so only Landlock protects them. Behind a closed
// directory the instance gets a copy.
func TestInstanceRunsInItsArtifact(t *testing.T) {
	needRoot(t)
	for _, mode := range []os.FileMode{0o755, 0o700} {
		outer, err := os.MkdirTemp("/var/lib", "paceline-test-")
		if err != nil {
			t.Skip(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(outer) })
		data := outer + "/data"
		for _, dir := range []string{data + "/own", data + "/other"} {
			must(t, errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o777), os.Chmod(outer, mode), os.Symlink("/bin/sh", dir+"/out"),
				os.WriteFile(dir+"/run", []byte(artifactScript), 0o555), os.WriteFile(dir+"/conf", []byte("blue"), 0o666), os.Chmod(dir+"/conf", 0o666)))
		}
		n := open(t, asNobody, func(c *process.Config) { c.Dir, c.Private, c.Allow = data+"/instances", []string{data}, nil })
		s := sample("web", data)
		s.ArtifactDir = data + "/own"
		for command, kind := range map[string]fsm.Kind{"out": fsm.Invalid, "conf": fsm.Invalid, "../other/run": fsm.Forbidden, "/bin/sh": fsm.Forbidden} {
			s.Command = command
			if _, err := n.Start(t.Context(), s); fsm.KindOf(err) != kind {
				t.Fatalf("%s: %v", command, err)
			}
		}
		s.Command = "run"
		date := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
		must(t, filetree.SetModTime(t.Context(), s.ArtifactDir, date))
		conf := fmt.Sprintf("/proc/%d/cwd/conf", n.run(t, s).PID)
		if out := n.output(t, "web", "done"); !strings.Contains(out, "uid 65534 reads blue blue") || strings.Contains(out, "BREACH") {
			t.Errorf("behind %v the instance says:\n%s", mode, out)
		}
		if err := n.Exec(t.Context(), "web", []string{"run", "check"}); err != nil {
			t.Error(err)
		}

		atLaunch := filetree.ModTime(conf)
		must(t, n.DateFiles(t.Context(), "web", date.Add(time.Hour)))
		isRaised, hasCopy := filetree.ModTime(conf).After(date), mode == 0o700
		if !atLaunch.Equal(date) || isRaised != hasCopy {
			t.Errorf("behind %v a file had the date %v, and has %v", mode, atLaunch, filetree.ModTime(conf))
		}
	}
}
