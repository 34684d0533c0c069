package agent_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/agent"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func stars(text string) string { return strings.Repeat("*", len(text)) }

func (w *world) wantLog(q driver.LogQuery, want string) {
	w.t.Helper()
	chunk, err := w.agent.Logs(w.t.Context(), "i1", q)
	if err != nil || string(chunk.Data) != want || chunk.Next != chunk.Offset+int64(len(want)) {
		w.t.Errorf("%+v: got %q from %d to %d, want %q: %v", q, chunk.Data, chunk.Offset, chunk.Next, want, err)
	}
}

func TestLogsAreMaskedFromEveryOffset(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("BEGIN\nhunter2\nab\nEND\n")
		w.launchAndWait("i1")
		token := w.environment("i1")["PACELINE_TOKEN"]
		w.driver.Say("i1", "db://u:hunter2@db "+token+" BEGIN\nhunter2\nab\nEND.")

		want := "db://u:*******@db " + stars(token) + " *****\n*******\n**\n***.\n"
		for offset := range len(want) {
			w.wantLog(driver.LogQuery{Offset: int64(offset)}, want[offset:])
		}
		w.wantLog(driver.LogQuery{Offset: -1, TailLines: 2}, "**\n***.\n")
	})
}

func TestLogsWithoutSecretsMaskTokens(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.launchAndWait("i1")
		token := w.environment("i1")["PACELINE_TOKEN"]
		w.driver.Say("i1", "token "+token)
		w.wantLog(driver.LogQuery{}, "token "+stars(token)+"\n")

		must(t, os.RemoveAll(filepath.Join(w.secretsDir, "i1")))
		w.wantLog(driver.LogQuery{}, "token "+stars(token)+"\n")
	})
}

func TestLogsMaskWhatRotationLeavesOfASecret(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2")
		w.launchAndWait("i1")
		w.shutDown()

		w.drivers = []driver.Driver{rotatedLog{Driver: w.driver, dropped: 100, rest: "nter2@db\n"}}
		w.comeBack()
		w.wantLog(driver.LogQuery{}, "*****@db\n")
		w.wantLog(driver.LogQuery{Offset: 103}, "**@db\n")
	})
}

// rotatedLog is a driver whose logs have lost their beginning.
type rotatedLog struct {
	driver.Driver
	dropped int64
	rest    string
}

func (d rotatedLog) Logs(_ context.Context, _ string, q driver.LogQuery) (driver.LogChunk, error) {
	return driver.CutTail([]byte(d.rest), d.dropped, q), nil
}

func TestLogsAreMaskedWithTheValuesOfTheirLaunch(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2")
		w.launchAndWait("i1")
		w.driver.Say("i1", "hunter2 another")

		w.giveSecret("another")
		w.shutDown()
		w.comeBack()
		w.pass(time.Second)
		w.wantLog(driver.LogQuery{}, "******* another\n")

		record := filepath.Join(w.secretsDir, "i1")
		must(t, os.Truncate(record, 0)) // as after a power cut
		w.wantLog(driver.LogQuery{}, "hunter2 *******\n")

		must(t, os.Remove(record))
		w.wantLog(driver.LogQuery{}, "hunter2 *******\n")
	})
}

// lockedSecrets is a node that lacks the cluster key.
type lockedSecrets struct{}

func (lockedSecrets) OpenSecret(context.Context, *fsm.Secret) ([]byte, error) {
	return nil, errors.New("no key")
}

func TestLogsThatCannotBeMaskedAreWithheld(t *testing.T) {
	inBubble(t, nil, func(w *world) {
		w.giveSecret("hunter2")
		w.launchAndWait("i1")
		w.driver.Say("i1", "hunter2")

		locked := agent.New(agent.Config{Node: node, Cluster: w.cluster, Drivers: w.drivers, Secrets: lockedSecrets{}, SecretsDir: w.secretsDir})
		chunk, err := locked.Logs(w.t.Context(), "i1", driver.LogQuery{})
		if len(chunk.Data) > 0 || fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), "no key; try again") {
			t.Errorf("got %q, %v", chunk.Data, err)
		}
	})
}
