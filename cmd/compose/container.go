package compose

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/mattn/go-shellwords"

	"github.com/pacelinehq/paceline/fsm"
)

const mebibyte = 1 << 20

func mebibytes(size types.UnitBytes) int64 { return (max(0, int64(size)) + mebibyte - 1) / mebibyte }

func (t *translation) setContainer(s *service) {
	s.template.Args = s.Command
	s.template.Environment = s.Environment.ToMapping()
	s.template.Container = &fsm.Container{
		ImageDefaults: true, NoPortVariable: true,
		User: userOf(s.User), Hostname: strings.ToLower(s.Hostname), WorkingDir: s.WorkingDir, ReadOnly: s.ReadOnly,
		Entrypoint: s.Entrypoint, SharedMemoryMiB: mebibytes(s.ShmSize), Init: new(s.Init != nil && *s.Init),
	}
	if name := s.template.Container.Hostname; name != s.Hostname {
		t.note(t.at(s, "hostname"), "the host name is %s, in lower case", name)
	}
	if s.Entrypoint != nil && len(s.Entrypoint) == 0 {
		s.template.Container.Entrypoint = []string{""}
	}

	stop := fsm.Stop{Signal: signalName(s.StopSignal)}
	if s.StopGracePeriod != nil {
		stop.Timeout = fsm.Duration(max(time.Duration(*s.StopGracePeriod), time.Millisecond)) // 0 would be the default
	}
	if stop != (fsm.Stop{}) {
		s.template.Stop = &stop
	}

	t.noteCutCommand(s, "command")
	t.noteCutCommand(s, "entrypoint")
	t.checkIsolation(s)
	t.notePasswords(s)
}

// noteCutCommand names a command that is written as a text with an operator of the shell. The library drops the operator
// and all that follows, whereas Docker Compose 1 passes them to the program.
func (t *translation) noteCutCommand(s *service, key string) {
	for _, doc := range t.documents {
		written := get(doc.root, "services", s.Name, key)
		if written == nil {
			continue
		}

		parser := shellwords.NewParser()
		if _, err := parser.Parse(written.Value); err == nil && parser.Position >= 0 {
			t.note(t.at(s, key), "%s ENDS at its first unquoted ; & | < or >, because no shell runs it; to run all of it, write sh -c '…'", key)
		}
		return
	}
}

// userOf completes what "${UID}:${GID}" leaves if a variable is not set. To Docker, no user before a colon is root.
func userOf(written string) string {
	user, group, hasColon := strings.Cut(written, ":")
	if !hasColon {
		return user
	}
	return strings.TrimSuffix(cmp.Or(user, "0")+":"+group, ":")
}

func signalName(signal string) string {
	numbers := map[string]string{"1": "HUP", "2": "INT", "3": "QUIT", "9": "KILL", "10": "USR1", "12": "USR2", "15": "TERM", "28": "WINCH"}
	return cmp.Or(numbers[signal], strings.TrimPrefix(strings.ToUpper(signal), "SIG"))
}

var (
	rootCapabilities = strings.Fields("AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETGID SETPCAP SETUID SYS_CHROOT")
	// Programs that ask for these also run without them.
	optionalCapabilities = strings.Fields("IPC_LOCK MKNOD NET_RAW SETFCAP SYS_NICE SYS_RESOURCE")
)

// checkIsolation refuses what would give a container more of its machine.
func (t *translation) checkIsolation(s *service) {
	for _, written := range s.CapAdd {
		at, capability := t.at(s, "cap_add", written), strings.TrimPrefix(strings.ToUpper(written), "CAP_")
		switch {
		case slices.Contains(optionalCapabilities, capability):
			t.note(at, "the capability %s is not added", capability)
		case !slices.Contains(rootCapabilities, capability):
			t.refuse(at, runOutside, "the capability %s is not supported", capability)
		}
	}

	for _, namespace := range [][2]string{{"cgroup", s.Cgroup}, {"ipc", s.Ipc}, {"pid", s.Pid}, {"userns_mode", s.UserNSMode}, {"uts", s.Uts}} {
		if key, mode := namespace[0], namespace[1]; !slices.Contains([]string{"", "private", "shareable"}, mode) {
			t.refuse(t.at(s, key), runOutside, "%s: %s is not supported", key, mode)
		}
	}
	if !slices.Contains([]string{"", "bridge", "default"}, s.NetworkMode) {
		t.refuse(t.at(s, "network_mode"), "remove it, publish ports with `ports`, and reach other services by their names", "network_mode: %s is not supported", s.NetworkMode)
	}
}

// notePasswords warns of passwords outside the environment, where no role hides them.
func (t *translation) notePasswords(s *service) {
	commands := map[string][]string{"command": s.Command, "entrypoint": s.Entrypoint}
	if s.HealthCheck != nil {
		commands["healthcheck"] = s.HealthCheck.Test
	}
	for _, cron := range s.extension.Crons {
		commands[extensionKey] = append(commands[extensionKey], cron.Command...)
	}
	if b := s.extension.Backup; b != nil {
		commands[extensionKey] = slices.Concat(commands[extensionKey], b.Dump, b.Restore)
	}

	for _, key := range slices.Sorted(maps.Keys(commands)) {
		interpolated := slices.DeleteFunc(slices.Clone(commands[key]), t.isLiteral)
		for _, name := range t.passwordNames() {
			if strings.Contains(strings.Join(interpolated, " "), t.variables[name]) {
				t.warn(t.at(s, key), "the value of %s is in a command, which every token of the cluster can read; pass it in environment, and have a shell read $$%s", name, name)
			}
		}
	}
}

// Docker's defaults for a check.
const (
	checkInterval = 30 * time.Second
	checkTimeout  = 30 * time.Second
	checkRetries  = 3
)

// minGrace is long because Docker Compose never stops a container that starts slowly.
const minGrace = 5 * time.Minute

func (t *translation) setCheck(s *service) {
	t.setCheckStart(s)

	h := s.HealthCheck
	switch {
	case h == nil:
		return
	case h.Disable || (len(h.Test) > 0 && h.Test[0] == "NONE"):
		s.template.HealthCheck = &fsm.HealthCheck{Type: fsm.CheckNone}
		return
	case len(h.Test) == 0:
		if h.Interval != nil || h.Timeout != nil || h.Retries != nil {
			t.note(t.at(s, "healthcheck"), "interval, timeout and retries have no effect without a test: the image's check keeps its own")
		}
		return
	}

	command := h.Test[1:]
	if h.Test[0] == "CMD-SHELL" {
		command = []string{"/bin/sh", "-c", strings.Join(command, " ")}
	}

	interval := t.checkTime(s, "interval", h.Interval, checkInterval, 100*time.Millisecond, time.Hour)
	timeout := t.checkTime(s, "timeout", h.Timeout, checkTimeout, 0, time.Minute)
	startPeriod := t.checkTime(s, "start_period", h.StartPeriod, 0, 0, time.Hour)

	const maxRetries = 100
	retries := checkRetries
	if h.Retries != nil && *h.Retries > 0 {
		retries = int(min(*h.Retries, maxRetries))
	}
	if h.Retries != nil && *h.Retries > maxRetries {
		t.note(t.at(s, "healthcheck", "retries"), "healthcheck.retries is limited to %d", maxRetries)
	}

	t.introduce(t.knownTemplate(s).HealthCheck == nil, t.at(s, "healthcheck"),
		"a container that fails its healthcheck is replaced, and gets no requests before its first pass; set start_period for a slow start")
	grace := min(max(startPeriod+time.Duration(retries)*interval, minGrace), time.Hour)
	s.template.HealthCheck = &fsm.HealthCheck{
		Type: fsm.CheckExec, Command: command, Fall: retries,
		Interval: fsm.Duration(interval), Timeout: fsm.Duration(timeout), Grace: fsm.Duration(grace),
	}
}

// setCheckStart gives the service's check Docker's timing, whether the file or the image defines it. The start period is a
// field of the group, because a new template would restart the container.
func (t *translation) setCheckStart(s *service) {
	h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{})
	s.group.DockerChecks = &fsm.DockerChecks{
		StartPeriod:   fsm.Duration(t.checkTime(s, "start_period", h.StartPeriod, 0, 0, time.Hour)),
		StartInterval: fsm.Duration(t.checkTime(s, "start_interval", h.StartInterval, 0, 100*time.Millisecond, time.Hour)),
	}
}

// checkTime returns a key of a service's healthcheck within its bounds, or otherwise if it is absent.
func (t *translation) checkTime(s *service, key string, d *types.Duration, otherwise, least, most time.Duration) time.Duration {
	if d == nil || *d == 0 {
		return otherwise
	}

	bounded := min(max(time.Duration(*d), least), most)
	if bounded != time.Duration(*d) {
		t.note(t.at(s, "healthcheck", key), "healthcheck.%s is limited to %s", key, bounded)
	}
	return bounded
}
