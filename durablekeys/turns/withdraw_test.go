package turns_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// leaving is a client that leaves at a time.
type leaving time.Time

func (l leaving) HasLeft() bool { return !time.Now().Before(time.Time(l)) }

func TestARequestWhoseClientHasLeftDoesNotBegin(t *testing.T) {
	const idempotent = "Idempotency-Key: k"
	for name, c := range map[string]struct {
		leavesAt, freesAt time.Duration
		field, want       string
	}{
		"after a second":           {0, 2 * time.Second, "", "withdrawn"},
		"later":                    {5 * time.Second, 6 * time.Second, "", "withdrawn"},
		"and its repeat does":      {0, 2 * time.Second, idempotent, "withdrawn"},
		"unless it only looks so":  {0, 900 * time.Millisecond, "", "200"},
		"unless it is still there": {time.Hour, 20 * time.Second, "", "200"},
	} {
		t.Run(name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				release := w.holdRuns(isPost)
				first, got := w.begin("POST", "a", ""), make(chan string, 1)
				go func() {
					head := []byte("POST /a HTTP/1.1\r\nContent-Type: application/json\r\n" + c.field + "\r\n\r\n")
					response, err := w.nodes[w.follower("a")].client.TakeTurn(t.Context(), group, "a", head, nil, leaving(time.Now().Add(c.leavesAt)))
					got <- string(fsm.KindOf(err)) + string(response)
				}()
				synctest.Wait()
				last := w.begin("POST", "a", "", c.field)

				pass(c.freesAt)
				release()
				w.want(<-first, "200 1")
				if result := <-got; !strings.Contains(result, c.want) {
					t.Errorf("got %q, want %s", result, c.want)
				}
				w.want(<-last, map[string]string{"withdrawn": "200 2", "200": "200 3"}[c.want])
			})
		})
	}
}

func TestATurnThatHasBegunOutlastsItsClient(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		time.AfterFunc(5*time.Second, w.holdRuns(isPost))
		_, err := w.nodes["n1"].client.TakeTurn(t.Context(), group, "a", []byte("POST /a HTTP/1.1\r\n\r\n"), nil, leaving(time.Now()))
		if got := w.state("a"); err != nil || got.Requests != 1 {
			t.Errorf("the key has %+v: %v", got, err)
		}
	})
}
