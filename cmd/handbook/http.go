package handbook

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// ServeHTTP responds to the web UI in JSON: with the [Hit]s of the parameter "search", or with the [Text] of "topic".
func (b *Book) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if query.Has("search") {
		b.serveSearch(w, query.Get("search"))
		return
	}

	text, found := b.Read(query.Get("topic"))
	if !found {
		http.Error(w, "the manual has no such page", http.StatusNotFound)
		return
	}
	writeJSON(w, text)
}

func (b *Book) serveSearch(w http.ResponseWriter, words string) {
	if len(words) > MaxQuery {
		http.Error(w, fmt.Sprintf("a search may have at most %d bytes", MaxQuery), http.StatusBadRequest)
		return
	}
	writeJSON(w, b.Search(words))
}

func writeJSON(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-cache") // an upgrade changes the manual
	_ = json.NewEncoder(w).Encode(value)        // the browser has gone
}
