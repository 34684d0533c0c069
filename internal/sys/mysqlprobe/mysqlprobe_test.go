package mysqlprobe_test

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/mysqlprobe"
)

const greeting = "\x06\x00\x00\x00\x0a11.4\x00"

// visit holds and leaves a server that speaks after a delay, and returns what that has received.
func visit(t *testing.T, p *mysqlprobe.Prober, says string, delay time.Duration) string {
	client, server := net.Pipe()
	received := make(chan []byte)
	go func() {
		<-time.After(delay)
		if says != "" {
			_, _ = io.WriteString(server, says)
		}
		all, _ := io.ReadAll(server)
		received <- all
	}()

	if err := p.Hold(client, "db", 250*time.Millisecond); err != nil {
		t.Error(err)
	}
	p.Wait()
	return string(<-received)
}

func TestOnlyMySQLGetsALoginHoweverSlowlyItGreets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p mysqlprobe.Prober
		defer p.Close()

		for _, c := range []struct {
			says    string
			delay   time.Duration
			isMySQL bool
		}{{greeting, 0, true}, {"SSH-2.0-OpenSSH\r\n", 0, false}, {greeting, 5 * time.Second, true}, {"", 0, false}} {
			received := visit(t, &p, c.says, c.delay)
			if p.Knows("db") != c.isMySQL || strings.Contains(received, "paceline-health-check") != c.isMySQL || (!c.isMySQL && received != "") {
				t.Errorf("a server that says %q after %s has received %q, and is known: %t", c.says, c.delay, received, p.Knows("db"))
			}
		}
	})
}
