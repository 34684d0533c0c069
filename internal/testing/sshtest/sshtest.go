// Package sshtest runs SSH servers on loopback for the real ssh, which it keeps from the configuration of whoever runs the tests.
package sshtest

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// Network is the machines that the ssh in PATH knows.
type Network struct {
	t          *testing.T
	knownHosts string
}

// NewNetwork puts an ssh into PATH that has its own known hosts, and no keys. It skips the test without ssh.
func NewNetwork(t *testing.T) *Network {
	program, err := exec.LookPath("ssh")
	if err != nil || runtime.GOOS == "windows" {
		t.Skip("the test needs OpenSSH's client and a shell")
	}

	dir := t.TempDir()
	n := &Network{t: t, knownHosts: filepath.Join(dir, "known_hosts")}
	script := fmt.Sprintf("#!/bin/sh\nexec '%s' -F /dev/null -o UserKnownHostsFile='%s' -o GlobalKnownHostsFile=/dev/null "+
		"-o StrictHostKeyChecking=yes -o PubkeyAuthentication=no -o KexAlgorithms=curve25519-sha256 \"$@\"\n", program, n.knownHosts)
	n.must(os.WriteFile(filepath.Join(dir, "ssh"), []byte(script), 0o700))
	t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
	return n
}

func (n *Network) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// HostKey says what ssh knows of a machine's key.
type HostKey int

// The states of a host key.
const (
	Known HostKey = iota
	Unknown
	Changed
)

// Machine is an SSH server that admits everybody. It runs commands with sh, and forwards every tunnel to one address.
type Machine struct {
	// Target is USER@HOST:PORT.
	Target string
	// Connections counts the connections that it has admitted.
	Connections atomic.Int32

	forwardTo string
	listener  net.Listener
	stopped   chan struct{}
	stop      sync.Once
}

// Start starts a machine whose tunnels lead to an address. With "", it refuses them.
func (n *Network) Start(key HostKey, forwardTo string) *Machine {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	n.must(err)
	m := &Machine{Target: "anna@" + listener.Addr().String(), forwardTo: forwardTo, listener: listener, stopped: make(chan struct{})}
	n.t.Cleanup(m.Stop)

	own := n.newKey()
	switch key {
	case Known:
		n.remember(listener.Addr(), own)
	case Changed:
		n.remember(listener.Addr(), n.newKey())
	case Unknown:
	}

	config := &ssh.ServerConfig{NoClientAuth: true}
	config.AddHostKey(own)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go m.serve(conn, config)
		}
	}()
	return m
}

func (n *Network) newKey() ssh.Signer {
	_, private, err := ed25519.GenerateKey(nil)
	n.must(err)
	signer, err := ssh.NewSignerFromKey(private)
	n.must(err)
	return signer
}

func (n *Network) remember(addr net.Addr, key ssh.Signer) {
	known, _ := os.ReadFile(n.knownHosts) // the first machine creates it
	line := knownhosts.Line([]string{addr.String()}, key.PublicKey())
	n.must(os.WriteFile(n.knownHosts, append(known, line+"\n"...), 0o600))
}

// Stop closes the machine's port and connections, which also ends the background processes of ssh.
func (m *Machine) Stop() {
	m.stop.Do(func() {
		_ = m.listener.Close()
		close(m.stopped)
	})
}

func (m *Machine) serve(conn net.Conn, config *ssh.ServerConfig) {
	go func() {
		<-m.stopped
		_ = conn.Close()
	}()

	_, channels, requests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	m.Connections.Add(1)

	go ssh.DiscardRequests(requests)
	for channel := range channels {
		if channel.ChannelType() == "session" {
			go runCommand(channel)
		} else {
			go m.forward(channel)
		}
	}
}

func runCommand(offered ssh.NewChannel) {
	channel, requests, err := offered.Accept()
	if err != nil {
		return
	}
	defer func() { _ = channel.Close() }()

	for request := range requests {
		var body struct{ Command string }
		isCommand := request.Type == "exec" && ssh.Unmarshal(request.Payload, &body) == nil
		_ = request.Reply(isCommand, nil)
		if !isCommand {
			continue
		}

		cmd := exec.Command("sh", "-c", body.Command)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = channel, channel, channel.Stderr()
		_ = cmd.Run()
		_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Code uint32 }{uint32(cmd.ProcessState.ExitCode())}))
		return
	}
}

func (m *Machine) forward(offered ssh.NewChannel) {
	if m.forwardTo == "" {
		_ = offered.Reject(ssh.Prohibited, "open failed")
		return
	}

	conn, err := net.Dial("tcp", m.forwardTo)
	if err != nil {
		_ = offered.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	defer func() { _ = conn.Close() }()

	channel, requests, err := offered.Accept()
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	go func() {
		_, _ = io.Copy(channel, conn)
		_ = channel.Close()
	}()
	_, _ = io.Copy(conn, channel)
}
