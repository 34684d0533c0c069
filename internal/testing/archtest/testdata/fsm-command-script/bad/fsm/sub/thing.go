package sub

type Tx struct{}

type PutThing struct{}

// Name implements Command.
func (PutThing) Name() string { return "PutSubThing" }

// Apply implements Command.
func (PutThing) Apply(tx *Tx) (any, error) { return nil, nil }
