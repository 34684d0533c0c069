package browser_test

import (
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

// Chromium cancels its requests, also to loopback, whenever an interface of the machine comes or goes, as one does with each
// container. It has no flag against that, but assumes a steady network if it cannot open a netlink socket. So the test
// binary starts it, with a seccomp filter that refuses those.
const chromiumVariable = "PACELINE_TEST_CHROMIUM"

// becomeChromium does not return if the process was started as the launcher.
func becomeChromium() {
	path := os.Getenv(chromiumVariable)
	if path == "" {
		return
	}

	// The filter and the signal for the parent's death belong to the thread that calls exec.
	runtime.LockOSThread()
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL), 0)
	if err := refuseNetlink(); err != nil {
		_, _ = os.Stderr.WriteString("Chromium will notice network changes: " + err.Error() + "\n")
	}
	panic(syscall.Exec(path, append([]string{path}, os.Args[1:]...), os.Environ()))
}

// chromiumLauncher returns the program that starts Chromium, and the variables that it needs.
func chromiumLauncher() (path string, env []string) {
	self, err := os.Executable()
	if err != nil {
		panic(err)
	}
	return self, []string{chromiumVariable + "=" + chromium()}
}

func refuseNetlink() error {
	const (
		setNoNewPrivs = 38
		modeFilter    = 2
		returnErrno   = 0x00050000
		returnAllow   = 0x7fff0000

		load        = syscall.BPF_LD | syscall.BPF_W | syscall.BPF_ABS
		jumpIfEqual = syscall.BPF_JMP | syscall.BPF_JEQ | syscall.BPF_K

		callOffset, firstArgumentOffset = 0, 16 // in struct seccomp_data
	)
	filter := []syscall.SockFilter{
		{Code: load, K: callOffset},
		{Code: jumpIfEqual, K: syscall.SYS_SOCKET, Jf: 3},
		{Code: load, K: firstArgumentOffset},
		{Code: jumpIfEqual, K: syscall.AF_NETLINK, Jf: 1},
		{Code: syscall.BPF_RET, K: returnErrno | uint32(syscall.EAFNOSUPPORT)},
		{Code: syscall.BPF_RET, K: returnAllow},
	}
	program := syscall.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}

	if _, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, setNoNewPrivs, 1, 0, 0, 0, 0); errno != 0 {
		return errno
	}
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_SECCOMP, modeFilter, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return nil
}
