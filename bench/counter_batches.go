package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"time"
)

// stackBatches is the counter with turns whose template declares batches.
const stackBatches = "batches"

// flushEvery bounds the wait of a reply for the others of its batch.
const flushEvery = 2 * time.Millisecond

// serveBatch runs the turns of a batch side by side, as the Go starter does.
func serveBatch[Turn, Reply any](w http.ResponseWriter, r *http.Request, handle func(context.Context, Turn) Reply) {
	batch := make([]byte, r.ContentLength)
	if _, err := io.ReadFull(r.Body, batch); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	left := bytes.Count(batch, []byte("\n"))
	replies := make(chan []byte, left)
	for line := range bytes.Lines(batch) {
		go func() { replies <- replyToLine(r.Context(), line, handle) }()
	}

	flush := time.NewTicker(flushEvery)
	defer flush.Stop()
	for left > 0 {
		select {
		case reply := <-replies:
			_, _ = w.Write(reply)
			left--
		case <-flush.C:
			_ = http.NewResponseController(w).Flush()
		}
	}
}

func replyToLine[Turn, Reply any](ctx context.Context, line []byte, handle func(context.Context, Turn) Reply) []byte {
	label, text, _ := bytes.Cut(line, []byte(" "))
	var turn Turn
	var reply []byte
	err := json.Unmarshal(text, &turn)
	if err == nil {
		reply, err = json.Marshal(handle(ctx, turn))
	}
	if err != nil {
		reply = []byte("failed")
	}
	return slices.Concat(label, []byte(" "), reply, []byte("\n"))
}
