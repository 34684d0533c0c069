//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// linkedContainersFile has a client that keeps one connection through its link, and
// keeps opening others: at the bridge's address, and by the database's name.
const linkedContainersFile = `
{kind: template, name: db, image: IMAGE, command: /usr/bin/redis-server, args: [--protected-mode, "no"], networking: {containerPort: 6379}}
---
{kind: group, name: db, template: db, minSize: 1, maxSize: 1, update: {bake: 100ms}, service: {internal: {protocol: tcp}}}
---
kind: template
name: client
image: IMAGE
command: /usr/bin/bash
links: [{group: db}]
args:
  - -c
  - |
    until redis-cli -e -h db ping && exec 3<>/dev/tcp/$DB_HOST/$DB_PORT; do sleep 0.1; done >/dev/null 2>&1
    while sleep 0.05; do
      printf 'PING\r\n' >&3; read -r kept <&3
      echo "${kept%?} $(redis-cli -h $DB_HOST -p $DB_PORT ping 2>&1) $(redis-cli -h db ping 2>&1)"
    done
---
{kind: group, name: client, template: client, minSize: 1, maxSize: 1, update: {bake: 100ms}}
`

func TestUpgradeInPlaceWithContainers(t *testing.T) {
	full(t)
	s := &installation{t: t, files: t.TempDir()}
	binary := s.copyFile("n1/paceline", os.Getenv(binEnv))
	t.Setenv(binEnv, binary)

	var image string
	s.fleet, image = containerFleet(t, 1)
	n := s.nodes[0]
	n.binary = binary
	t.Cleanup(func() { _ = syscall.Kill(-n.process.Pid(), syscall.SIGKILL) })

	file := filepath.Join(t.TempDir(), "linked.yaml")
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(linkedContainersFile, "IMAGE", image)), 0o600))
	s.run("apply", "-f", file, "--wait=3m")
	client := s.instances("client")[0].ID

	var rounds []string
	goesOn := func() {
		want := len(rounds) + 10
		eventually(t, 2*settleDeadline, "the client's rounds", func() error {
			if rounds = strings.Split(strings.TrimSpace(s.run("instance", "logs", client, "--tail", "10000")), "\n"); len(rounds) < want {
				return fmt.Errorf("it has printed %q", rounds)
			}
			return nil
		})
	}

	goesOn()
	s.upgrade(n)
	goesOn()
	goesOn()
	for _, round := range rounds {
		if round != "+PONG PONG PONG" {
			t.Fatalf("the client has printed %q", round)
		}
	}
}
