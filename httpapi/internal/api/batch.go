package api

import (
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Batch is a request with descriptions, and the command that was made of it on a strongly read state.
type Batch struct {
	Request client.ApplyRequest
	Command fsm.ApplyDescriptions
	State   *fsm.State
	// PasswordsWarnings are about the secrets that groups newly check passwords against.
	PasswordsWarnings map[fsm.Ref]string
	// SecretNotes has the consequences of the request's secret values that the command does not know, by secret.
	SecretNotes map[string]string
	// ReshardNotes has the consequences of layouts, by keyspace.
	ReshardNotes map[string][]string
	// ReshardBytes is the memory that a node needs for all reshards of the command.
	ReshardBytes int64
}

// AppendPut reads a description as the resource's PUT does, and appends the write to a list of the batch's command.
func AppendPut[C fsm.Command, T any](list *[]C, r Resource[T], c *Call, b *Batch, d client.Description) error {
	command, err := r.Read(c, DecoderOf(d.Fields))
	if err != nil {
		return err
	}

	*list = append(*list, command(nil).(C))
	if c.PasswordsWarning != "" {
		b.PasswordsWarnings[d.Ref()] = "warning: " + c.PasswordsWarning
	}
	return nil
}
