package turns_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// onlyStatus returns the body of a request whose reply has a status, and changes nothing.
func onlyStatus(status int) string { return fmt.Sprintf(`{"status": %d, "values": null}`, status) }

// take is [world.ask] through any client, for a POST with its own Content-Type. A replay's result ends in "again".
func (w *world) take(c *turns.Client, key, body string, fields ...string) string {
	head := fmt.Sprintf("POST /%s HTTP/1.1\r\n%s\r\n\r\n", key, strings.Join(fields, "\r\n"))
	response, err := c.TakeTurn(w.t.Context(), group, key, []byte(head), []byte(body), nil)
	if err != nil {
		return string(fsm.KindOf(err))
	}

	head, text, _ := strings.Cut(string(response), "\r\n\r\n")
	if strings.Contains(head, "\r\nIdempotent-Replayed: true\r\n") {
		text += " again"
	}
	return strings.Fields(head)[1] + " " + text
}

func TestAFormWithAnotherBoundaryIsARepeat(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		c := w.nodes["n1"].client
		w.want(w.postForm(c, "a", "one", "tea"), "200 1")
		w.want(w.postForm(c, "a", "two", "tea"), "200 1 again")
		w.want(w.postForm(c, "a", "two", "rum"), string(fsm.KeyReused))
	})
}

// plainCaller gives a form's receipt the fingerprint that release 0.7.0 stored, which includes the boundary.
type plainCaller struct {
	turns.Caller
	form *turnjson.Request
}

func (c plainCaller) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	call = bytes.ReplaceAll(call, []byte(c.form.FormFingerprint()), []byte(c.form.Fingerprint()))
	return c.Caller.CallLeader(ctx, group, key, call)
}

func TestAFormsReceiptWithThePlainFingerprintMatches(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		body, contentType := formOf("one", "tea")
		form, err := turnjson.ParseRequest([]byte("POST /a HTTP/1.1\r\n"+withID+"\r\n"+contentType+"\r\n\r\n"), []byte(body))
		if err != nil {
			t.Fatal(err)
		}
		n := w.Nodes()["n1"]
		w.want(w.postForm(turns.NewClient(n, plainCaller{n.Store.Turns(), form}), "a", "one", "tea"), "200 1")

		c := w.nodes["n1"].client
		w.want(w.postForm(c, "a", "one", "tea"), "200 1 again")
		w.want(w.postForm(c, "a", "two", "tea"), string(fsm.KeyReused))
	})
}

// formOf returns the body and the header field of a form with one item.
func formOf(boundary, item string) (body, contentType string) {
	body = fmt.Sprintf("--%[1]s\r\nContent-Disposition: form-data; name=item\r\n\r\n%[2]s\r\n--%[1]s--\r\n", boundary, item)
	return body, "Content-Type: multipart/form-data; boundary=" + boundary
}

func (w *world) postForm(c *turns.Client, key, boundary, item string) string {
	body, contentType := formOf(boundary, item)
	return w.take(c, key, body, withID, contentType)
}

func TestRepeatsKeepTheirReceipt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.setTTL(durablekeys.DefaultIdempotencyTTL)
		w.want(w.post("a", "", withID), "200 1")
		for range 4 {
			w.serve(durablekeys.DefaultIdempotencyTTL - time.Minute)
			w.want(w.post("a", "", withID), "200 1")
		}

		w.serve(durablekeys.DefaultIdempotencyTTL)
		w.want(w.post("a", "{}", withID), string(fsm.KeyReused)) // which extends nothing
		w.serve(5 * time.Minute)
		if left := w.stored("r"); left != 0 {
			t.Errorf("%d receipts are left", left)
		}
	})
}

func TestAFullDiskReplaysWithoutExtending(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.want(w.post("a", "", withID), "200 1")
		w.freeDisk.Store(1 << 20)
		w.skip(5 * time.Minute)

		w.want(w.post("a", ""), string(fsm.OutOfMemory))
		w.want(w.post("a", "", withID), "200 1")
	})
}

func TestOnlyARepeatWithAnIdempotencyKeyIsMarked(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		c := w.nodes["n1"].client
		w.want(w.take(c, "a", "", withID), "200 1")
		w.want(w.take(c, "a", "", withID), "200 1 again")

		w.loseOneAnswer()
		w.want(w.take(c, "a", ""), "200 2")
	})
}

func TestAReplyThatOnlyAsksAgainLeavesNoReceipt(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		for _, status := range []int{307, 308, 401, 408, 425, 429} {
			key := fmt.Sprint(status)
			w.want(w.post(key, onlyStatus(status), withID), key+" 1")
			w.want(w.post(key, "", withID, "Authorization: anna"), "200 1")

			if runs := w.runsOf(key, "request"); runs[0].ID != runs[1].ID {
				t.Errorf("the runs are %+v", runs)
			}
		}
	})
}

func TestAnyOtherReplyKeepsItsReceipt(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		for n, body := range []string{
			onlyStatus(303), onlyStatus(403), onlyStatus(409), `{"status": 429}`,
			`{"status": 429, "values": null, "alarm": 60}`, `{"status": 307, "values": null, "send": [{"to": "b"}]}`,
		} {
			key := fmt.Sprint(n)
			w.post(key, body, withID)
			w.want(w.post(key, "", withID), string(fsm.KeyReused))
		}

		operator := durablekeys.OperatorHeader + ": 1"
		w.want(w.post("a", onlyStatus(429), withID, operator), "429 1")
		w.want(w.post("a", "", withID, operator), string(fsm.KeyReused))
	})
}

// A delayed copy of the first call may still take effect, unless a receipt stops it.
func TestAReplyWithoutAReceiptIsUnknownAfterALostAnswer(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.loseOneAnswer()
		w.want(w.post("a", onlyStatus(429), withID), string(fsm.UnknownOutcome))

		w.loseOneAnswer()
		w.want(w.post("b", `{"status": 429}`, withID), "429 1")

		w.loseOneAnswer()
		w.want(w.post("c", onlyStatus(429)), "429 1")
	})
}

// A request's runs have one ID across releases, and its receipt is named after that ID.
func TestARequestsIDIsStable(t *testing.T) {
	withWorld(t, func(_ *testing.T, w *world) {
		w.post("a", "", withID)
		w.want(w.runsOf("a", "request")[0].ID, "c3a514da06f1cdbaf2033478988b8d25")
	})
}
