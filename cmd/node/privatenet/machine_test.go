package privatenet_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/node/privatenet"
)

// instanceUID is the instance user of every machine.
const instanceUID = 999

// machine is a system whose programs are simulated, and whose files are in a temporary directory.
type machine struct {
	*privatenet.System
	t *testing.T

	// outputs are those of the commands that only read.
	outputs             map[string]string
	missing             []string // programs
	hasTable, hasDevice bool

	changes []string // the other commands, in order
	failAt  int      // the number of the change that fails, from 1
}

func newMachine(t *testing.T, address string) *machine {
	m := &machine{t: t, outputs: map[string]string{
		"ip -json address":                 fmt.Sprintf(`[{"ifname":"eth0","addr_info":[{"local":%q}]}]`, address),
		"ip -json -4 route show table all": `[{"dst":"default","dev":"eth0"},{"dst":"0.0.0.0/1","dev":"tun0"},{"dst":"172.17.0.0/16","dev":"docker0"}]`,
		"ss -Htuanpe":                      "",
		"nft --check -f -":                 "",
	}}
	m.System = &privatenet.System{Root: t.TempDir(), Run: m.run, LookPath: m.lookPath}
	must(t, os.MkdirAll(filepath.Join(m.Root, "etc/systemd/system"), 0o755))
	return m
}

func (m *machine) lookPath(name string) (string, error) {
	if slices.Contains(m.missing, name) {
		return "", exec.ErrNotFound
	}
	return "/usr/sbin/" + name, nil
}

func (m *machine) run(_ context.Context, _ string, argv ...string) (string, error) {
	command := strings.Join(argv, " ")
	if output, isKnown := m.outputs[command]; isKnown {
		return output, nil
	}

	succeedsIf := func(holds bool) (string, error) {
		if !holds {
			return "", errors.New(command + " failed")
		}
		return "", nil
	}
	switch {
	case command == "nft list table inet paceline":
		return succeedsIf(m.hasTable)
	case command == "ip link show dev paceline0":
		return succeedsIf(m.hasDevice)
	case argv[0] == "modprobe":
		return succeedsIf(false)
	}

	m.changes = append(m.changes, command)
	if len(m.changes) == m.failAt {
		return succeedsIf(false)
	}

	switch command {
	case "nft -f /etc/paceline/firewall.nft":
		m.hasTable = true
	case "nft delete table inet paceline":
		m.hasTable = false
	case "systemctl restart wg-quick@paceline0.service":
		m.hasDevice = true
	case "systemctl disable --now wg-quick@paceline0.service":
		m.hasDevice = false
	}
	return "", nil
}

// addSocket adds a line to the output of ss.
func (m *machine) addSocket(state, local, peer, program string, uid int) {
	protocol, owner := "tcp", ""
	if state == "UNCONN" {
		protocol = "udp"
	}
	if uid != 0 {
		owner = fmt.Sprintf(" uid:%d", uid)
	}
	m.outputs["ss -Htuanpe"] += fmt.Sprintf("%s %s 0 0 %s %s users:((%q,pid=7,fd=3))%s ino:1 sk:1 cgroup:/ <->\n", protocol, state, local, peer, program, owner)
}

// try runs a setup that adds machines, separated by spaces.
func (m *machine) try(machines string, r privatenet.Request) (*privatenet.Status, error) {
	r.Add = parse(m.t, machines)
	r.SetNode = func(s *privatenet.NodeSettings) error {
		*s = privatenet.NodeSettings{
			PortBase: 7700, PublicPorts: []int{7700, 7780}, NodePorts: []int{7701, 7705},
			FirstInstancePort: 20000, LastInstancePort: 29999, InstanceUID: instanceUID,
		}
		return nil
	}
	return m.Setup(m.t.Context(), r)
}

func (m *machine) setup(machines string) *privatenet.Status {
	m.t.Helper()
	status, err := m.try(machines, privatenet.Request{})
	must(m.t, err)
	return status
}

// paste runs the command that another machine has printed.
func (m *machine) paste(from *privatenet.Status) *privatenet.Status {
	m.t.Helper()
	return m.setup(strings.TrimPrefix(from.Command, "sudo paceline network setup "))
}

func (m *machine) network() *privatenet.Network {
	m.t.Helper()
	n, err := privatenet.Load(m.Root)
	must(m.t, err)
	return n
}

// files returns the text of all files, by their paths on the machine.
func (m *machine) files() map[string]string {
	files := map[string]string{}
	must(m.t, filepath.WalkDir(m.Root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		files[filepath.ToSlash(strings.TrimPrefix(path, m.Root))] = string(text)
		return err
	}))
	return files
}

func (m *machine) write(name, text string) {
	path := filepath.Join(m.Root, name)
	must(m.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(m.t, os.WriteFile(path, []byte(text), 0o600))
}

func parse(t *testing.T, list string) (machines []privatenet.Machine) {
	t.Helper()
	for text := range strings.FieldsSeq(list) {
		m, err := privatenet.ParseMachine(text)
		must(t, err)
		machines = append(machines, m)
	}
	return machines
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
