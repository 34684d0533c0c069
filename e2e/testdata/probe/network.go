package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"
)

// greeting distinguishes another probe from a check that only connects.
const greeting = "hello\n"

var isVisited atomic.Bool

func listen(address, response string) {
	listener, err := net.Listen("tcp", address)
	report("listens on "+address, outcome(err))
	if err != nil {
		return
	}

	go func() {
		for {
			conn, err := listener.Accept()
			must(err)
			go respond(conn, response)
		}
	}()
}

func respond(conn net.Conn, response string) {
	defer conn.Close()
	fmt.Fprintln(conn, response)
	if line, _ := bufio.NewReader(conn).ReadString('\n'); line == greeting {
		isVisited.Store(true)
	}
}

func listenUDP(address, response string) {
	conn, err := net.ListenPacket("udp", address)
	must(err)

	go func() {
		for {
			_, peer, err := conn.ReadFrom(make([]byte, len(greeting)))
			must(err)
			_, _ = conn.WriteTo([]byte(response+"\n"), peer) // the client asks again
		}
	}()
}

// reach reports the first response from a port, or "nobody".
func reach(network, host, port string, limit time.Duration) {
	response := "nobody"
	within(limit, func() bool {
		line, err := ask(network, net.JoinHostPort(host, port))
		if err == nil {
			response = strings.TrimSpace(line)
		}
		return err == nil
	})
	report(fmt.Sprintf("reaches %s:%s/%s", host, port, network), response)
}

func ask(network, address string) (string, error) {
	const limit = 2 * time.Second
	conn, err := net.DialTimeout(network+"4", address, limit)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	must(conn.SetDeadline(time.Now().Add(limit)))
	fmt.Fprint(conn, greeting)
	return bufio.NewReader(conn).ReadString('\n')
}

func countAddresses(host string) {
	addresses, _ := net.DefaultResolver.LookupIP(context.Background(), "ip4", host) // an unknown name has none
	report("addresses of "+host, len(addresses))
}
