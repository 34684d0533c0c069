package store

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

type Lateness struct{ lateness }

func (l *Lateness) Note(took time.Duration) { l.note(took) }

func (l *Lateness) Patience(st *fsm.State) time.Duration { return l.patience(st, time.Now()) }
