//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/egress"
)

// The files of a machine's service.
const (
	unitDir        = "/etc/systemd/system"        // where administrators put units
	serviceLog     = "/var/log/service.log"       // what the service prints
	serviceEvents  = "/var/log/service-events"    // starts, stops and upgrades, of all machines of a test
	servicePID     = "/run/service.pid"           // its process
	serviceEnabled = "/run/service-enabled"       // exists if it is to start at boot
	notifySocket   = "/run/service-notify.socket" // where it says that it is ready
)

// service is what the stand-in for systemd knows of a unit: the values of each key.
type service map[string][]string

// systemctl is the stand-in for systemd's program of that name. It knows one service, and
// runs it as its unit file says.
func systemctl(args []string) error {
	if args[0] == "daemon-reload" {
		return nil
	}
	if args[0] == "follow" {
		return followMainPID()
	}
	raw, err := os.ReadFile(filepath.Join(unitDir, args[1]+".service"))
	if err != nil {
		return err
	}
	s := service{}
	for line := range strings.Lines(string(raw)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			s[key] = append(s[key], value)
		}
	}
	switch args[0] {
	case "show":
		fmt.Printf("LoadState=loaded\nActiveState=%s\n", map[bool]string{true: "active", false: "inactive"}[s.pid() > 0])
		return nil
	case "is-enabled":
		_, err := os.Stat(serviceEnabled)
		return err
	case "enable":
		return os.WriteFile(serviceEnabled, nil, 0o644)
	case "start":
		return s.start()
	case "restart":
		return errors.Join(s.stop(), s.start())
	}
	return fmt.Errorf("this systemctl does not know %q", args)
}

// last is the value of a key that counts, if it is there more than once.
func (s service) last(key string) string {
	if len(s[key]) == 0 {
		return ""
	}
	return s[key][len(s[key])-1]
}

// pid is the process of the service, or 0.
func (s service) pid() int {
	raw, _ := os.ReadFile(servicePID)
	if pid, err := strconv.Atoi(string(raw)); err == nil && syscall.Kill(pid, 0) == nil {
		return pid
	}
	return 0
}

// start runs the service, and waits until it is ready.
func (s service) start() error {
	_ = os.Remove(notifySocket) // the listen says so if it is left
	ready, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notifySocket, Net: "unixgram"})
	if err != nil {
		return err
	}
	cmd, err := s.command()
	if err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(notifySocket, 0o666), event("start"), cmd.Start()); err != nil {
		return err
	}
	go func() {
		_ = cmd.Wait()
		_ = ready.Close()
	}()
	if err := ready.SetReadDeadline(time.Now().Add(2 * settleDeadline)); err != nil {
		return err
	}
	buf := make([]byte, 64)
	for n := 0; string(buf[:n]) != "READY=1"; {
		if n, err = ready.Read(buf); err != nil {
			return fmt.Errorf("the service has ended, or is not ready: %w", err)
		}
	}

	socket, err := ready.File()
	if err != nil {
		return err
	}
	follower := exec.Command("systemctl", "follow")
	follower.Stdin, follower.SysProcAttr = socket, &syscall.SysProcAttr{Setsid: true}
	return errors.Join(os.WriteFile(servicePID, []byte(strconv.Itoa(cmd.Process.Pid)), 0o644), follower.Start())
}

// followMainPID reads the service's notifications from its input, until the service stops.
func followMainPID() error {
	notifications, err := net.FileConn(os.Stdin)
	for buf := make([]byte, 64); err == nil; {
		var n int
		n, err = notifications.Read(buf)
		if string(buf[:n]) == "STOPPING=1" {
			return nil
		}
		if pid, ok := strings.CutPrefix(string(buf[:n]), "MAINPID="); ok {
			err = errors.Join(os.WriteFile(servicePID, []byte(pid), 0o644), event("upgrade"))
		}
	}
	return err
}

// command prepares the service's process, with its user, directories and environment.
func (s service) command() (*exec.Cmd, error) {
	u, err := user.Lookup(s.last("User"))
	if err != nil {
		return nil, err
	}
	uid, _ := strconv.Atoi(u.Uid)
	gid, _ := strconv.Atoi(u.Gid)
	for dir, mode := range map[string]fs.FileMode{strings.TrimPrefix(s.last("ReadWritePaths"), "-"): 0o700, "/run/" + s.last("RuntimeDirectory"): 0o711} {
		if err := errors.Join(os.MkdirAll(dir, mode), os.Chown(dir, uid, gid)); err != nil {
			return nil, err
		}
	}
	file, err := os.ReadFile(strings.TrimPrefix(s.last("EnvironmentFile"), "-"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	log, err := os.OpenFile(serviceLog, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	argv := strings.Fields(s.last("ExecStart"))
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin", "HOME=" + u.HomeDir, "NOTIFY_SOCKET=" + notifySocket}
	cmd.Env = append(cmd.Env, egress.Environment(egress.ClosedProxy)...)
	for _, variable := range s["Environment"] {
		cmd.Env = append(cmd.Env, strings.Trim(variable, `"`))
	}
	cmd.Env = append(cmd.Env, strings.Fields(string(file))...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}}
	return cmd, nil
}

// stop ends the service's own process only, as KillMode=process does.
func (s service) stop() error {
	pid := s.pid()
	if pid == 0 {
		return nil
	}
	if err := errors.Join(event("stop"), syscall.Kill(pid, syscall.SIGTERM)); err != nil {
		return err
	}
	for deadline := time.Now().Add(exitDeadline); s.pid() > 0; {
		if time.Now().After(deadline) {
			return errors.New("the service does not end")
		}
		time.Sleep(pollPause) //archtest:ok the pause between two looks at the process
	}
	return nil
}

// event adds a start or stop of this machine's service to the list of the test.
func event(what string) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(serviceEvents, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, host, what)
	return errors.Join(err, f.Close())
}
