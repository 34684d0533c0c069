package a_test

import (
	"net"
	"os/exec"
)

func serve() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:0") }

func help() error { return exec.Command("paceline", "agent", "--help").Run() }

func startRedis() error { return exec.Command("redis-server").Start() }

func startNode() { cluster.Start("n1", exec.Command("paceline", "agent")) }
