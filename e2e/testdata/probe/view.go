package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// reportView reports what every container sees.
func reportView() {
	report("argv", fmt.Sprintf("%q", os.Args))
	report("is pid 1", os.Getpid() == 1)

	// The engine's default host name is random.
	containerID := regexp.MustCompile(`^[0-9a-f]{12}$`)
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if name == "affinity:container" { // Compose 1 gives a recreated container this hint for the first Docker Swarm
			continue
		}
		report("env "+name, fmt.Sprintf("%q", containerID.ReplaceAllString(value, "ID")))
	}
	report("host name", containerID.ReplaceAllString(read("/proc/sys/kernel/hostname"), "ID"))

	dir, err := os.Getwd()
	must(err)
	report("directory", dir)
	report("user", fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid()))

	for line := range strings.Lines(read("/proc/self/status")) {
		name, value, _ := strings.Cut(line, ":")
		if slices.Contains([]string{"Umask", "Groups", "CapBnd", "NoNewPrivs", "Seccomp"}, name) {
			report(name, strings.TrimSpace(value))
		}
	}

	reportLimits()
	reportMounts()
}

func reportLimits() {
	// Go raises its own soft limit of open files, so that one shows only where the first process is an init.
	for _, limit := range regexp.MustCompile(`(?m)^Max (\w+(?: \w+)*?)  +(\w+) +(\w+)`).FindAllStringSubmatch(read("/proc/1/limits"), -1) {
		report("ulimit "+limit[1], limit[2]+" "+limit[3])
	}

	cgroup := func(v2, v1 string) string {
		value, _, _ := strings.Cut(cmp.Or(read("/sys/fs/cgroup/"+v2), read("/sys/fs/cgroup/"+v1)), " ")
		return value
	}
	report("process limit", cgroup("pids.max", "pids/pids.max"))
	report("memory limit", cgroup("memory.max", "memory/memory.limit_in_bytes"))
	report("CPU limit", cgroup("cpu.max", "cpu/cpu.cfs_quota_us"))
	report("OOM score", read("/proc/self/oom_score_adj"))
}

// reportMounts leaves out the file system of a mount that is on a disk, because that depends on the machine.
func reportMounts() {
	isKernels := regexp.MustCompile(`^/(proc|sys)(/|$)`)
	for line := range strings.Lines(read("/proc/self/mounts")) {
		fields := strings.Fields(line)
		source, path, options := fields[0], fields[1], strings.Split(fields[3], ",")
		if isKernels.MatchString(path) {
			continue
		}

		shown := options[:1] // ro or rw
		isOwnTmpfs := (source == "tmpfs" || source == "shm") && shown[0] == "rw"
		for _, option := range options {
			if isOwnTmpfs && (option == "noexec" || strings.HasPrefix(option, "size=")) {
				shown = append(slices.Clip(shown), option)
			}
		}
		report("mount "+path, strings.Join(shown, ","))
	}
}

// reportFiles reports the mode, owner and content of a path, and of all below it.
func reportFiles(root string) {
	must(filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			report("content "+path, outcome(err))
			return nil
		}

		info, err := os.Lstat(path)
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t)
		report("mode "+path, info.Mode())
		report("owner "+path, fmt.Sprintf("%d:%d", owner.Uid, owner.Gid))
		if !info.IsDir() {
			reportContent(path)
		}
		return nil
	}))
}

func reportContent(path string) {
	content, err := os.ReadFile(path)
	if err != nil {
		report("content "+path, outcome(err))
		return
	}
	report("content "+path, strings.TrimSpace(string(content)))
}

func awaitContent(path string) {
	within(patience, func() bool { return read(path) != "" })
	reportContent(path)
}

// read returns "" for a file that it cannot read.
func read(path string) string {
	content, _ := os.ReadFile(path)
	return strings.TrimSpace(string(content))
}

func appendTo(path, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

// outcome returns "ok", or an error without its path or address.
func outcome(err error) string {
	if errno, isErrno := errors.AsType[syscall.Errno](err); isErrno {
		return errno.Error()
	}
	if err != nil {
		return "failed"
	}
	return "ok"
}
