package outlet_test

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

// departed is the socket of a client that has sent some bytes, and left.
type departed struct {
	received *strings.Reader
	// readErr follows those bytes. writeErr is nil if the client still reads.
	readErr, writeErr error
	written           bytes.Buffer
}

func (d *departed) ReadWithin(b []byte, _ time.Duration) (int, error) {
	n, err := d.received.Read(b)
	if err != nil {
		return 0, d.readErr
	}
	return n, nil
}

func (d *departed) Write(b []byte) (int, error) {
	if d.writeErr != nil {
		return 0, d.writeErr
	}
	return d.written.Write(b)
}

func (d *departed) Abort() { d.received.Reset("") }

// serve returns the messages that are taken, and the reason. Each turn echoes its message and takes a second; that of "fail" fails.
func (d *departed) serve(t *testing.T) (taken []string, why durablekeys.Reason) {
	synctest.Test(t, func(t *testing.T) {
		var claim budget.Claim
		budget.New(budget.Cost{Files: 10, Bytes: 1 << 30}, func() time.Duration { return 0 }).Open(&claim, pipe{}, budget.Owner{})
		w, err := outlet.NewWebSocket(handshake(t), d, &claim)
		if err != nil {
			t.Fatal(err)
		}

		w.Serve(func(f durablekeys.Frame) durablekeys.Reason {
			w.Send(&durablekeys.SharedFrame{Frame: f})
			time.Sleep(time.Second) //archtest:ok virtual time
			switch {
			case w.HasLeft():
				t.Errorf("the turn of %.20q would be withdrawn", f.Data)
			case string(f.Data) == "fail":
				return durablekeys.FrameFailed
			}
			taken = append(taken, string(f.Data))
			return ""
		})
		w.Finish()
		why = w.Reason()
	})
	return taken, why
}

// masked returns a client's frame, whose mask changes nothing.
func masked(first byte, payload string) string {
	head := []byte{first, 0x80 | byte(len(payload))}
	if len(payload) >= 126 {
		head = []byte{first, 0x80 | 126, byte(len(payload) >> 8), byte(len(payload))}
	}
	return string(head) + "\x00\x00\x00\x00" + payload
}

func TestOnlyAWholeMessageIsTaken(t *testing.T) {
	long := strings.Repeat("0", 600)
	message := masked(0x01, "pay 1") + masked(0x89, "ping") + masked(0x00, long) + masked(0x80, "0")

	for _, end := range []error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET} {
		for cut := range len(message) + 1 {
			want := []string{"first"}
			if cut == len(message) {
				want = append(want, "pay 1"+long+"0")
			}

			d := departed{received: strings.NewReader(masked(0x81, "first") + message[:cut]), readErr: end}
			if taken, why := d.serve(t); !slices.Equal(taken, want) || why != durablekeys.ByClient {
				t.Fatalf("after %d bytes and %v, it has taken %.20q, and the reason is %q", cut, end, taken, why)
			}
		}
	}
}

func TestTheMessagesOfADepartedClientAreTakenUntilOneFails(t *testing.T) {
	text := strings.Repeat("x", 200)
	ten := strings.Repeat(masked(0x81, text), 10)

	for sent, want := range map[string]durablekeys.Reason{
		ten:                              durablekeys.ByClient,
		ten + masked(0x88, "") + ten:     durablekeys.ByClient,
		ten + masked(0x81, "fail") + ten: durablekeys.FrameFailed,
	} {
		d := departed{received: strings.NewReader(sent), readErr: syscall.ECONNRESET, writeErr: syscall.EPIPE}
		if taken, why := d.serve(t); len(taken) != 10 || why != want {
			t.Errorf("it has taken %d messages, and the reason is %q; want 10 and %q", len(taken), why, want)
		}
	}
}

func TestTheCloseFrameNamesAViolation(t *testing.T) {
	const normal, protocolError, invalidData = "\x03\xe8", "\x03\xea", "\x03\xef"
	for name, c := range map[string]struct{ sent, want string }{
		"no mask":                    {"\x81\x01a", protocolError},
		"a fragment without a mask":  {masked(0x01, "a") + "\x80\x01b", protocolError},
		"a reserved opcode":          {masked(0x83, "a"), protocolError},
		"a reason that is not UTF-8": {masked(0x88, normal+"\xed\xa0\x80"), invalidData},
		"a valid reason":             {masked(0x88, normal+"é"), normal},
		"a close between fragments":  {masked(0x01, "a") + masked(0x88, normal) + masked(0x80, "b"), normal},
	} {
		d := departed{received: strings.NewReader(c.sent), readErr: io.EOF}
		taken, why := d.serve(t)
		if got := d.written.String(); len(got) < 4 || got[0] != 0x88 || got[2:4] != c.want || len(taken) > 0 || why != durablekeys.ByClient {
			t.Errorf("%s: the client has got %q, and the program %q and %q", name, got, taken, why)
		}
	}
}
