package openfiles_test

import (
	"fmt"
	"os"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/openfiles"
)

// procWith returns a directory like /proc, whose processes have the IDs 0, 1 and so on.
func procWith(t *testing.T, uses ...openfiles.Use) string {
	t.Helper()
	files := fstest.MapFS{}
	for pid, u := range uses {
		limits := fmt.Appendf(nil, "Limit   Soft Limit   Hard Limit   Units\nMax open files   %d   524288   files\n", u.Limit)
		files[fmt.Sprintf("%d/limits", pid)] = &fstest.MapFile{Data: limits}
		for fd := range u.Open {
			files[fmt.Sprintf("%d/fd/%d", pid, fd)] = &fstest.MapFile{}
		}
	}

	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestTheFullestProcessCounts(t *testing.T) {
	const large, tight, sandboxed, unreadable, gone = 0, 1, 2, 3, 4
	proc := procWith(t, openfiles.Use{Open: 20, Limit: 1000}, openfiles.Use{Open: 5, Limit: 10}, openfiles.Use{Open: 3}, openfiles.Use{Limit: 64})

	for name, c := range map[string]struct {
		pids []int
		want openfiles.Use
	}{
		"the share decides":     {[]int{large, tight}, openfiles.Use{Open: 5, Limit: 10}},
		"in any order":          {[]int{tight, large}, openfiles.Use{Open: 5, Limit: 10}},
		"a limit of 0":          {[]int{sandboxed, large}, openfiles.Use{Open: 20, Limit: 1000}},
		"one process has ended": {[]int{large, gone}, openfiles.Use{Open: 20, Limit: 1000}},
		"nothing can be read":   {[]int{unreadable, gone}, openfiles.Use{}},
	} {
		if got := new(openfiles.Meter).FullestOnOldKernel(proc, c.pids...); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestALongListingIsRepeatedRarely(t *testing.T) {
	many, few := openfiles.Use{Open: 2000, Limit: 4096}, openfiles.Use{Open: 1, Limit: 4096}
	before, after := procWith(t, many), procWith(t, few)

	synctest.Test(t, func(t *testing.T) {
		var m openfiles.Meter
		m.FullestOnOldKernel(before, 0)

		for _, want := range []openfiles.Use{many, few} {
			synctest.Sleep(500 * time.Millisecond)
			if got := m.FullestOnOldKernel(after, 0); got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}
