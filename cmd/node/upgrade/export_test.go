package upgrade

import (
	"context"
	"log/slog"
)

// Protocol has a value of each type that versions exchange.
type Protocol struct {
	Request    Request
	Events     []event
	Readiness  readiness
	Report     report
	Reply      reply
	Proposal   proposal
	Proposed   proposed
	Messages   []message
	TurnCall   turnCall
	TurnAnswer turnAnswer
}

// Words are the constants that versions share.
var Words = []string{
	takeOverFlag, socketFile, pathUpgrade, pathReady, pathReport, pathPropose, pathKeys, pathGroupOf, pathTurn,
	kindHello, kindSocket, kindStart, kindReady, kindCommit, kindDone, kindOutput,
}

// AwaitHello starts a binary as a successor, and returns why it has not said hello.
func AwaitHello(ctx context.Context, path string) error {
	next, err := startSuccessor(path)
	if err != nil {
		return err
	}
	defer next.kill()

	_, err = next.await(ctx, kindHello, startTimeout)
	return err
}

// FailToUpgrade has a process without a node try a binary that cannot be executed.
func FailToUpgrade(ctx context.Context, path string, log *slog.Logger) {
	p := &Process{path: path, log: log}
	_, _ = p.Upgrade(ctx, &Call{Unsupervised: true, ctx: ctx})
}

// RelayTurn passes a call to the node that has a data directory, as a process does that has yielded.
func RelayTurn(ctx context.Context, dataDir, key string, call []byte) ([]byte, error) {
	return keysRelay{&Process{settings: settings{Name: "n1", DataDir: dataDir}}}.CallLeader(ctx, "bank", key, call)
}

// WrittenFile is writtenFile.
var WrittenFile = writtenFile
