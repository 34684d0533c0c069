//go:build unix

package credentials

import "syscall"

// noFollow makes an open fail for a symbolic link, and not wait for a FIFO.
const noFollow = syscall.O_NOFOLLOW | syscall.O_NONBLOCK
