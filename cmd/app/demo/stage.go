package demo

import (
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// stage holds the story as a web page shows it, and the button that the story waits for.
// It checks no credentials: whoever serves it does.
type stage struct {
	mu      sync.Mutex
	scene   scene
	buttons int // offered so far
}

// scene is the answer to GET /demo/story.
type scene struct {
	Steps   []step   `json:"steps"`
	Button  *button  `json:"button,omitempty"`
	Facts   []string `json:"facts,omitempty"` // once the story is over
	Problem string   `json:"problem,omitempty"`
}

type step struct {
	Title    string         `json:"title"`
	Lines    []string       `json:"lines,omitempty"`
	Failover *failoverChart `json:"failover,omitempty"`
}

type button struct {
	ID      int    `json:"id"`
	Label   string `json:"label"`
	Says    string `json:"says"`
	pressed chan struct{}
}

// failoverChart is what the writes saw of the kill. Times are milliseconds since the kill.
type failoverChart struct {
	FirstMs float64      `json:"firstMs"`
	Failed  int          `json:"failed"`
	Writes  [][2]float64 `json:"writes"` // begun, answered
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

func (st *stage) edit(change func(*scene)) {
	st.mu.Lock()
	defer st.mu.Unlock()
	change(&st.scene)
}

// editStep changes the step that is being played.
func (st *stage) editStep(change func(*step)) {
	st.edit(func(sc *scene) {
		if n := len(sc.Steps); n > 0 {
			change(&sc.Steps[n-1])
		}
	})
}

// offer shows a button, and reports whether it was pressed before ctx ended.
func (st *stage) offer(ctx context.Context, label, says string) bool {
	pressed := make(chan struct{})
	st.edit(func(sc *scene) {
		st.buttons++
		sc.Button = &button{st.buttons, label, says, pressed}
	})
	select {
	case <-pressed:
		return true
	case <-ctx.Done():
		return false
	}
}

func (st *stage) routes() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /demo/story", st.serveScene)
	mux.HandleFunc("POST /demo/buttons/{id}", st.press)
	return mux
}

func (st *stage) serveScene(w http.ResponseWriter, _ *http.Request) {
	st.mu.Lock()
	body, _ := json.Marshal(st.scene) // strings and finite numbers
	st.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // the browser has gone
}

// press takes each button once, so that a repeated request cannot press the next one.
func (st *stage) press(w http.ResponseWriter, r *http.Request) {
	st.mu.Lock()
	defer st.mu.Unlock()
	b := st.scene.Button
	if b == nil || strconv.Itoa(b.ID) != r.PathValue("id") {
		http.Error(w, "the demo is not waiting for this button", http.StatusConflict)
		return
	}
	close(b.pressed)
	st.scene.Button = nil
	w.WriteHeader(http.StatusNoContent)
}
