//go:build linux

package process_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// What an instance can do with a file, as [accessTo] reports it.
const (
	hidden   = ""
	readOnly = "read"
	writable = "read write truncate link rename create"
)

// machine is a tree of files that all belong to the instances' user, so that only the sandbox protects them.
type machine struct {
	t         *testing.T
	root      string
	mountinfo string
	want      map[string]string
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	if !process.HasLandlock() {
		t.Skip("needs Linux 6.2 or later with Landlock")
	}
	root, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)

	m := &machine{t: t, root: root, want: map[string]string{}}
	m.mountinfo = "1 0 8:1 / / rw - ext4 disk rw\n2 1 0:2 / /proc rw - proc proc rw\n" +
		"3 1 0:3 / " + root + "/cgroup rw - cgroup2 cgroup2 rw\n4 1 0:4 / " + root + "/v1 rw - cgroup cgroup rw,cpu\n"
	m.add(hidden, "srv/data/admin.json", "srv/data/keys/node.json", "srv/data/raft/log", "srv/data/bin/tool",
		"srv/data/instances/other/file", "srv/data/volumes/other/file", "srv/data/unpacked/other/file",
		"srv/backups/file", "run/secrets/other/file", "conf/node/agent.yaml")
	m.add(readOnly, "srv/data/unpacked/own/file", "cgroup/own/memory.max", "v1/cpu.shares", "opt/pool.sh")
	m.add(writable, "srv/data/instances/own/file", "srv/data/volumes/own/file", "srv/app/file", "srv/data2/file", "tmp/file")
	must(t, os.Chmod(m.at("tmp"), 0o777|os.ModeSticky))
	must(t, os.Chmod(m.at("srv/data/bin/tool"), 0o700))
	return m
}

func (m *machine) at(path string) string { return m.root + "/" + path }

func (m *machine) add(access string, files ...string) {
	for _, file := range files {
		must(m.t, os.MkdirAll(filepath.Dir(m.at(file)), 0o755))
		must(m.t, os.WriteFile(m.at(file), nil, 0o600))
		m.want[file] = access
	}
}

// move moves a path elsewhere, and leaves a link.
func (m *machine) move(from, to string) {
	must(m.t, os.MkdirAll(filepath.Dir(m.at(to)), 0o755))
	must(m.t, os.Rename(m.at(from), m.at(to)))
	must(m.t, os.Symlink(m.at(to), m.at(from)))
}

// bind lists a bind mount. The test creates the files that it would show.
func (m *machine) bind(from, to string) {
	m.mountinfo += fmt.Sprintf("9 1 8:1 %s %s rw - ext4 disk rw\n", m.at(from), m.at(to))
}

func (m *machine) driver(allow ...string) *process.Driver {
	return process.Sandboxed(process.Config{
		Private: []string{m.at("srv/data")}, AlsoPrivate: m.at("srv/backups"), Allow: allow,
		Dir: m.at("srv/data/instances"), Volumes: m.at("srv/data/volumes"), Unpacked: m.at("srv/data/unpacked"),
		Hidden:   []string{m.at("srv/data/keys"), m.at("srv/data/raft"), m.at("conf/node/agent.yaml")},
		ReadOnly: []string{m.at("opt/pool.sh")},
	}, m.at("run/secrets"), m.mountinfo, m.at("etc"))
}

// check compares what an instance can do with each file to what it should.
func (m *machine) check(d *process.Driver, when string) {
	home := m.at("srv/data/instances/own")
	must(m.t, d.Confined(func() {
		for file, want := range m.want {
			if got := accessTo(m.at(file), home); got != want {
				m.t.Errorf("%s: %s permits %q, want %q", when, file, got, want)
			}
		}
	}, m.at("srv/data/unpacked/own"), home, m.at("srv/data/volumes/own")))
}

func canOpen(file string, flag int) bool {
	f, err := os.OpenFile(file, flag, 0o600)
	return err == nil && f.Close() == nil
}

func accessTo(file, home string) string {
	var can []string
	note := func(name string, worked bool) {
		if worked {
			can = append(can, name)
		}
	}
	note("read", canOpen(file, os.O_RDONLY))
	note("write", canOpen(file, os.O_WRONLY))
	note("truncate", os.Truncate(file, 0) == nil)
	note("link", os.Link(file, home+"/link") == nil && os.Remove(home+"/link") == nil)
	note("rename", os.Rename(file, file+".old") == nil && os.Rename(file+".old", file) == nil)
	note("create", canOpen(file+".new", os.O_CREATE|os.O_WRONLY) && os.Remove(file+".new") == nil)
	return strings.Join(can, " ")
}

func TestNoAllowEntryOpensTheSandbox(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, arrange := range map[string]func(*machine){
		"plain":                func(*machine) {},
		"linked data":          func(m *machine) { m.move("srv/data", "mnt/data") },
		"linked parent":        func(m *machine) { m.move("srv", "mnt/srv") },
		"linked log":           func(m *machine) { m.move("srv/data/raft", "mnt/raft") },
		"linked instances":     func(m *machine) { m.move("srv/data/instances", "mnt/instances") },
		"linked volumes":       func(m *machine) { m.move("srv/data/volumes", "mnt/volumes") },
		"linked configuration": func(m *machine) { m.move("conf/node/agent.yaml", "mnt/agent.yaml") },
		"linked script":        func(m *machine) { m.move("opt/pool.sh", "mnt/pool.sh") },
		"backups in data":      func(m *machine) { m.move("srv/backups", "srv/data/backups") },
		"backups in etc":       func(m *machine) { m.move("srv/backups", "etc/backups") },
		"volumes in tmp": func(m *machine) {
			m.move("srv/data/volumes", "tmp/volumes")
			m.want["tmp/file"] = "read write truncate"
		},
		"data is a bind mount": func(m *machine) {
			m.bind(`mnt/big\040disk`, "srv/data")
			m.add(hidden, "mnt/big disk/admin.json")
		},
		"parent and part are mounted again": func(m *machine) {
			m.bind("srv", "mnt/srv")
			m.bind("srv/data/volumes/other", "mnt/volume")
			m.add(hidden, "mnt/srv/data/admin.json", "mnt/srv/backups/file", "mnt/volume/file")
			m.add(writable, "mnt/srv/app/file")
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			arrange(m)
			must(t, os.Symlink("../data/bin", m.at("srv/app/current")))

			entries := map[string]bool{"/": true, m.at(""): true, m.at("mnt/"): true, m.at("srv/app/current/"): true}
			for file := range m.want {
				entries[m.at(file)] = true
				for dir := filepath.Dir(file); dir != "."; dir = filepath.Dir(dir) {
					entries[m.at(dir)+"/"] = true
				}
			}

			// Rules only add rights, so all entries together open whatever one of them does.
			var all []string
			for entry := range entries {
				if !strings.Contains(entry, "data/bin/") {
					all = append(all, entry)
				}
			}
			m.check(m.driver(), "nothing allowed")
			m.check(m.driver(all...), "every file and parent allowed")

			tool := m.at("srv/data/bin/tool")
			_, err := m.driver(all...).ResolveAllowed(tool)
			if err == nil || !strings.Contains(err.Error(), "data directory") {
				t.Errorf("a hidden program: %v", err)
			}

			m.want["srv/data/bin/tool"] = readOnly
			for _, entry := range []string{tool, m.at("srv/data/bin/")} {
				m.check(m.driver(entry), entry+" allowed")
				_, err = m.driver(entry).ResolveAllowed(tool)
				must(t, err)
			}
		})
	}
}

func TestSandboxFollowsChanges(t *testing.T) {
	m := newMachine(t)
	must(t, os.RemoveAll(m.at("srv/backups")))
	d := m.driver()

	m.add(hidden, "srv/backups/file")
	m.move("conf/node/agent.yaml", "mnt/renewed")
	m.check(d, "after the node's start")
	if d.Exposes(m.at("conf/node/agent.yaml")) {
		t.Error("a hidden file is reported")
	}

	m.move("mnt/renewed", "tmp/renewed")
	if !d.Exposes(m.at("conf/node/agent.yaml")) {
		t.Error("a file that cannot be hidden is not reported")
	}
}

func TestSharedDirectoriesStayUsable(t *testing.T) {
	const config = "conf/node/agent.yaml"
	for dir, access := range map[string]string{"etc": readOnly, "tmp": writable} {
		t.Run(dir, func(t *testing.T) {
			m := newMachine(t)
			m.move(config, dir+"/node/agent.yaml")
			m.want = map[string]string{dir + "/node/agent.yaml": access}

			d := m.driver(m.at("srv/"))
			m.check(d, "no parent allowed")
			if !d.Exposes(m.at(config)) {
				t.Error("a readable file is not reported")
			}

			later := m.at(dir + "/resolv.conf")
			must(t, d.Confined(func() {
				written := make(chan error)
				go func() { written <- os.WriteFile(later, nil, 0o600) }() // on an unconfined thread
				if err := <-written; err != nil || !canOpen(later, os.O_RDONLY) {
					t.Errorf("cannot read a file that was written after the launch (write error: %v)", err)
				}
			}, ""))

			m.want = map[string]string{dir + "/node/agent.yaml": hidden}
			m.check(m.driver("/"), "the root allowed")
			m.check(m.driver(m.at(dir+"/")), "a parent allowed")
		})
	}
}

func TestBackupsInTmpLeaveTheRestClosed(t *testing.T) {
	m := newMachine(t)
	m.move("srv/backups", "tmp/backups")
	m.want["srv/backups/file"] = writable
	m.check(m.driver(), "nothing allowed")
}

func TestUnlistedDataIsHidden(t *testing.T) {
	m := newMachine(t)
	d := m.driver("/", m.at("srv/data/"))

	m.add(hidden, "srv/data/new/file", "srv/data/new.json")
	m.check(d, "the data directory allowed")
}

func TestProgramsCanWriteToProc(t *testing.T) {
	r, w, err := os.Pipe()
	must(t, err)
	defer func() { must(t, errors.Join(r.Close(), w.Close())) }()

	must(t, newMachine(t).driver("/").Confined(func() {
		if !canOpen("/proc/thread-self/comm", os.O_WRONLY) {
			t.Error("a program cannot name its threads")
		}
		if !canOpen(fmt.Sprint("/proc/self/fd/", w.Fd()), os.O_WRONLY) {
			t.Error("a program cannot reopen its output")
		}
	}, ""))
}

// Hiding a file restricts the directories above it, so one that its mode protects is left alone.
func TestFileModesSpareARule(t *testing.T) {
	needRoot(t)
	m := newMachine(t)
	must(t, errors.Join(os.Chmod(filepath.Dir(m.root), 0o755), os.Chmod(m.root, 0o755)))
	const uid = 65534
	file := m.at("conf/node/agent.yaml")

	for _, c := range []struct {
		mode            os.FileMode
		owner, dirOwner int
		want            bool
	}{{0o600, 0, 0, false}, {0o644, 0, 0, true}, {0o602, 0, 0, true}, {0, uid, 0, true}, {0o600, 0, uid, true}} {
		must(t, errors.Join(os.Chmod(file, c.mode), os.Chown(file, c.owner, 0), os.Chown(m.at("conf"), c.dirOwner, 0)))
		d := process.Sandboxed(process.Config{Private: []string{m.at("srv/data")}, Hidden: []string{file}, UID: uid, GID: uid}, "", "", "/etc")

		must(t, d.Confined(func() {
			if canOpen(file, os.O_RDONLY) == c.want {
				t.Errorf("%+v: hidden = %t", c, !c.want)
			}
		}, ""))
	}
}
