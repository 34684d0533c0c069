//go:build linux

package e2e_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// machine is a stand-in for a computer with systemd. It has its own network, processes and
// users. What it writes to /etc, /usr/local, /var and /run is gone when the test ends, and
// it cannot write to anything else of the real computer.
type machine struct {
	*node
	// ssh is a program that runs its last argument in the machine, as root.
	ssh string
	// halt ends the machine, and with it all that it has written.
	halt func()
}

// bootScript is the first process of a machine. Its arguments are the machine's name, a
// directory for what it writes, and the program that stands in for systemctl. It ends with
// its input, which is when the test ends, and the kernel ends all others with it.
const bootScript = `set -e
hostname "$1"
mount -t proc proc /proc
mounts=$(cat /proc/mounts)
echo "$mounts" | while read -r _ dir _; do
	case "$dir" in /proc*|/sys*|/dev*) ;; *) mount -o remount,bind,ro "$dir" 2>/dev/null || : ;; esac
done
for dir in / /tmp /root .; do
	if [ -w "$dir" ]; then echo "can write to the real $dir"; exit 1; fi
done
mount --bind "${2%/*}" "${2%/*}"
mount -o remount,bind,rw "${2%/*}"
mount -t tmpfs tmpfs "$2"
for dir in etc usr/local var; do
	mkdir -p "$2/$dir/new" "$2/$dir/work"
	mount -t overlay -o "lowerdir=/$dir,upperdir=$2/$dir/new,workdir=$2/$dir/work" overlay "/$dir"
done
mount -t tmpfs tmpfs /run
mkdir -p /usr/local/sbin
ln -sf "$3" /usr/local/sbin/systemctl
ln -s "$2.log" ` + serviceLog + `
ln -s "${2%/*}/service-events" ` + serviceEvents + `
echo up
cat # and not exec: the shell reaps orphans meanwhile
exit`

// sshScript stands in for ssh, which gets a host and a command as its last arguments.
const sshScript = `#!/bin/sh
for command; do :; done
exec nsenter -t %d -m -n -p -u env -i HOME=/run GORACE=atexit_sleep_ms=0 \
	PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin sh -c "$command"
`

// boot starts the machine of a node that has a network namespace.
func boot(t *testing.T, n *node) *machine {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	must(t, os.MkdirAll(n.dir, 0o755))
	cmd := exec.Command("ip", "netns", "exec", n.ns, "sh", "-c", bootScript, "sh", n.name, n.dir, self)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	m := &machine{node: n, ssh: n.dir + "-ssh", halt: func() {
		_ = in.Close()
		_ = cmd.Wait()
	}}
	t.Cleanup(m.halt)
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "up\n" {
		t.Fatalf("machine %s does not start: %q, %v", n.name, line, err)
	}
	must(t, os.WriteFile(m.ssh, fmt.Appendf(nil, sshScript, cmd.Process.Pid), 0o755))
	return m
}

// run runs a line of shell in the machine, as root.
func (m *machine) run(line string) (string, error) {
	out, err := exec.CommandContext(m.f.t.Context(), m.ssh, line).CombinedOutput()
	if err != nil {
		err = errors.Join(err, errors.New(string(out)))
	}
	return string(out), err
}
