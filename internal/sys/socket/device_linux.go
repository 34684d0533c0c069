package socket

import "golang.org/x/sys/unix"

// BindToDevice makes a socket receive only through one network device.
func BindToDevice(fd uintptr, device string) error { return unix.BindToDevice(int(fd), device) }

// LookUpDevice returns the index of a network device. Unlike package net it needs no netlink
// socket, which a sandbox may refuse, and does not list all devices.
func LookUpDevice(device string) (int, error) {
	request, err := unix.NewIfreq(device)
	if err != nil {
		return 0, err
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = unix.Close(fd) }()

	err = unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, request)
	if err != nil {
		return 0, err
	}
	return int(request.Uint32()), nil
}
