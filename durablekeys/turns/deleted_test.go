package turns_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// setMany returns the body of a request whose turn gives 500 numbered values one JSON text.
func setMany(prefix string, first int, json string) string {
	var list []string
	for n := range 500 {
		list = append(list, fmt.Sprintf(`"%s%07d": %s`, prefix, first+n, json))
	}
	return `{"values": {` + strings.Join(list, ",") + `}}`
}

func TestDeletedValuesCostATurnNothing(t *testing.T) {
	for _, c := range []struct{ name, prefix, request string }{
		{"in a folder", "log/", ""},
		{"in a folder that the turn reads", "log/", `{"read": {"prefix": "log/", "limit": 10}}`},
		{"at the top level", "log-", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			withWorld(t, func(t *testing.T, w *world) {
				w.kill(w.follower("room")) // tombstones now stay for ten minutes
				pass(15 * time.Second)
				w.want(w.post("room", `{"values": {"log/9999999": 1}}`), "200 1")
				cost := func() float64 { return testing.AllocsPerRun(20, func() { w.post("room", c.request) }) }
				before := cost()

				for first := 0; first < 5000; first += 500 {
					for _, json := range []string{"1", "null"} {
						w.want(w.post("room", setMany(c.prefix, first, json))[:3], "200")
					}
				}
				if after := cost(); after > 1.5*before {
					t.Errorf("a turn took %.0f allocations, and takes %.0f after the deletions", before, after)
				}
			})
		})
	}
}
