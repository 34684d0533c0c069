package httpapi_test

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/scaling/history"
)

// lastImport keeps the series that was imported.
type lastImport struct {
	httpapi.History
	series *history.Series
}

func (h *lastImport) Import(_ context.Context, _ *fsm.Group, s *history.Series) (history.Imported, error) {
	h.series = s
	return history.Imported{From: s.Start, To: s.At(s.Len())}, nil
}

func TestImportFromASpreadsheet(t *testing.T) {
	h := &lastImport{}
	a := newAPI(t, func(c *httpapi.Config) { c.History = h })
	const path, file = "/v1/groups/web/history", "Zeit;CPU;queue\n03/04/2026 10:00;12,5;1\n03/04/2026 10:01;14;2\n"

	p := problem(t, a.do("POST", path, file, "Content-Type", "text/csv"), http.StatusUnprocessableEntity, fsm.Invalid)
	if !strings.Contains(p.Detail, "line 2") || !strings.Contains(p.Detail, "dateOrder=dmy") {
		t.Error(p.Detail)
	}

	done := want[client.HistoryImport](t, a.do("POST", path+"?dateOrder=dmy&timeZone=Europe/Paris", file, "Content-Type", "text/csv"), http.StatusOK)
	if !done.From.Equal(time.Date(2026, 4, 3, 8, 0, 0, 0, time.UTC)) || !slices.Equal(h.series.Metric("cpu").Total, []float64{12.5, 14}) {
		t.Errorf("imported %+v", h.series)
	}
	if !slices.Equal(done.Metrics, []string{"cpu", "queue"}) || !slices.Equal(done.Unused, []string{"queue"}) || len(done.Notes) != 2 {
		t.Errorf("%+v", done)
	}
}
