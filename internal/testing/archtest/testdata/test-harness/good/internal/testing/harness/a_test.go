package harness_test

import (
	"net"
	"os/exec"
)

func freePort() net.Addr {
	l, _ := net.Listen("tcp", "127.0.0.1:0")
	defer l.Close()
	return l.Addr()
}

var built = exec.Command("go", "build", "../cmd/paceline").Run()

func startNode() error {
	cmd := exec.Command("paceline", "agent")
	return cmd.Start()
}
