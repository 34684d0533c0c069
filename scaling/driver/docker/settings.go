package docker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// defaultSharedMemoryMiB is the size of /dev/shm without a memory limit. The engine's 64 MiB are too few for PostgreSQL's VACUUM.
const defaultSharedMemoryMiB = 256

// Docker's defaults for a HEALTHCHECK.
const (
	defaultCheckInterval = 30 * time.Second
	defaultCheckTimeout  = 30 * time.Second
	defaultCheckRetries  = 3
)

// applySettings gives a container what its template's container section asks for, but for its user and its ports.
func applySettings(req client.ContainerCreateOptions, s driver.Spec) {
	settings := settingsOf(s)
	req.Config.Hostname = hostname(s)
	req.Config.WorkingDir = settings.WorkingDir

	req.Config.Entrypoint = slices.Clone(settings.Entrypoint)
	if s.Command != "" { // also that of a run, which must not start the server a second time
		req.Config.Entrypoint = []string{s.Command}
	}

	host := req.HostConfig
	host.Init = cmp.Or(settings.Init, new(true))
	host.ReadonlyRootfs = settings.ReadOnly && !s.Isolated // a copy gets the probe
	host.ShmSize = sharedMemoryMiB(s) << 20
	for _, m := range settings.Tmpfs {
		if host.Tmpfs == nil {
			host.Tmpfs = map[string]string{}
		}
		host.Tmpfs[m.Path] = tmpfsOptions(m)
	}
}

// hostname returns "" for the engine's choice, which differs for each container. Programs such as RabbitMQ find their
// data by the name, so a copy has that of the saved group.
func hostname(s driver.Spec) string {
	if s.ImageUser && len(s.Mounts.Volumes) > 0 {
		return cmp.Or(settingsOf(s).Hostname, s.CopyOf, s.Group)
	}
	return settingsOf(s).Hostname
}

// sharedMemoryMiB returns 0 for the engine's default.
func sharedMemoryMiB(s driver.Spec) int64 {
	if s.ImageUser {
		return cmp.Or(settingsOf(s).SharedMemoryMiB, s.Resources.MemoryMiB, defaultSharedMemoryMiB)
	}
	return settingsOf(s).SharedMemoryMiB
}

// tmpfsOptions are added to the engine's nosuid, nodev and noexec.
func tmpfsOptions(m fsm.Tmpfs) string {
	var options []string
	if m.SizeMiB > 0 {
		options = append(options, fmt.Sprintf("size=%dm", m.SizeMiB))
	}
	if m.Mode != "" {
		options = append(options, "mode="+m.Mode)
	}
	if m.Exec {
		options = append(options, "exec")
	}
	return strings.Join(options, ",")
}

// checkCommand returns the command of a HEALTHCHECK; nil for NONE, and for an image without one.
func checkCommand(test, shell []string) []string {
	switch {
	case len(test) < 2:
		return nil
	case test[0] == "CMD":
		return test[1:]
	case test[0] == "CMD-SHELL" && len(shell) > 0:
		return slices.Concat(shell, test[1:])
	case test[0] == "CMD-SHELL":
		return slices.Concat([]string{"/bin/sh", "-c"}, test[1:])
	}
	return nil
}

// healthCheck returns the image's HEALTHCHECK with its own times, within the limits of a template's; nil for none.
func (i image) healthCheck() *fsm.HealthCheck {
	if i.Config == nil || i.Config.Healthcheck == nil {
		return nil
	}
	h := i.Config.Healthcheck
	command := checkCommand(h.Test, i.Config.Shell)
	if command == nil {
		return nil
	}

	within := func(d, limit time.Duration) time.Duration { return min(max(d, time.Second), limit) }
	interval := within(cmp.Or(h.Interval, defaultCheckInterval), time.Hour)
	timeout := within(cmp.Or(h.Timeout, defaultCheckTimeout), time.Minute)
	retries := min(max(cmp.Or(h.Retries, defaultCheckRetries), 1), 100)

	// By then, Docker would call a new container unhealthy.
	grace := min(max(h.StartPeriod, 0), time.Hour) + time.Duration(retries)*interval + timeout
	return &fsm.HealthCheck{
		Type: fsm.CheckExec, Command: command, Interval: fsm.Duration(interval), Timeout: fsm.Duration(timeout),
		Rise: 1, Fall: retries, Grace: fsm.Duration(min(max(grace, 30*time.Second), time.Hour)),
	}
}

// checkLabel returns the value of [labelCheck].
func checkLabel(s driver.Spec, img image) string {
	check := img.healthCheck()
	if check == nil || !settingsOf(s).ImageDefaults {
		return ""
	}
	raw, _ := json.Marshal(check) // a check always encodes
	return string(raw)
}

func checkOfLabel(label string) (check *fsm.HealthCheck) {
	if json.Unmarshal([]byte(label), &check) != nil {
		return nil
	}
	return check
}

// checkStartLabel returns the value of [labelCheckStart]: the image's start period and start interval, within the limits
// of a group's. They also apply to a check of the template, because Docker merges the two checks field by field.
func checkStartLabel(s driver.Spec, img image) string {
	if img.Config == nil || img.Config.Healthcheck == nil || !settingsOf(s).ImageDefaults {
		return ""
	}

	h := img.Config.Healthcheck
	start := fsm.DockerChecks{StartPeriod: fsm.Duration(min(max(h.StartPeriod, 0), time.Hour))}
	if h.StartInterval > 0 {
		start.StartInterval = fsm.Duration(min(max(h.StartInterval, time.Second), time.Hour))
	}
	raw, _ := json.Marshal(start) // durations always encode
	return string(raw)
}

func checkStartOfLabel(label string) (start fsm.DockerChecks) {
	_ = json.Unmarshal([]byte(label), &start) // the label may be empty
	return start
}
