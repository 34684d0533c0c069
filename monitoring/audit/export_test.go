package audit

import "context"

// Tick does what Run does from time to time.
func (t *Trail) Tick(ctx context.Context) {
	t.write(false)
	t.fill(ctx)
}

// Expire deletes what is too old.
func (t *Trail) Expire() { t.write(true) }

// Gaps returns what the trail lacks.
func (t *Trail) Gaps() []Span { return t.files.Gaps }
