package source_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// open returns a program whose group is my-cart, and what it prints.
func open(t *testing.T) (*source.Programs, *strings.Builder) {
	file := filepath.Join(t.TempDir(), "My Cart.sh")
	if err := os.WriteFile(file, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	p, err := source.Open(source.Options{Paths: []string{file}, Out: &out})
	if err != nil {
		t.Fatal(err)
	}
	return p, &out
}

func TestDriverRunsOnlyItsOneInstance(t *testing.T) {
	p, _ := open(t)
	d, ctx := p.Driver(), t.Context()
	wantKind := func(err error, want fsm.Kind) {
		t.Helper()
		if fsm.KindOf(err) != want {
			t.Errorf("got %v, want an error of kind %q", err, want)
		}
	}
	start := func(s driver.Spec) error {
		_, err := d.Start(ctx, s)
		return err
	}
	stop := func(id string) {
		if status, err := d.Stop(ctx, id, driver.StopSpec{}); err != nil || status.Phase != driver.Ended {
			t.Errorf("after a stop, %s is %+v: %v", id, status, err)
		}
	}

	for _, s := range []driver.Spec{
		{ID: "a", Group: "other"},
		{ID: "b", Group: "my-cart", Command: "/bin/true"},
		{ID: "c", Group: "my-cart", Args: []string{"-c"}},
		{ID: "d", Group: "my-cart", ArtifactDir: "/upload"},
		{ID: "e", Group: "my-cart", Image: "busybox"},
	} {
		wantKind(start(s), fsm.Forbidden)
	}

	first, second := driver.Spec{ID: "i1", Group: "my-cart"}, driver.Spec{ID: "i2", Group: "my-cart"}
	if err := errors.Join(start(first), start(first)); err != nil {
		t.Fatal(err)
	}
	wantKind(start(second), fsm.Invalid)
	wantKind(d.Exec(ctx, "i1", []string{"/bin/true"}), fsm.Forbidden)

	stop("i1")
	wantKind(start(first), fsm.Conflict)
	if err := start(second); err != nil {
		t.Fatal(err)
	}
	stop("i2")
}

func TestATurnsLine(t *testing.T) {
	post := []byte(`"kind":"request","method":"POST","path":"/carts/anna"`)
	changes := entries.Effects{
		Values: []durablekeys.Value{{Name: "items", JSON: []byte("[\n \"tea\"\n]")}, {Name: "note"}},
		Alarm:  &durablekeys.AlarmChange{Delay: time.Minute},
		Send:   []durablekeys.Message{{To: "stock"}, {To: "mail", Delay: time.Second}},
	}
	tasks := entries.Effects{Cancel: []string{"old"}, Tasks: []durablekeys.Task{{Name: "charge"}}}
	charge := &durablekeys.WaitingTask{Name: "charge", JSON: "1", Used: 1, Error: "cancelled"}

	anna, bob := strings.Repeat("a", 32), strings.Repeat("b", 32)
	opening := []byte(`"kind":"open","method":"GET","path":"/lobby","listener":"` + anna + `"`)
	text, binary := durablekeys.Frame{Data: []byte("hi")}, durablekeys.Frame{Data: []byte{0xff, 0}, IsBinary: true}
	frames := entries.Effects{Publish: []durablekeys.AddressedFrame{{Frame: text}, {Frame: binary, To: []string{bob}}}}
	indexes, err := turnjson.ParseReply([]byte(`{"index": {"a": {"at": ["ann", 1]}, "ab": [{"at": [1]}, {"at": [2]}], "c": null}}`), 0)
	if err != nil {
		t.Fatal(err)
	}
	refusal := []byte("HTTP/1.1 502 Bad Gateway\r\n\r\nits reply is not valid\n\n{")

	for want, o := range map[string]turns.Outcome{
		`turn lobby: frame from listener aaaaaaaa: hi → 502; no change: its reply is not valid`: {Key: "lobby", Fields: turnjson.FrameFields(anna, text), Status: 502, Response: refusal},
		`turn anna: POST /carts/anna → 502; no change`:                                          {Key: "anna", Fields: post, Status: 502, Response: refusal},

		`turn anna: POST /carts/anna → 201; set items = ["tea"]; deleted note; alarm in 1m0s; sent to stock, mail in 1s`: {Key: "anna", Fields: post, Status: 201, Effects: changes},

		`turn anna: POST /carts/anna → 200; in index a at ["ann",1], ab (2 entries); not in index c`: {Key: "anna", Fields: post, Status: 200, Effects: indexes.Effects},

		`turn anna: POST /carts/anna → 200; cancelled task old; started task charge`: {Key: "anna", Fields: post, Status: 200, Effects: tasks},
		`turn anna: task charge, attempt 2 → result "paid"`:                          {Key: "anna", Fields: turnjson.TaskFields(charge), Status: 200, Ending: `"paid"`},
		`turn anna: result of task charge (error: cancelled) → 200; no change`:       {Key: "anna", Fields: turnjson.ResultFields(charge), Status: 200},

		`turn lobby: open /lobby as listener aaaaaaaa → 200; attached "anna"`:                            {Key: "lobby", Fields: opening, Status: 200, Effects: entries.Effects{Attachment: []byte(`"anna"`)}},
		`turn lobby: frame from listener aaaaaaaa: hi → 200; published hi, 2 bytes to listener bbbbbbbb`: {Key: "lobby", Fields: turnjson.FrameFields(anna, text), Status: 200, Effects: frames},
		`turn lobby: frame from listener aaaaaaaa: 2 bytes → 200; closed 2 listeners`:                    {Key: "lobby", Fields: turnjson.FrameFields(anna, binary), Status: 200, Effects: entries.Effects{Close: []string{anna, bob}}},
		`turn lobby: close of listener aaaaaaaa (slow) → 200; no change`:                                 {Key: "lobby", Fields: turnjson.CloseFields(anna, durablekeys.TooSlow), Status: 200},

		`turn anna: POST /carts/anna → replayed; no change`:              {Key: "anna", Fields: post},
		`turn anna: POST /carts/anna → deferred`:                         {Key: "anna", Fields: post, Status: 200, Effects: entries.Effects{Defers: true}},
		`turn anna: POST /carts/anna → 200; late responses: 2`:           {Key: "anna", Fields: post, Status: 200, Effects: entries.Effects{Respond: make([]durablekeys.LateResponse, 2)}},
		`turn anna: alarm → failed: full`:                                {Key: "anna", Fields: turnjson.ScheduledFields("alarm", "null"), Status: 200, Err: errors.New("full")},
		`turn a\nb: message from \u001b[2J → 500; no change`:             {Key: "a\nb", Fields: turnjson.MessageFields("\x1b[2J", "1"), Status: 500},
		"turn " + strings.Repeat("ä", 120) + "…: alarm → 200; no change": {Key: strings.Repeat("ä", 200), Fields: turnjson.ScheduledFields("alarm", "null"), Status: 200},
	} {
		if err := json.Unmarshal([]byte("{"+string(o.Fields)+"}"), &o.Cause); err != nil {
			t.Fatal(err)
		}

		p, out := open(t)
		p.ObserveTurn(o) // of another group
		o.Group = "my-cart"
		p.ObserveTurn(o)
		if out.String() != want+"\n" {
			t.Errorf("got  %q\nwant %q", out, want)
		}
	}
}
