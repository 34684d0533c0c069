//go:build linux

package docker_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// withLog returns a driver whose instance a has written the numbers below count, one each second.
func withLog(t *testing.T, count int) *node {
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/containers/json":
			_, _ = io.WriteString(w, `[{"Labels":{"paceline.instance":"a"}}]`)
		case !strings.HasSuffix(r.URL.Path, "/logs"):
			_, _ = io.WriteString(w, `{"State":{"Status":"exited"}}`)
		case r.FormValue("since") == "":
			for k := range count {
				line := fmt.Sprintf("%s %d\n", noon.Add(time.Duration(k)*time.Second).Format(time.RFC3339Nano), k)
				header := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(line)))
				_, _ = w.Write(append(header, line...))
			}
		}
	}))

	drivertest.Eventually(t, "the instance is adopted", func() bool {
		_, found, _ := driver.Find(t.Context(), n, "a")
		return found
	})
	return n
}

func TestLogTimes(t *testing.T) {
	n := withLog(t, 3)
	want := []driver.LogTime{{Offset: 2, At: noon.Add(time.Second)}, {Offset: 4, At: noon.Add(2 * time.Second)}}

	for range 2 {
		chunk, err := n.Logs(t.Context(), "a", driver.LogQuery{Since: noon.Add(time.Second), Timestamps: true})
		if err != nil || string(chunk.Data) != "1\n2\n" || !slices.Equal(chunk.Times, want) {
			t.Errorf("%+v, %v", chunk, err)
		}
	}
}

func TestLogTimesAreBounded(t *testing.T) {
	const lines, kept = 33_000, 32 << 10
	chunk, err := withLog(t, lines).Logs(t.Context(), "a", driver.LogQuery{Timestamps: true})
	must(t, err)

	first := fmt.Sprintf("%d\n", lines-kept)
	if len(chunk.Times) != kept || chunk.Times[0].Offset != chunk.Offset || !strings.HasPrefix(string(chunk.Data), first) {
		t.Errorf("%d times for %.20q at %d", len(chunk.Times), chunk.Data, chunk.Offset)
	}
}
