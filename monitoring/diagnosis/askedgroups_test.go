package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

func TestTheAskersVerdictNamesTheAskedGroup(t *testing.T) {
	const slowAnswers = "for the answers of group accounts"
	for name, c := range map[string]struct {
		stream                      stream
		findings, place, text, hint string
	}{
		"answers are slow": {stream{takes: 900 * ms, asks: 880 * ms}, "requests_slow web", client.PlaceDependency, slowAnswers, "durable list accounts --busiest"},
		"they fill the queues": {
			stream{takes: 900 * ms, asks: 880 * ms, errors: 0.3, cause: "no_turn"}, "requests_failing web,requests_slow web", client.PlaceDependency, slowAnswers, "durable list accounts --busiest",
		},
		"they hang, and fill the queues": {
			stream{takes: 20 * ms, asks: 5 * ms, errors: 1, cause: "no_turn"}, "requests_failing web", client.PlaceDependency, "the questions to group accounts fail", "group why accounts",
		},
		"they are missing": {
			stream{takes: 20 * ms, asks: 5 * ms, errors: 1, cause: "no_answer"}, "requests_failing web", client.PlaceDependency, "the questions to group accounts fail", "group why accounts",
		},
		"its own program takes longer": {stream{takes: 900 * ms, asks: 200 * ms}, "requests_slow web", client.PlaceKey, "its requests wait for 3 durable keys", "durable list web --busiest"},
	} {
		forSeeds(t, name, func(w *workload) {
			w.Must(fsm.PutGroup{Group: fsm.Group{Name: "accounts", Template: "web", MaxSize: 1}})
			c.stream.perSecond = 4
			allBecome(c.stream, 0)(w)
			w.reportAll(func(r *diagnosis.Report) { r.LongQueues = map[string]durablekeys.LongQueues{"web": {Keys: 1}} })
			w.run(time.Minute)

			found := w.expect(strings.Split(c.findings, ",")...)[0]
			if place := w.verdict("web").Place; place != c.place || !strings.Contains(found.Message, c.text) || !strings.Contains(found.Hint, c.hint) {
				w.t.Errorf("the verdict is %q: %s; %s", place, found.Message, found.Hint)
			}
		})
	}
}
