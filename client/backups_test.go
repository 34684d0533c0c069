package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
)

func TestInterruptedBackupDoesNotBlameTheNode(t *testing.T) {
	for _, isInterrupted := range []bool{true, false} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, `{"progress":{"step":"saving keyspace/orders"}}`+"\n")
			_ = http.NewResponseController(w).Flush()
			if isInterrupted {
				<-r.Context().Done()
			}
		}))
		t.Cleanup(node.Close)

		c, err := client.New(client.Config{Endpoints: []string{node.URL}, Token: "any"})
		if err != nil {
			t.Fatal(err)
		}

		ctx, interrupt := context.WithCancel(t.Context())
		_, err = c.SaveBackup(ctx, io.Discard, client.BackupOptions{}, func(client.BackupProgress) {
			if isInterrupted {
				interrupt()
			}
		})
		interrupt()
		c.Close()

		p, isProblem := errors.AsType[*client.Problem](err)
		if !isProblem || strings.Contains(p.Hint, "stopped responding") == isInterrupted {
			t.Errorf("interrupted: %v, but the error is %#v", isInterrupted, err)
		}
	}
}
