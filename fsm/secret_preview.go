package fsm

// AssumingSecrets returns a copy of the state in which some secrets exist, without values, for a preview only.
func (s *State) AssumingSecrets(names []string) *State {
	tx := &Tx{State: s.fork()}
	for _, name := range names {
		if !tx.Secrets.Has(name) {
			tx.put(&tx.State.Secrets, &Secret{Name: name, Version: 1})
		}
	}
	return tx.State
}
