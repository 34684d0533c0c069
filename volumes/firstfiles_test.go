//go:build linux

package volumes_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// copyOf returns a fill that writes one file, and then fails with an error unless that is nil.
func copyOf(name string, failure error) driver.Fill {
	return driver.Fill{Copy: func(dir string) error {
		return errors.Join(os.WriteFile(filepath.Join(dir, name), nil, 0o600), failure)
	}}
}

func TestAVolumeIsFilledWholeAndOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		v := w.driver.spec("i1").Mounts.Volumes[0]
		record, err := json.Marshal(v) // as the process driver keeps it
		must(t, errors.Join(err, json.Unmarshal(record, new(driver.Volume))))

		if v.New.Fill(t.Context(), copyOf("half", errors.New("the engine is down"))) == nil || exists(filepath.Join(v.Dir, "half")) {
			t.Error("a copy that failed counts")
		}
		must(t, v.New.Fill(t.Context(), copyOf("whole", nil)))

		beside, err := os.ReadDir(filepath.Dir(v.Dir))
		if err != nil || len(beside) != 2 {
			t.Errorf("the volume has %v, %v", beside, err)
		}

		must(t, os.Remove(filepath.Join(v.Dir, "whole"))) // before any pass has seen it
		w.end("i1")
		w.launch("i2")
		if w.driver.spec("i2").Mounts.Volumes[0].New != nil {
			t.Error("an emptied volume may be filled again")
		}
	})
}

func TestAFillReplacesNoFile(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		v := w.driver.spec("i1").Mounts.Volumes[0]
		must(t, os.WriteFile(filepath.Join(v.Dir, "rows"), nil, 0o600))

		if v.New.Fill(t.Context(), copyOf("seed", nil)) == nil || !exists(filepath.Join(v.Dir, "rows")) {
			t.Error("the fill has replaced the data")
		}
	})
}

func TestAFillBringsNoPrivileges(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to make a device")
	}

	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		v := w.driver.spec("i1").Mounts.Volumes[0]
		must(t, v.New.Fill(t.Context(), driver.Fill{Copy: func(dir string) error {
			const nullDevice, netBindService = 1<<8 | 3, "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
			return errors.Join(
				syscall.Mknod(dir+"/null", syscall.S_IFCHR|0o666, nullDevice), os.WriteFile(dir+"/su", nil, 0o700),
				os.Chmod(dir+"/su", 0o700|fs.ModeSetuid|fs.ModeSetgid), syscall.Setxattr(dir+"/su", "security.capability", []byte(netBindService), 0),
			)
		}}))

		info, err := os.Stat(v.Dir + "/su")
		must(t, err)
		_, err = syscall.Getxattr(v.Dir+"/su", "security.capability", nil)
		if exists(v.Dir+"/null") || info.Mode() != 0o700 || err == nil {
			t.Errorf("the device is there: %v; the program has mode %s, and its capability: %v", exists(v.Dir+"/null"), info.Mode(), err == nil)
		}
	})
}
