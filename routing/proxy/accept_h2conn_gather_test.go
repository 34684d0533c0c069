package proxy_test

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/routing/proxy"
)

// onPipe runs a test in virtual time. The pipe has no buffer, and each read of the client returns at most one write.
func onPipe(t *testing.T, test func(t *testing.T, h proxy.H2Conn, client net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer client.Close()
		test(t, proxy.NewH2Conn(server), client)
	})
}

func writeAll(t *testing.T, w io.Writer, texts ...string) {
	for _, text := range texts {
		if n, err := io.WriteString(w, text); n != len(text) || err != nil {
			t.Errorf("wrote %d of %d bytes: %v", n, len(text), err)
		}
	}
}

// writesUntilEnd returns the writes that reach a client.
func writesUntilEnd(client net.Conn) (writes []string) {
	b := make([]byte, 4*proxy.MaxGathered)
	for {
		n, err := client.Read(b)
		if err != nil {
			return writes
		}
		writes = append(writes, string(b[:n]))
	}
}

func TestWritesAreGatheredInOrderAndSurviveClose(t *testing.T) {
	half, large := strings.Repeat("h", proxy.MaxGathered/2), strings.Repeat("l", proxy.MaxGathered+1)
	for name, tt := range map[string]struct{ writes, want []string }{
		"nothing":       {},
		"small writes":  {[]string{"head", "body", "goaway"}, []string{"headbodygoaway"}},
		"a full buffer": {[]string{half, half, "a", "b"}, []string{half + half, "ab"}},
		"a large write": {[]string{"a", large, "b"}, []string{"a", large, "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			onPipe(t, func(t *testing.T, h proxy.H2Conn, client net.Conn) {
				go func() {
					writeAll(t, h, tt.writes...)
					_ = h.Close()
					h.Run()
				}()

				if got := writesUntilEnd(client); !slices.Equal(got, tt.want) {
					t.Errorf("got %.20q, want %.20q", got, tt.want)
				}
			})
		})
	}
}

func TestGatheredBytesAreChargedUntilTheyAreSent(t *testing.T) {
	onPipe(t, func(t *testing.T, h proxy.H2Conn, client net.Conn) {
		go h.Run()
		defer h.Close()

		for range 2 {
			writeAll(t, h, "a")
			synctest.Wait()
			if got := h.Charged(); got != proxy.MaxGathered {
				t.Errorf("%d bytes are charged while the client does not read", got)
			}

			_, err := client.Read(make([]byte, 1))
			must(t, err)
			synctest.Wait()
			if got := h.Charged(); got != 0 {
				t.Errorf("%d bytes are charged for an idle connection", got)
			}
		}
	})
}

// net/http closes a connection a second after its GOAWAY, which a slow client may not have received yet.
func TestSlowClientGetsTheLastBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		defer client.Close()
		h := proxy.NewH2Conn(server)
		go h.Run()

		writeAll(t, h, "goaway")
		time.Sleep(time.Second) //archtest:ok virtual time
		must(t, h.Close())

		time.Sleep(20 * time.Second) //archtest:ok virtual time
		if got := writesUntilEnd(client); !slices.Equal(got, []string{"goaway"}) {
			t.Errorf("got %q", got)
		}
	})
}

func TestGatheringEndsForAClientThatDoesNotRead(t *testing.T) {
	for name, end := range map[string]func(*testing.T, proxy.H2Conn){
		"the connection stays open": func(*testing.T, proxy.H2Conn) {},
		"the connection is closed":  func(t *testing.T, h proxy.H2Conn) { must(t, h.Close()) },
		"the next write has to wait": func(t *testing.T, h proxy.H2Conn) {
			if _, err := h.Write(make([]byte, proxy.MaxGathered)); err == nil {
				t.Error("more than one buffer was accepted")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onPipe(t, func(t *testing.T, h proxy.H2Conn, client net.Conn) {
				began := time.Now()
				writeAll(t, h, "a")
				end(t, h)
				h.Run()

				if took := time.Since(began); took != 30*time.Second {
					t.Errorf("it ended after %v", took)
				}
				if _, err := h.Write([]byte("b")); !errors.Is(err, net.ErrClosed) {
					t.Errorf("a later write returned %v", err)
				}
				if got := writesUntilEnd(client); len(got) > 0 || h.Charged() != 0 {
					t.Errorf("the client got %q, and %d bytes are charged", got, h.Charged())
				}
			})
		})
	}
}
