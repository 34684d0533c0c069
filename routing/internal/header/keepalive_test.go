package header_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/header"
)

func TestKeepAliveLimit(t *testing.T) {
	const none = -1
	for value, want := range map[string]time.Duration{
		"timeout=5":                       4 * time.Second,
		"max=100, Timeout = \"75\"":       74 * time.Second,
		"timeout=1":                       time.Second / 2,
		"timeout=0":                       0,
		"timeout=99999999999999999999999": time.Hour - time.Second,
		"timeout=-1":                      none,
		"timeout=":                        none,
		"max=5":                           none,
	} {
		var resp http1.Response
		_, err := http1.ParseResponse([]byte("HTTP/1.1 200 OK\r\nKeep-Alive: "+value+"\r\n\r\n"), []byte("GET"), &resp)
		if err != nil {
			t.Fatal(err)
		}
		if got := header.KeepAliveLimit(&resp); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
		if n := testing.AllocsPerRun(10, func() { header.KeepAliveLimit(&resp) }); n > 0 {
			t.Errorf("%s: %v allocations", value, n)
		}
	}
}
