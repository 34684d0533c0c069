package turns_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
)

func (w *world) backlogs(q durablekeys.BacklogQuery) (keys []string, err error) {
	k, _ := w.State().DurableData(group)
	list, err := repairerOf(w.Nodes()["n1"]).Backlogs(w.t.Context(), k, q)
	for _, b := range list {
		keys = append(keys, fmt.Sprint(b.Key, " ", b.Count))
	}
	return keys, err
}

func TestTheKeyWithTheBacklogIsFoundInAnyShard(t *testing.T) {
	withWorld(t, func(t *testing.T, w *world) {
		w.post("finished", start(3, `{}`))
		pass(10 * time.Second)
		release := w.holdRuns(isTask)
		defer release()
		for key, count := range map[string]int{"a": 1, "b": 2, "c": 1, "d": 1, "e": 1, "f": 1, "newsletter": 200, "order": 1} {
			w.post(key, start(count, `{}`))
		}

		for _, c := range []struct {
			query durablekeys.BacklogQuery
			want  []string
		}{
			{durablekeys.BacklogQuery{Limit: 3, IsRanking: true}, []string{"newsletter 200", "b 2", "a 1"}},
			{durablekeys.BacklogQuery{Limit: 1}, []string{"a 1"}},
			{durablekeys.BacklogQuery{After: "a", Limit: 3}, []string{"b 2", "c 1", "d 1"}},
			{durablekeys.BacklogQuery{After: "e", Limit: 9}, []string{"f 1", "newsletter 200", "order 1"}},
			{durablekeys.BacklogQuery{After: "order", Limit: 9}, nil},
		} {
			if got, err := w.backlogs(c.query); err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%+v finds %q (%v), want %q", c.query, got, err, c.want)
			}
		}
	})
}
