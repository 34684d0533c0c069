package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestLedger(t *testing.T) {
	for name, c := range map[string]struct {
		acknowledged []int64
		failed       int
		refused      int
		stored       int64
		want         string
	}{
		"all are stored":                  {acknowledged: []int64{2, 1, 3}, stored: 3},
		"a failed write has counted":      {acknowledged: []int64{1, 3}, failed: 1, stored: 3},
		"a failed write has not counted":  {acknowledged: []int64{1}, failed: 1, stored: 1},
		"the last write is lost":          {acknowledged: []int64{1, 2}, stored: 1, want: "a count of 2 was acknowledged"},
		"a failed write hides a lost one": {acknowledged: []int64{1, 1}, failed: 1, stored: 2, want: "the same count"},
		"a refused write has counted":     {acknowledged: []int64{1}, refused: 1, stored: 2, want: "despite its refusal"},
		"a write has counted twice":       {acknowledged: []int64{1, 3}, stored: 3, want: "counted twice"},
	} {
		l := newLedger()
		for _, count := range c.acknowledged {
			l.note("k", count, nil)
		}
		for range c.failed {
			l.note("k", 0, errors.New("timeout"))
		}
		for range c.refused {
			l.note("k", 0, &statusError{status: http.StatusServiceUnavailable})
		}

		err := l.verify(func(int, string) (int64, error) { return c.stored, nil })
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

// memoryCounter is a store of one counter.
type memoryCounter struct {
	state counterState
	reads int
}

func (m *memoryCounter) read(context.Context, string, string) (counterState, error) {
	m.reads++
	return m.state, nil
}

func (m *memoryCounter) write(_ context.Context, _, _, _ string, next counterState) (int64, error) {
	if next.revision != m.state.revision {
		return 0, errStale
	}
	m.state = counterState{next.revision + 1, next.count}
	return m.state.revision, nil
}

func TestCounterReadsOnlyWhenItsCacheIsOld(t *testing.T) {
	store := &memoryCounter{}
	service := newCounterService(store)
	add := func(path, wantCount string, wantReads int) {
		t.Helper()
		req, res := httptest.NewRequest(http.MethodPost, "/counters/k", nil), httptest.NewRecorder()
		req.Header.Set("Paceline-Shard-State", path)
		service.ServeHTTP(res, req)
		if res.Body.String() != wantCount || store.reads != wantReads {
			t.Fatalf("got %q after %d reads, want %q after %d", res.Body, store.reads, wantCount, wantReads)
		}
	}

	add("/1/k-k", "1", 1)
	add("/1/k-k", "2", 1)
	add("/2/k-k", "3", 2)
	store.state = counterState{revision: 9, count: 10}
	add("/2/k-k", "11", 3)
}

func TestCounterWithTurns(t *testing.T) {
	for turn, want := range map[string]string{
		`{"method":"POST","values":{}}`:                         `{"values":{"count":1},"body":1}`,
		`{"method":"GET","values":{"count":4}}`:                 `{"body":4}`,
		`{"method":"POST","query":"to=b","values":{"count":4}}`: `{"values":{"count":5},"body":5,"send":[{"to":"b"}]}`,
		`{"kind":"message","method":"","values":{"count":4}}`:   `{"values":{"count":5},"body":5}`,
	} {
		res := httptest.NewRecorder()
		newTurnService().ServeHTTP(res, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(turn)))
		if got := strings.TrimSpace(res.Body.String()); got != want {
			t.Errorf("%s: got %s, want %s", turn, got, want)
		}
	}
}

func TestCounterWithLargeValues(t *testing.T) {
	turn := largeTurn{Key: "c1", Method: http.MethodPost, Values: largeValues{4, largeValue("c1", 4)}}
	got := replyWithLargeValue(t.Context(), turn)
	if got.Body != 5 || len(got.Values.Data) != largeValueBytes || got.Values.Data == turn.Values.Data {
		t.Errorf("got a count of %d and a value of %d bytes, want 5 and a new value", got.Body, len(got.Values.Data))
	}

	for name, data := range map[string]string{"empty": "", "older": largeValue("c1", 3), "another key's": largeValue("c2", 4)} {
		turn.Values.Data = data
		if got := replyWithLargeValue(t.Context(), turn); got.Status != http.StatusConflict {
			t.Errorf("%s value: got status %d", name, got.Status)
		}
	}
}

func TestCounterWithTasks(t *testing.T) {
	for turn, want := range map[string]string{
		`{"kind":"request","key":"c1","method":"POST","body":null,"values":{"count":4}}`: `{"values":{"count":5},"body":5}`,
		`{"kind":"request","key":"order-1","method":"GET","values":{"count":4}}`:         `{"body":4}`,
		`{"kind":"request","key":"order-1","method":"POST","id":"a"}`:                    `{"defer":true,"tasks":[{"body":"charge"}],"values":{"client":"a"}}`,
		`{"kind":"task","key":"order-1","body":"charge"}`:                                `{"result":"paid"}`,
		`{"kind":"result","key":"order-1","values":{"count":4,"client":"a"}}`:            `{"respond":[{"body":5,"to":"a"}],"values":{"client":null,"count":5}}`,
		`{"kind":"message","key":"timer-1","body":"2999-01-01T00:00:00Z"}`:               `{"values":{"count":1}}`,
	} {
		res := httptest.NewRecorder()
		serveTurns(replyWithTasks).ServeHTTP(res, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(turn)))
		if got := strings.TrimSpace(res.Body.String()); got != want {
			t.Errorf("%s: got %s, want %s", turn, got, want)
		}
	}
}

func TestDelaysPairPaymentsWithCreditsByTheirCount(t *testing.T) {
	at := time.UnixMilli
	p := &payments{due: map[int64]time.Time{1: at(5), 2: at(0), 3: at(10)}, credited: []time.Time{at(8), at(30), at(30)}}
	want := []time.Duration{3 * time.Millisecond, 20 * time.Millisecond, 30 * time.Millisecond}
	if got := p.delays(); !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestRecoveryWaitsForTheLastKey(t *testing.T) {
	at := func(ms int) time.Time { return time.UnixMilli(int64(ms)) }
	p := &probes{requests: [][]probeRequest{
		{{began: at(110), ended: at(120)}},
		{{began: at(90), ended: at(105)}, {began: at(110), ended: at(130), err: errMoved}},
	}}
	if took, isComplete := p.recovery(at(100)); isComplete {
		t.Fatalf("an older request or a failed one counts, after %s", took)
	}

	p.requests[1] = append(p.requests[1], probeRequest{began: at(140), ended: at(400)})
	if took, isComplete := p.recovery(at(100)); !isComplete || took != 300*time.Millisecond {
		t.Fatalf("got %s, %v; want 300ms", took, isComplete)
	}
}
