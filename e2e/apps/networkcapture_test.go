//go:build linux

package apps_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

// These texts travel between the machines. The last one is in testdata/compose/guide/answer.
const (
	visitorCookie = "session=cookie-of-anna"
	visitorQuery  = "search=query-of-anna"
	redisQuery    = "key-of-anna"
	shopQuery     = "SELECT 6 * 7"
)

// endOfCapture is sent beside the tunnel. A capture that has it sees plain text, and has written all earlier packets.
const endOfCapture = "end-of-the-capture"

// The captures of a machine are named after its interfaces. They leave out the outsider's own requests.
const (
	startCaptures = `for device in eth0 paceline0; do
			name=$HOSTNAME-$device; : >$name.txt
			tcpdump -i $device -n -U -B 32768 -Z root -w $name.pcap not host ` + outsiderAddress + ` >>$name.txt 2>&1 </dev/null &
			echo $! >$name.pid
			timeout 60 sh -c "until grep -q 'listening on' $name.txt; do sleep 0.1; done" || { cat $name.txt; exit 1; }
		done`
	stopCaptures = `kill $(cat $HOSTNAME-{eth0,paceline0}.pid)
		timeout 60 sh -c "until grep 'dropped by kernel' $HOSTNAME-eth0.txt; do sleep 0.1; done"
		grep -x '0 packets dropped by kernel' $HOSTNAME-eth0.txt`
)

// checkCapture uses each application through each machine. The texts must be inside the tunnel, and not on the wire.
func (c *publicCluster) checkCapture(t *testing.T, round string, moreTexts ...string) {
	password, err := os.ReadFile(filepath.Join(c.set.dir(), "secrets", "redis-password"))
	must(t, err)
	texts := slices.Concat([]string{visitorCookie, visitorQuery, redisQuery, strings.TrimSpace(string(password))}, moreTexts)

	c.onEach(t, startCaptures)
	c.await(t, "the set", c.useSet)
	c.await(t, "the checkout", func() error {
		return inParallel(c.machines, func(m *publicMachine) error { return c.useCheckout(m, round+"-"+m.name) })
	})
	c.await(t, "the chat", func() error {
		return inParallel(c.machines, func(m *publicMachine) error { return c.useChat(m, round+"-"+m.name) })
	})
	c.await(t, "the shop, and the texts in the tunnel", func() error {
		return errors.Join(inParallel(c.machines, c.useShop), c.wantInFiles("*-paceline0.pcap", texts))
	})

	for _, m := range c.machines {
		m.run(t, fmt.Sprintf("echo %s-%s >/dev/udp/%s/9", endOfCapture, m.name, m.next.public))
	}
	for _, m := range c.machines {
		c.await(t, "the capture of "+m.name, func() error { return c.wantInFiles(m.name+"-eth0.pcap", []string{endOfCapture + "-" + m.name}) })
	}
	c.onEach(t, stopCaptures)

	wire, err := c.readFiles("*-eth0.pcap")
	must(t, err)
	for _, text := range texts {
		if bytes.Contains(wire, []byte(text)) {
			t.Errorf("the capture between the machines has %q", text)
		}
	}
}

// wantInFiles fails unless each text is in one of the files that match a pattern.
func (c *publicCluster) wantInFiles(pattern string, texts []string) error {
	packets, err := c.readFiles(pattern)
	for _, text := range texts {
		if !bytes.Contains(packets, []byte(text)) {
			err = errors.Join(err, fmt.Errorf("%s lacks %q", pattern, text))
		}
	}
	return err
}

// readFiles concatenates the files of the test's directory that match a pattern.
func (c *publicCluster) readFiles(pattern string) (all []byte, _ error) {
	files, _ := filepath.Glob(filepath.Join(c.hosts.dir, pattern)) // the patterns are valid
	if len(files) == 0 {
		return nil, fmt.Errorf("there is no file %s", pattern)
	}

	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		all = append(all, content...)
	}
	return all, nil
}

// useSet writes to the master, and reads from each member. Members never share a machine.
func (c *publicCluster) useSet() error {
	_, err := c.set.try(`paceline exec cache-redis1 -- bash -ec 'cli -e -h redis incr ` + redisQuery + `
		for member in $MEMBERS; do test "$(cli -e -h $member get ` + redisQuery + `)" -gt 0; done'`)
	return err
}

// useCheckout pays an order at one machine, and reads its invoice at another. The provider must have logged the charge.
func (c *publicCluster) useCheckout(m *publicMachine, id string) error {
	order := fmt.Sprintf(`{"customer": %q, "total": 1250}`, id)
	if err := c.visit(m, "", "/orders/"+id, order, `"paid"`); err != nil {
		return err
	}
	if err := c.visit(m.next, "", "/customers/"+id, "", "1250"); err != nil {
		return err
	}
	return c.wantInFiles(paymentLogs, []string{id})
}

func (c *publicCluster) useShop(m *publicMachine) error {
	return c.visit(m, "shop.example.com", "/cgi-bin/answer", "", "42")
}

// visit sends the outsider's request to a machine's proxy, and expects a text in the response.
func (c *publicCluster) visit(m *publicMachine, host, path, body, want string) error {
	got, err := c.send(proxyURL(m, path), host, body, visitTimeout)
	if err == nil && !strings.Contains(got, want) {
		return fmt.Errorf("%s at %s: got %q, want %q", path, m.name, got, want)
	}
	return err
}

func proxyURL(m *publicMachine, path string) string {
	return "http://" + m.public + ":7780" + path + "?" + visitorQuery
}

// useChat posts a text at one machine, and expects it on a WebSocket at another.
func (c *publicCluster) useChat(m *publicMachine, text string) error {
	ctx, cancel := context.WithTimeout(c.hosts.ctx, visitTimeout)
	defer cancel()

	var sockets []*websocket.Conn
	options := &websocket.DialOptions{HTTPClient: c.outsiderClient(), HTTPHeader: http.Header{"Cookie": {visitorCookie}}}
	for _, at := range []*publicMachine{m, m.next} {
		socket, _, err := websocket.Dial(ctx, proxyURL(at, "/rooms/"+m.name), options)
		if err != nil {
			return err
		}
		defer socket.CloseNow() //nolint:errcheck // the exchange is over
		sockets = append(sockets, socket)
	}

	if err := sockets[0].Write(ctx, websocket.MessageText, []byte(text)); err != nil {
		return err
	}
	for {
		_, frame, err := sockets[1].Read(ctx)
		if err != nil || bytes.Contains(frame, []byte(text)) {
			return err
		}
	}
}
